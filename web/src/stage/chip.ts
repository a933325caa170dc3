/** The chip in a node's disc: its value of the selected key. It is dashed if the node has missed a write. */
import type { KeyObject } from 'kv-wasm';
import { shortened } from '../state/format';
import { make, set, write } from './svg';

/** The width of an average character, as a share of the font size. */
const CHARACTER = 0.6;
const CHARACTERS_MAX = 12;

export interface Value {
  readonly text: string;
  readonly isStale: boolean;
}

/** What a running node stores under a key; null if it stores nothing and should not. */
export function valueOf(key: KeyObject | null, node: number): Value | null {
  const state = key?.owners.find((owner) => owner.node === node)?.copy;
  const values = key?.values[node] ?? [];
  if (values.length === 0 && !state) return null;
  return {
    text: values.length === 0 ? 'nothing' : values.join(' | '),
    isStale: state === 'old' || state === 'missing',
  };
}

export class Chip {
  private readonly plate = make('rect');
  private readonly text = make('text', { 'text-anchor': 'middle', dy: '0.34em' });
  readonly root = make('g', { display: 'none' }, this.plate, this.text);

  /** Shows a value in a disc of this radius. */
  show(value: Value | null, radius: number): void {
    const text = shortened(value?.text ?? '', CHARACTERS_MAX);
    write(this.text, text);
    set(this.root, { display: value ? 'inline' : 'none', class: value?.isStale ? 'value stale' : 'value' });
    if (value === null) return;
    const size = Math.max(10, Math.min(0.38 * radius, (1.35 * radius) / (CHARACTER * text.length)));
    const width = Math.max(1.2 * radius, size * (CHARACTER * text.length + 0.7));
    const [height, middle] = [Math.max(15, 0.58 * radius), 0.26 * radius];
    set(this.plate, { x: -width / 2, y: middle - height / 2, width, height, rx: height / 4 });
    set(this.text, { y: middle, 'font-size': size });
  }
}
