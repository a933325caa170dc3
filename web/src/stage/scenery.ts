/**
 * Says where each server, client, cable and message of a cluster is drawn.
 *
 * A `Picture` describes the cluster in one frame. Its `Scenery` holds the positions, which change far less often. So
 * `Ground.svelte` computes only a key in each frame, and makes a new scenery when that key changes.
 *
 * The positions come from a `Plan`: a fixed one from `layout.ts` for a small cluster, or else one that is fitted into
 * the measured stage. A stage has a narrow and a wide form, and only the CSS knows which one is shown. So each position
 * is computed for both forms, and handed to the CSS as an inline style.
 *
 * A point is in percent of the plan's box, so (50, 50) is the centre. A "seat" is the place of a client.
 */
import type { Picture } from 'kv-wasm';
import { fittedPlan, type Box, type Detail } from './fitted-plan';
import { placeKnobs, type Cable, type Reach } from './knobs';
import {
  between,
  FULL_SIZE_SERVERS_MAX,
  FORMS,
  islandsOf,
  planOf,
  RING_SERVERS_MAX,
  type Form,
  type Plan,
  type Point,
} from './layout';

/** All that the places depend on. */
interface Inputs {
  serverCount: number;
  /** The server of each client. */
  clientServers: number[];
  cuts: Picture['cuts'];
  shards: Picture['shards'];
  /** The measured size of the stage in pixels, if the servers are fitted into it. */
  room: Point | null;
}

/** The most cut cables that are drawn in a cluster whose other cables are not. */
const CUTS_MAX = 10;
/** How far from the middle of a server a message begins and ends, in hundredths of an em. */
const SERVER_EDGE = { x: 600, y: 290 };
/** The greatest share of a cable that a message leaves out at each end. */
const MARGIN_MAX = 0.38;
/** How far a label steps aside from a short cable, in em. */
const LABEL_CLEARANCE = 3.2;
/** The least radius of a knob in pixels and in em, and the least em of a stage that is not fitted, as in the styles. */
const KNOB_RADIUS_MIN = { px: 12, em: 0.8 };
const EM_MIN_PX = 12;
/** How far the largest box of each detail reaches in `Server.svelte`. On a fitted stage, it also has statistics. */
const REACHES: Record<'fixed' | 'fitted', Record<Detail, Reach>> = {
  fixed: {
    all: { side: 4.3, up: 2, down: 3.3 },
    value: { side: 2.8, up: 2, down: 2.1 },
    tile: { side: 1.4, up: 1.4, down: 1.2 },
  },
  fitted: {
    all: { side: 4.8, up: 2, down: 3.3 },
    value: { side: 3, up: 2, down: 2.7 },
    tile: { side: 1.4, up: 1.4, down: 1.2 },
  },
};

/**
 * Whether the servers of a picture are fitted into the measured room of the stage. That applies to a large cluster,
 * and to one whose servers show statistics, as in the playground.
 */
export function isFitted({ servers }: Picture): boolean {
  return servers.length > RING_SERVERS_MAX || servers[0]?.stats !== undefined;
}

export class Scenery {
  /** All servers. Each keeps its place, whatever is cut or crashed. */
  readonly nodes: number[];
  /** The cables that are drawn. */
  readonly cables: Cable[];
  /** For each server, its "island": the group of servers that it can reach. Empty unless all stand in one ring. */
  readonly islands: number[];
  readonly plans: Record<Form, Plan>;
  /** How much each server has room to show: everything, one value, or only its number (a `tile`). */
  readonly detail: Detail;
  /** The box behind the servers of each shard. Only a fitted stage has these. */
  readonly panels: Box[];
  /** How far the box of a server reaches from its place, in em. */
  readonly reach: Reach;
  private readonly shards: Picture['shards'];
  /** For each cable, the share of its length at which its knob is, or null if it has no room for one. */
  private readonly knobs: Record<Form, (number | null)[]>;

  /** Two pictures with the same key have the same scenery. */
  static keyOf(picture: Picture, room: Point): string {
    const { servers, clients, cuts, shards } = picture;
    const clientServers = clients.map(({ node }) => node);
    const inputs: Inputs = {
      serverCount: servers.length,
      clientServers,
      cuts,
      shards,
      room: isFitted(picture) ? room : null,
    };
    return JSON.stringify(inputs);
  }

  /** Makes the scenery for a key from `keyOf`. */
  constructor(key: string) {
    const { serverCount, clientServers, cuts, shards, room }: Inputs = JSON.parse(key);
    this.nodes = Array.from({ length: serverCount }, (_, node) => node);
    this.shards = shards;

    // Each shard gets a panel. The servers that belong to no shard share a further one, which is not drawn.
    const unassigned = this.nodes.filter((node) => !shards.some((shard) => shard.includes(node)));
    const groups = [...shards, unassigned].filter((group) => group.length > 0);
    const fitted = room && fittedPlan(room, groups, clientServers.length);
    this.plans = {
      narrow: fitted ?? planOf('narrow', serverCount, clientServers),
      wide: fitted ?? planOf('wide', serverCount, clientServers),
    };
    this.detail = fitted?.detail ?? (serverCount > FULL_SIZE_SERVERS_MAX ? 'value' : 'all');
    this.panels = fitted?.panels.slice(0, shards.length) ?? [];

    const isOneRing = fitted?.isRing ?? true;
    this.islands = isOneRing ? islandsOf(this.nodes, cuts) : [];
    this.cables = this.drawnCables(cuts);

    this.reach = REACHES[fitted ? 'fitted' : 'fixed'][this.detail];
    const emPx = fitted ? room.x / fitted.size.x : EM_MIN_PX;
    const narrowKnobs = this.knobsIn(this.plans.narrow, emPx);
    this.knobs = { narrow: narrowKnobs, wide: fitted ? narrowKnobs : this.knobsIn(this.plans.wide, emPx) };
  }

  private knobsIn({ places, size }: Plan, emPx: number): (number | null)[] {
    return placeKnobs(this.cables, {
      places: places.map(({ x, y }) => ({ x: (x * size.x) / 100, y: (y * size.y) / 100 })),
      reach: this.reach,
      knobRadius: Math.max(KNOB_RADIUS_MIN.em, KNOB_RADIUS_MIN.px / emPx),
    });
  }

  /** A large cluster has too many cables to draw. It shows those within small shards, and a few that are cut. */
  private drawnCables(cuts: Picture['cuts']): Cable[] {
    // `cuts` lists each direction separately, so a fully cut cable appears twice.
    const hasFewCuts = cuts.length <= 2 * CUTS_MAX;
    const isSmall = this.nodes.length <= RING_SERVERS_MAX;

    const pairs = this.nodes.flatMap((b) => this.nodes.slice(0, b).map((a): Cable => [a, b]));
    return pairs.filter(([a, b]) => {
      const hasRoom = this.detail !== 'tile' && (isSmall || this.shareSmallShard(a, b));
      return hasRoom || (hasFewCuts && cuts.some(joins(a, b)));
    });
  }

  /** The place of a server. A message may name one that the picture does not have, which is then at the bottom. */
  place(form: Form, node: number): Point {
    return this.plans[form].places[node] ?? { x: 50, y: 100 };
  }

  /** Whether a split of the network separates two servers. */
  areApart(a: number, b: number): boolean {
    return this.islands[a] !== this.islands[b];
  }

  /** Whether a cable leads from one shard to another, and so carries only forwarded requests and gossip. */
  joinsShards(a: number, b: number): boolean {
    return this.shards.length > 1 && !this.shards.some((shard) => shard.includes(a) && shard.includes(b));
  }

  /** Whether the cable with this index has room for a knob, the button that cuts it. */
  hasKnob(cable: number): boolean {
    return FORMS.every((form) => this.knobs[form][cable] !== null);
  }

  /** Where on a cable its knob, its label and its cut are, as a share of its length. */
  knobOf(form: Form, cable: number): number {
    return this.knobs[form][cable] ?? 0.5;
  }

  private shareSmallShard(a: number, b: number): boolean {
    return this.shards.some((shard) => shard.length <= FULL_SIZE_SERVERS_MAX && shard.includes(a) && shard.includes(b));
  }

  /** How far, in em, a cable's label moves outwards. In a ring of three, the slanted cables are too short for it. */
  labelOffset(a: number, b: number): number {
    // This is twice the distance of the cable's middle from the centre (x = 50), and is positive on the right.
    const offset = this.place('narrow', a).x + this.place('narrow', b).x - 100;
    const isSlantedSide = this.islands.length === 3 && Math.abs(offset) > 1;
    return isSlantedSide ? LABEL_CLEARANCE * Math.sign(offset) : 0;
  }

  /** The style that puts a server in its place. */
  styleOfServer(node: number): string {
    return styleOfStill((form) => this.place(form, node));
  }

  /** The style that places the knob and the label of the cable with this index. */
  styleOfKnob(cable: number): string {
    const [a, b] = this.cables[cable]!;
    return styleOfStill((form) => between(this.place(form, a), this.place(form, b), this.knobOf(form, cable)));
  }

  /** The style that places a message, which travels from the edge of one server to that of the other. */
  styleOfMessage(from: number, to: number, progress: number): string {
    return styleOfMoving((form) => {
      const start = this.place(form, from);
      const end = this.place(form, to);
      const { size } = this.plans[form];

      // The margin is the share of the way after which the message has passed the side or the top of its server.
      // A difference in percent, times the plan's size in em, is in hundredths of an em, like `SERVER_EDGE`.
      const pastSide = SERVER_EDGE.x / Math.abs(start.x - end.x) / size.x;
      const pastTop = SERVER_EDGE.y / Math.abs(start.y - end.y) / size.y;
      const margin = Math.min(pastSide, pastTop, MARGIN_MAX);
      return between(start, end, margin + (1 - 2 * margin) * progress);
    });
  }

  /** The style that places a message on the way from a client to a server. */
  styleFromSeat(client: number, to: number, share: number): string {
    return styleOfMoving((form) => between(this.plans[form].seats[client]!, this.place(form, to), share));
  }

  /** The style that puts a client in its place. */
  styleOfSeat(client: number): string {
    return styleOfStill((form) => this.plans[form].seats[client]!);
  }

  /** The style that tells the size of the plan in each form. */
  get sizes(): string {
    const properties = FORMS.map((form) => {
      const { x, y } = this.plans[form].size;
      return `--${form}-w:${x};--${form}-h:${y}`;
    });
    return properties.join(';');
  }
}

/** The custom properties that place something that stands still. `--wx` and `--wy` are for the wide form. */
function styleOfStill(pointIn: (form: Form) => Point): string {
  const narrow = pointIn('narrow');
  const wide = pointIn('wide');
  return `--x:${narrow.x};--y:${narrow.y};--wx:${wide.x};--wy:${wide.y}`;
}

/**
 * The style that places something that moves: with `translate` in the narrow form, and with `transform` in the wide
 * one. The style sheet switches the other off. Unlike custom properties, these do not restyle the children.
 */
function styleOfMoving(pointIn: (form: Form) => Point): string {
  const narrow = pointIn('narrow');
  const wide = pointIn('wide');
  return `translate:${narrow.x}% ${narrow.y}%;transform:translate(${wide.x}%,${wide.y}%)`;
}

/** Returns a test of whether a link, `[from, to, ...]`, runs between the servers `a` and `b` in either direction. */
export function joins(a: number, b: number): (link: readonly unknown[]) => boolean {
  return ([from, to]) => [a, b].every((end) => end === from || end === to);
}

/** The class that gives something the colour of a Raft term. Six colours take turns. */
export const termClass = (term: number | undefined) => (term === undefined ? '' : `term-${term % 6}`);

/** The colours of servers. None is red or orange, which have meanings, and each is dark enough for white text. */
const COLOURS = ['#2f68b8', '#75700f', '#7d4bb8', '#0b7580', '#3b7a2a', '#a33a94', '#52607a', '#76563c', '#3d3f9e'];

/** The colour that a server has in a whole cluster, and in its views. */
export const colourOf = (node: number) => COLOURS[node % COLOURS.length]!;
