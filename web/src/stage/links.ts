/**
 * The links and the ring of partitions, below the messages.
 *
 * Each link is a button that cuts or reconnects it, in both directions or, with Shift, only in the direction that
 * starts at the nearer node. A link with its own latency and loss is dashed. A cut link has a gap between two bars.
 * If only one direction is cut, there is a bar on the side of its sender and an arrow for the other direction.
 */
import { NO_OWNER, type Frame } from '../sim/frame';
import { nodeName } from '../state/format';
import { LINKS_UP_TO, nodePoint, ringSegments, segmentPath, toward, xy, type Plan, type Point } from './geometry';
import type { SelectedNodes } from './nodes';
import { make, onPress, set } from './svg';

export interface LinkHandlers {
  /** The user clicked a link. `oneWay` means only the direction from `from` to `to`. */
  onLink(from: number, to: number, oneWay: boolean): void;
  /** The pointer or the keyboard focus has reached a link, or has left it. */
  onHover(hover: { from: number; to: number } | null): void;
}

/** Half the length of the gap in a cut link, in pixels. */
const GAP = 9;
/** Half the length of a bar, in pixels. */
const BAR = 8;

interface Link {
  a: number;
  b: number;
  group: SVGGElement;
  hit: SVGPathElement;
  wire: SVGPathElement;
  bars: SVGPathElement;
}

export class Links {
  readonly root = make('svg', { class: 'links', role: 'group', 'aria-label': 'Links' });
  private readonly ring = make('g', { class: 'ring', 'aria-hidden': 'true' });
  private readonly wires = make('g');
  private readonly keyPointer = make(
    'g',
    { class: 'key-point', visibility: 'hidden', 'aria-hidden': 'true' },
    make('path'),
  );
  private links: Link[] = [];
  private segments: { owner: number; path: SVGPathElement }[] = [];
  private plan: Plan | null = null;
  private nodes = 0;
  private owners = '';

  constructor(private readonly handlers: LinkHandlers) {
    this.root.append(this.ring, this.wires, this.keyPointer);
  }

  /** Draws the links for a new size of the stage or a new number of nodes. */
  place(plan: Plan, nodes: number): void {
    this.plan = plan;
    this.owners = '';
    set(this.root, { viewBox: `0 0 ${plan.width} ${plan.height}` });
    if (nodes !== this.nodes) this.rebuild(nodes);
    for (const { a, b, hit } of this.links) {
      const [p, q] = this.ends(a, b);
      set(hit, { d: `M${xy(p)}L${xy(q)}` });
    }
  }

  /** Shows the cuts, the owners of the partitions, and the partition of the selected key. */
  update(frame: Frame, highlighted: number | null, { key, why }: SelectedNodes): void {
    if (this.plan === null) return;
    for (const link of this.links) {
      const { a, b } = link;
      const own = frame.hasOwnSettings(a, b) || frame.hasOwnSettings(b, a);
      const lit = why?.links.some(([from, to]) => from === a && to === b) ?? false;
      this.showLink(link, frame.isCut(a, b), frame.isCut(b, a), own, lit);
    }
    this.showRing(frame, highlighted);
    this.showKey(frame, key?.partition);
  }

  private showLink({ a, b, group, wire, bars }: Link, aToB: boolean, bToA: boolean, own: boolean, lit: boolean): void {
    const [p, q] = this.ends(a, b);
    const middle = { x: (p.x + q.x) / 2, y: (p.y + q.y) / 2 };
    const [left, right] = [toward(middle, p, GAP), toward(middle, q, GAP)];
    const cut = aToB || bToA;
    const state = `${linkText(a, b, aToB, bToA, own)}. ${cut ? 'Reconnect it' : 'Cut it'}`;
    set(group, {
      class:
        (cut ? (aToB && bToA ? 'link cut' : 'link cut one-way') : 'link') + (own ? ' own' : '') + (lit ? ' lit' : ''),
      'data-cut': aToB && bToA ? 'both' : aToB ? `${a}>${b}` : bToA ? `${b}>${a}` : 'none',
      'aria-label': `Link ${nodeName(a)} to ${nodeName(b)}, ${state}`,
    });
    set(wire, { d: cut ? `M${xy(p)}L${xy(left)}M${xy(right)}L${xy(q)}` : `M${xy(p)}L${xy(q)}` });
    // Node a is at the left end. If its messages are cut off, the bar is there.
    const leftEnd = aToB ? bar(left, q) : bToA ? arrow(left, right) : '';
    const rightEnd = bToA ? bar(right, p) : aToB ? arrow(right, left) : '';
    set(bars, { d: cut ? leftEnd + rightEnd : '' });
  }

  private showRing(frame: Frame, highlighted: number | null): void {
    const plan = this.plan!;
    const owners = frame.owners.join();
    if (owners !== this.owners) {
      this.owners = owners;
      this.segments = ringSegments(frame.owners).map(({ owner, from, to }) => ({
        owner,
        path: make('path', {
          d: segmentPath(plan, from, to),
          class: `segment shade-${owner === NO_OWNER ? 'none' : owner % 5}`,
        }),
      }));
      this.ring.replaceChildren(...this.segments.map(({ path }) => path));
    }
    for (const { owner, path } of this.segments) path.classList.toggle('owned', owner === highlighted);
  }

  private showKey(frame: Frame, partition: number | undefined): void {
    const plan = this.plan!;
    const shown = partition !== undefined && frame.owners.length > 0;
    set(this.keyPointer, { visibility: shown ? 'visible' : 'hidden' });
    if (!shown) return;
    const degrees = ((partition + 0.5) / frame.owners.length) * 360;
    set(this.keyPointer, { transform: `rotate(${degrees.toFixed(2)} ${plan.centre.x} ${plan.centre.y})` });
    const top = { x: plan.centre.x, y: plan.centre.y - (plan.ringOuter + plan.ringInner) / 2 - 6 };
    set(this.keyPointer.firstElementChild!, { d: `M${xy(top)}a6 6 0 0 0 0 12a6 6 0 0 0 0 -12` });
  }

  private ends(a: number, b: number): [Point, Point] {
    const plan = this.plan!;
    const [p, q] = [nodePoint(plan, a, this.nodes), nodePoint(plan, b, this.nodes)];
    return [toward(p, q, plan.disc + 3), toward(q, p, plan.disc + 3)];
  }

  private rebuild(nodes: number): void {
    this.nodes = nodes;
    this.links = [];
    this.wires.replaceChildren();
    if (nodes > LINKS_UP_TO) return;
    for (let a = 0; a < nodes; a += 1) {
      for (let b = a + 1; b < nodes; b += 1) this.add(a, b);
    }
  }

  private add(a: number, b: number): void {
    const part = (name: string) => make('path', { class: name });
    const [hit, wire, bars] = [part('hit'), part('wire'), part('bars')];
    const group = make('g', { class: 'link', role: 'button', tabindex: 0, 'data-link': `${a}-${b}` }, hit, wire, bars);
    onPress(group, (event) => {
      const [from, to] = event instanceof MouseEvent && this.nearer(event, b, a) ? [b, a] : [a, b];
      this.handlers.onLink(from, to, event.shiftKey);
    });
    const hover = () => this.handlers.onHover({ from: a, to: b });
    const leave = () => this.handlers.onHover(null);
    for (const event of ['pointerenter', 'focus'] as const) group.addEventListener(event, hover);
    for (const event of ['pointerleave', 'blur'] as const) group.addEventListener(event, leave);
    this.links.push({ a, b, group, hit, wire, bars });
    this.wires.append(group);
  }

  /** Whether a pointer is nearer to the first node than to the second. */
  private nearer(event: MouseEvent, first: number, second: number): boolean {
    const box = this.root.getBoundingClientRect();
    const spot = { x: event.clientX - box.left, y: event.clientY - box.top };
    const distance = (node: number) => {
      const place = nodePoint(this.plan!, node, this.nodes);
      return Math.hypot(place.x - spot.x, place.y - spot.y);
    };
    return distance(first) < distance(second);
  }
}

/** Describes the state of a link. */
export function linkText(a: number, b: number, aToB: boolean, bToA: boolean, own: boolean): string {
  const settings = own ? ', custom settings' : '';
  if (aToB && bToA) return `cut in both directions${settings}`;
  if (aToB) return `cut from ${nodeName(a)} to ${nodeName(b)} only${settings}`;
  if (bToA) return `cut from ${nodeName(b)} to ${nodeName(a)} only${settings}`;
  return `connected${settings}`;
}

/** A bar at `at`, across the line to `other`. */
function bar(at: Point, other: Point): string {
  const ahead = toward(at, other, BAR);
  const [dx, dy] = [ahead.x - at.x, ahead.y - at.y];
  return `M${xy({ x: at.x - dy, y: at.y + dx })}L${xy({ x: at.x + dy, y: at.y - dx })}`;
}

/** An arrow from `at` towards `other`. */
function arrow(at: Point, other: Point): string {
  const tip = toward(at, other, GAP);
  const [dx, dy] = [(tip.x - at.x) * 0.62, (tip.y - at.y) * 0.62];
  const back = { x: tip.x - dx * 1.5, y: tip.y - dy * 1.5 };
  const [left, right] = [
    { x: back.x - dy, y: back.y + dx },
    { x: back.x + dy, y: back.y - dx },
  ];
  return `M${xy(at)}L${xy(tip)}M${xy(left)}L${xy(tip)}L${xy(right)}`;
}
