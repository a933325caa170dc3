/** The words on messages, such as "save eggs". A word is left out while it would run into a node or another word. */
import { shortened } from '../state/format';
import { nodePoint, type Plan, type Point } from './geometry';

export interface Word {
  readonly text: string;
  /** Where its message is. */
  readonly dot: Point;
  readonly colour: string;
}

/** The height of a word, in pixels. */
const LINE = 16;

export function drawWords(
  pen: CanvasRenderingContext2D,
  plan: Plan,
  nodes: number,
  words: Word[],
  background: string,
): void {
  if (words.length === 0) return;
  const discs = Array.from({ length: nodes }, (_, node) => nodePoint(plan, node, nodes));
  const drawn: (Point & { half: number })[] = [];
  pen.font = '650 14px Inter, sans-serif';
  pen.textAlign = 'center';
  pen.textBaseline = 'middle';
  pen.globalAlpha = 1;
  pen.lineWidth = 5;
  pen.strokeStyle = background;
  for (const { text, dot, colour } of words) {
    const shown = shortened(text, 18);
    const half = pen.measureText(shown).width / 2;
    const gap = ({ x }: Point) => Math.max(0, Math.abs(x - dot.x) - half);
    const isFree = (y: number) =>
      discs.every((disc) => Math.hypot(gap(disc), disc.y - y) > plan.disc + LINE / 4)
      && drawn.every((other) => gap(other) > other.half || Math.abs(other.y - y) > LINE);
    const y = [dot.y - LINE, dot.y + LINE].find(isFree);
    if (y === undefined) continue;
    drawn.push({ x: dot.x, y, half });
    pen.fillStyle = colour;
    pen.strokeText(shown, dot.x, y);
    pen.fillText(shown, dot.x, y);
  }
}
