/** The places of everything in a picture, in both forms of the stage. It changes far less often than the picture. */
import type { Picture } from 'kv-wasm';
import { between, castOf, FORMS, islandsOf, planOf, ringOrder, type Form, type Plan, type Point } from './layout';

export class Scenery {
  /** The servers in the ring, ascending, and each pair of them. */
  readonly cast: number[];
  readonly cables: (readonly [number, number])[];
  /** The island of each place in the ring. */
  readonly islands: number[];
  readonly plans: Record<Form, Plan>;
  private readonly order: number[];

  /** Two pictures with the same key have the same scenery. */
  static keyOf(picture: Picture): string {
    return JSON.stringify([castOf(picture), picture.clients.map(({ node }) => node), picture.cuts]);
  }

  constructor(key: string) {
    const [cast, homes, cuts]: [number[], number[], Picture['cuts']] = JSON.parse(key);
    const islands = islandsOf(cast, cuts);
    this.cast = cast;
    this.cables = cast.flatMap((b, index) => cast.slice(0, index).map((a) => [a, b] as const));
    this.order = ringOrder(cast, islands, homes);
    this.islands = this.order.map((node) => islands[cast.indexOf(node)]!);
    const places = homes.map((node) => this.order.indexOf(node));
    const plan = (form: Form) => planOf(form, cast.length, places, new Set(islands).size > 1);
    this.plans = { narrow: plan('narrow'), wide: plan('wide') };
  }

  /** A server that is not in the ring is in the crowd below it. */
  place(form: Form, node: number): Point {
    return this.plans[form].places[this.order.indexOf(node)] ?? { x: 50, y: 100 };
  }

  areApart(a: number, b: number): boolean {
    return this.islands[this.order.indexOf(a)] !== this.islands[this.order.indexOf(b)];
  }

  /** Where a cable is cut. Those through the middle of the ring would all meet there. */
  knobOf(a: number, b: number): number {
    const steps = Math.abs(this.order.indexOf(a) - this.order.indexOf(b));
    return this.cast.length > 2 && 2 * steps === this.cast.length ? 0.39 : 0.5;
  }

  /** How far, in em, a label steps aside from a side of a triangle, which is too short for it. */
  clearance(a: number, b: number): number {
    const offset = this.place('narrow', a).x + this.place('narrow', b).x - 100;
    return this.cast.length === 3 && Math.abs(offset) > 1 ? 3.2 * Math.sign(offset) : 0;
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
