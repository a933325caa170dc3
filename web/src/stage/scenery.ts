/** The places of everything in a picture, in both forms of the stage. It changes far less often than the picture. */
import type { Picture } from 'kv-wasm';
import { fittedPlan, type Box, type Detail } from './fitted-plan';
import { between, DETAILED, FORMS, islandsOf, planOf, SMALL, type Form, type Plan, type Point } from './layout';

/** All that the places depend on. */
interface Outline {
  count: number;
  /** The server of each client. */
  homes: number[];
  cuts: Picture['cuts'];
  shards: Picture['shards'];
  /** The measured size of the stage in pixels, if the servers are fitted into it. */
  room: Point | null;
}

/** The most cut cables that are drawn in a cluster whose other cables are not. */
const CUTS_MAX = 10;

/** Whether the servers of a picture are fitted into the measured room of the stage. */
export function isFitted({ servers }: Picture): boolean {
  return servers.length > SMALL || servers[0]?.stats !== undefined;
}

export class Scenery {
  /** All servers. Each keeps its place, whatever is cut or crashed. */
  readonly cast: number[];
  readonly cables: (readonly [number, number])[];
  /** The island of each server, if they stand in one ring; otherwise empty. */
  readonly islands: number[];
  readonly plans: Record<Form, Plan>;
  readonly detail: Detail;
  /** The room of each shard. */
  readonly panels: Box[];
  private readonly shards: Picture['shards'];

  /** Two pictures with the same key have the same scenery. */
  static keyOf(picture: Picture, room: Point): string {
    const { servers, clients, cuts, shards } = picture;
    const homes = clients.map(({ node }) => node);
    const outline: Outline = { count: servers.length, homes, cuts, shards, room: isFitted(picture) ? room : null };
    return JSON.stringify(outline);
  }

  constructor(key: string) {
    const { count, homes, cuts, shards, room }: Outline = JSON.parse(key);
    this.cast = Array.from({ length: count }, (_, node) => node);
    this.shards = shards;

    const unassigned = this.cast.filter((node) => !shards.some((shard) => shard.includes(node)));
    const groups = [...shards, unassigned].filter((group) => group.length > 0);
    const fitted = room && fittedPlan(room, groups, homes.length);
    this.plans = {
      narrow: fitted ?? planOf('narrow', count, homes),
      wide: fitted ?? planOf('wide', count, homes),
    };
    this.detail = fitted?.detail ?? (count > DETAILED ? 'value' : 'all');
    this.panels = fitted?.panels.slice(0, shards.length) ?? [];
    this.islands = (fitted?.isRing ?? true) ? islandsOf(this.cast, cuts) : [];

    const pairs = this.cast.flatMap((b) => this.cast.slice(0, b).map((a) => [a, b] as const));
    const isDrawn = ([a, b]: readonly [number, number]) =>
      (this.detail !== 'tile' && (count <= SMALL || this.shareSmallShard(a, b)))
      || (cuts.length <= 2 * CUTS_MAX && cuts.some(joins(a, b)));
    this.cables = pairs.filter(isDrawn);
  }

  /** A message may name a server that the picture does not have. */
  place(form: Form, node: number): Point {
    return this.plans[form].places[node] ?? { x: 50, y: 100 };
  }

  areApart(a: number, b: number): boolean {
    return this.islands[a] !== this.islands[b];
  }

  /** Whether a cable leads from one shard to another, and so carries only forwarded requests and gossip. */
  joinsShards(a: number, b: number): boolean {
    return this.shards.length > 1 && !this.shards.some((shard) => shard.includes(a) && shard.includes(b));
  }

  /** Where a cable is cut. Those through the middle of the ring would all meet there. */
  knobOf(a: number, b: number): number {
    return this.islands.length > 2 && 2 * Math.abs(a - b) === this.cast.length ? 0.39 : 0.5;
  }

  private shareSmallShard(a: number, b: number): boolean {
    return this.shards.some((shard) => shard.length <= DETAILED && shard.includes(a) && shard.includes(b));
  }

  /** How far, in em, a label steps aside from a side of a triangle, which is too short for it. */
  clearance(a: number, b: number): number {
    const offset = this.place('narrow', a).x + this.place('narrow', b).x - 100;
    return this.islands.length === 3 && Math.abs(offset) > 1 ? 3.2 * Math.sign(offset) : 0;
  }

  /** The style that puts something on the way from one server to another. */
  along(from: number, to: number, share: number): string {
    return styleOf((form) => between(this.place(form, from), this.place(form, to), share));
  }

  /** The style of the carrier of a message, which travels from the edge of one server to that of the other. */
  flying(from: number, to: number, progress: number): string {
    return shiftOf((form) => {
      const [a, b, { size }] = [this.place(form, from), this.place(form, to), this.plans[form]];
      const margin = Math.min(600 / Math.abs(a.x - b.x) / size.x, 290 / Math.abs(a.y - b.y) / size.y, 0.38);
      return between(a, b, margin + (1 - 2 * margin) * progress);
    });
  }

  /** The same for the way from a client to a server. */
  fromSeat(client: number, to: number, share: number): string {
    return shiftOf((form) => between(this.plans[form].seats[client]!, this.place(form, to), share));
  }

  seat(client: number): string {
    return styleOf((form) => this.plans[form].seats[client]!);
  }

  get sizes(): string {
    return FORMS.map((form) => `--${form}-w:${this.plans[form].size.x};--${form}-h:${this.plans[form].size.y}`).join(
      ';',
    );
  }
}

function styleOf(pointIn: (form: Form) => Point): string {
  const [narrow, wide] = [pointIn('narrow'), pointIn('wide')];
  return `--x:${narrow.x};--y:${narrow.y};--wx:${wide.x};--wy:${wide.y}`;
}

/** Each form switches the shift of the other off. Unlike custom properties, these leave the styles of children alone. */
function shiftOf(pointIn: (form: Form) => Point): string {
  const [narrow, wide] = [pointIn('narrow'), pointIn('wide')];
  return `translate:${narrow.x}% ${narrow.y}%;transform:translate(${wide.x}%,${wide.y}%)`;
}

/** Whether a link, in either direction, is the cable between two servers. */
export const joins = (a: number, b: number) => (link: readonly unknown[]) =>
  [a, b].every((it) => link[0] === it || link[1] === it);

/** The class that gives something the colour of a term. Six colours take turns. */
export const termClass = (term: number | undefined) => (term === undefined ? '' : `term-${term % 6}`);

/** None of them is red or orange, which have meanings, and each is dark enough for white text. */
const COLOURS = ['#2f68b8', '#75700f', '#7d4bb8', '#0b7580', '#3b7a2a', '#a33a94', '#52607a', '#76563c', '#3d3f9e'];

/** The colour that a server has in a whole cluster, and in its views. */
export const colourOf = (node: number) => COLOURS[node % COLOURS.length]!;
