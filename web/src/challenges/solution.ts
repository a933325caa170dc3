/**
 * The texts of challenges, and the links of their solutions. Nothing in a link is trusted.
 *
 * A challenge is a puzzle on a simulated cluster, and its script is the `source`. A solution is that script with the
 * player's moves. Its `build` names the release of the simulator in which the moves were made.
 */
import type { Solution } from 'kv-wasm';
import { urlOf } from '../state/address';
import { pack, unpack } from '../state/link-encoding';

/** What a link contains. `hints` is how many hints the student has read, which nothing proves. */
export type Submitted = Solution & { student: string; hints: number };

/** The most characters in a student's name. */
export const STUDENT_MAX = 60;
const HINTS_MAX = 99;

/** Whether a script has a command that only challenges use. */
export function isChallenge(source: string): boolean {
  return /^\s*(goal|allow|attacks|par) /m.test(source);
}

/** A challenge as players get it: without its solution and its comments. */
export function withoutSpoilers(source: string): string {
  const lines = source.split('\n').filter((line) => !/^\s*(solution\b|#)/.test(line));
  return lines.join('\n');
}

/** The link that gives each student their own variant of a challenge. */
export async function homeworkUrl(source: string): Promise<string> {
  return urlOf('homework', `#challenge=${await pack(withoutSpoilers(source))}`);
}

/** A solution that has no moves yet. */
export function emptySolution(source: string, student = ''): Submitted {
  return { build: '', source, student, moves: [], hints: 0 };
}

/** The `#...` part of a solution's link. The build comes first, so that any release can tell which one it needs. */
export async function packSolution({ build, source, ...rest }: Submitted): Promise<string> {
  const json = JSON.stringify({ source: withoutSpoilers(source), ...rest });
  return `#solution=${build}.${await pack(json)}`;
}

export async function unpackSolution({ build, packed }: { build: string; packed: string }): Promise<Submitted> {
  const text = await unpack(packed);
  try {
    const { source, moves, student = '', hints } = JSON.parse(text);
    const hasTexts = Array.isArray(moves) && [source, student, ...moves].every((field) => typeof field === 'string');
    if (hasTexts && student.length <= STUDENT_MAX)
      return { build, source, student, moves, hints: clampHintCount(hints) };
  } catch {
    // Invalid JSON gets the same message as invalid fields.
  }
  throw new Error('the link is damaged: it does not contain a solution');
}

function clampHintCount(hints: number): number {
  if (!Number.isInteger(hints)) return 0;
  return Math.min(Math.max(hints, 0), HINTS_MAX);
}

export const titleOf = (source: string) => /^\s*title\s+(.*\S)/m.exec(source)?.[1] ?? '';
