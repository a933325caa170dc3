/** A demo: a recording with the way in which it is shown. It comes from a link, so nothing in it is trusted. */
import type { Focus, Inspected, Recording, View } from 'kv-wasm';
import { FRAMES_PER_SECOND } from '../source/source';
import { pack, unpack } from './link-encoding';

export interface Demo {
  recording: Recording;
  title: string;
  /** The frame at which it opens, and the hash of the run up to there. */
  from: number;
  hash: string;
  /** Whether it opens in the playground. Links of earlier releases have this name. */
  hasDrawer: boolean;
  inspected: Inspected | null;
  /** The diagram beside the stage, and the part of it that is shown. */
  view: View | null;
  part: Omit<Focus, 'view'>;
  /** Each with the frame at which it appears, in order. */
  captions: [number, string][];
}

/** The diagrams, with their names for people. */
export const VIEWS: Readonly<Record<View, string>> = {
  space_time: 'Time',
  versions: 'Versions',
  log: 'Raft log',
  storage: 'Storage',
  ring: 'Ring',
  merkle: 'Merkle',
  gossip: 'Gossip',
  leases: 'Leases',
};

/** The most characters of a title and of a caption. */
export const [TITLE_MAX, CAPTION_MAX] = [100, 400];
export const CAPTIONS_MAX = 100;
/** The longest recording: a day. */
const FRAMES_MAX = 24 * 3_600 * FRAMES_PER_SECOND;

export function packDemo(demo: Demo): Promise<string> {
  return pack(JSON.stringify(demo));
}

export async function unpackDemo(packed: string): Promise<Demo> {
  const text = await unpack(packed);
  let demo: Demo | null = null;
  try {
    demo = JSON.parse(text);
    if (!isValid(demo!)) demo = null;
  } catch {
    demo = null;
  }
  if (demo === null) throw new Error('the link does not contain a valid demo; ask its author for another one');
  return demo;
}

/** The core checks the rest. */
function isValid({ recording, title, from, view, captions }: Demo): boolean {
  const isUpTo = (number: number, max: number) => Number.isInteger(number) && number >= 0 && number <= max;
  const isText = (text: string, max: number) => typeof text === 'string' && text.length <= max;
  return (
    isUpTo(recording.length, FRAMES_MAX)
    && typeof recording.source === 'string'
    && isText(title, TITLE_MAX)
    && isUpTo(from, recording.length)
    && (view === null || (typeof view === 'string' && Object.hasOwn(VIEWS, view)))
    && isUpTo(captions.length, CAPTIONS_MAX)
    && captions.every(([frame, caption]) => isUpTo(frame, recording.length) && isText(caption, CAPTION_MAX))
  );
}

/** The latest caption up to a frame; empty if there is none. */
export function captionAt({ captions }: Pick<Demo, 'captions'>, frame: number): string {
  return captions.findLast(([at]) => at <= frame)?.[1] ?? '';
}
