/**
 * The envelopes beside a node: one for each owner whose missed writes the node keeps, with the name of the owner and
 * the number of writes.
 */
import type { Frame } from '../sim/frame';
import { count, nodeName } from '../state/format';
import type { Plan, Point } from './geometry';
import { make, set, write } from './svg';

/** The most envelopes beside a node. If there are more owners, the last envelope stands for several of them. */
const SHOWN = 3;
/** The distance from one envelope to the next, in pixels. */
const ROW = 15;
/** The width of an envelope with the space after it, and of an average character, in pixels. */
const [ICON, CHARACTER] = [18, 6.2];

/** An envelope, drawn around the point at the middle of its left side. */
const ENVELOPE = 'M0 -5h14v10h-14ZM0 -5l7 6 7 -6';

export interface Envelope {
  /** The text beside it, such as "n3 · 4". */
  readonly text: string;
  /** The same for screen readers. */
  readonly label: string;
}

/** The writes that a node keeps, by owner. */
function keptBy({ hints }: Frame, node: number): { owner: number; writes: number }[] {
  const kept: { owner: number; writes: number }[] = [];
  for (let i = 0; i < hints.count; i += 1) {
    if (hints.keeper[i] === node) kept.push({ owner: hints.owner[i]!, writes: hints.writes[i]! });
  }
  return kept;
}

/** The envelopes beside a node. */
export function envelopesOf(frame: Frame, node: number): Envelope[] {
  const kept = keptBy(frame, node);
  const alone = kept.length > SHOWN ? SHOWN - 1 : kept.length;
  const envelope = (receiver: string, writes: number): Envelope => ({
    text: `${receiver} · ${writes}`,
    label: `${nodeName(node)} keeps ${count(writes, 'write')} for ${receiver}`,
  });
  const envelopes = kept.slice(0, alone).map(({ owner, writes }) => envelope(nodeName(owner), writes));
  const others = kept.slice(alone);
  if (others.length > 0) {
    const writes = others.reduce((sum, one) => sum + one.writes, 0);
    envelopes.push(envelope(`${others.length} others`, writes));
  }
  return envelopes;
}

/** The envelopes beside one node, as SVG elements. Their origin is the centre of the node. */
export class Envelopes {
  readonly root = make('g', { class: 'envelopes' });
  /** Where the first envelope is, and how far the next one is from it: below the node, or above it if negative. */
  private first = 0;
  private row = ROW;

  /** Places the envelopes for a node at this point, on the side that faces the middle of the stage. */
  place(plan: Plan, { y }: Point): void {
    const isLow = y > plan.centre.y + 1;
    // The term of the node is directly below it.
    this.first = isLow ? -(plan.disc + 17) : plan.disc + 32;
    this.row = isLow ? -ROW : ROW;
  }

  show(envelopes: readonly Envelope[]): void {
    const { root } = this;
    while (root.childElementCount > envelopes.length) root.lastElementChild!.remove();
    while (root.childElementCount < envelopes.length) root.append(build());
    envelopes.forEach(({ text, label }, index) => {
      const element = root.children[index]!;
      const left = -(ICON + CHARACTER * text.length) / 2;
      const transform = `translate(${left.toFixed(1)} ${(this.first + index * this.row).toFixed(1)})`;
      set(element, { transform, 'aria-label': label });
      write(element.lastElementChild!, text);
    });
  }
}

function build(): SVGGElement {
  const text = make('text', { x: ICON, dy: '0.35em' });
  return make('g', { class: 'envelope', role: 'img' }, make('path', { d: ENVELOPE }), text);
}
