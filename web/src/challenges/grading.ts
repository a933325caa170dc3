/**
 * Grades the links that students have handed in. Each link has the moves that should solve a challenge, and these are
 * played again in the teacher's own copy of it.
 *
 * The simulator runs in a worker, which is replaced if a link makes it crash. A student's name chooses a "variant" of
 * the challenge, which makes solutions harder to copy.
 */
import type { Grade } from 'kv-wasm';
import { Simulated } from '../source/simulated';
import { Crashed } from '../source/source';
import { parseAddress } from '../state/address';
import { messageOf } from '../state/format';
import { titleOf, unpackSolution, emptySolution, type Submitted } from './solution';
import type { Submission } from './submissions';

/** A submission with the grade of its link. `grade-table.ts` decides for whom that grade counts. */
export interface Graded extends Submission, Grade {
  /** The title of the challenge. Empty if there is no link, or if it does not name a known challenge. */
  challenge: string;
  /** The name that was entered to get this variant. Empty if the link has none. */
  madeFor: string;
  hints: number;
}

/** The most characters of a title that an error message repeats. */
const QUOTED_TITLE_MAX = 60;

export class Grading {
  private worker = new Simulated();
  /** The grades so far, by link. The same link may be listed many times, and grading it can take seconds. */
  private readonly gradesByLink = new Map<string, Grade>();
  private readonly teacherChallenges: string[];

  /** `teacherText` has the teacher's own challenges, one after the other. Each begins with its title. */
  constructor(
    teacherText: string,
    private readonly builtInChallenges: string[],
    private readonly needsVariants: boolean,
  ) {
    this.teacherChallenges = splitChallenges(teacherText);
  }

  /** Fails if one of the teacher's texts has a mistake. */
  async checkTexts(): Promise<void> {
    for (const source of this.teacherChallenges)
      await this.worker.call('challenge', emptySolution(source), 'as_written');
  }

  /** Never throws: a link that cannot be graded is rejected, with the reason. */
  async grade(submission: Submission): Promise<Graded> {
    const row = { ...submission, challenge: '', madeFor: '', hints: 0 };
    try {
      const solution = await solutionIn(submission.fragment);
      const source = this.trustedScriptFor(solution);
      row.challenge = titleOf(source);
      row.hints = solution.hints;
      row.madeFor = solution.student.trim();
      if (this.needsVariants && !row.madeFor) throw new Error('the link is not for a student’s own variant');

      let grade = this.gradesByLink.get(row.fragment);
      grade ??= await this.worker.call('grade', source, solution);
      this.gradesByLink.set(row.fragment, grade);
      return { ...row, ...grade };
    } catch (error) {
      if (error instanceof Crashed) this.worker = new Simulated();
      return { ...row, result: 'rejected', reason: messageOf(error), moves: undefined };
    }
  }

  /** Stops at once. A pending grade never comes. */
  close(): void {
    this.worker.close();
  }

  /** The teacher's copy of the challenge that a link names. The text in the link is not trusted. */
  private trustedScriptFor({ source }: Submitted): string {
    const title = titleOf(source);
    const found = [...this.teacherChallenges, ...this.builtInChallenges].find((text) => titleOf(text) === title);
    if (found) return found;

    // A teacher with one challenge may have changed its title.
    if (this.teacherChallenges.length === 1) return this.teacherChallenges[0]!;
    throw new Error(`no challenge is called “${title.slice(0, QUOTED_TITLE_MAX)}”; paste your text of it above`);
  }
}

/** Splits a text before each `title` line. A single challenge stays whole, even if it has no title. */
function splitChallenges(text: string): string[] {
  if (!text.trim()) return [];

  const challenges = text.split(/^(?=\s*title )/m).filter(titleOf);
  return challenges.length > 1 ? challenges : [text];
}

function solutionIn(fragment: string): Promise<Submitted> {
  const address = parseAddress(fragment);
  if (!fragment) throw new Error('this line has no link');
  if (!fragment.startsWith('#')) throw new Error('the link is incomplete; copy all of it again');
  if (address.kind !== 'solution')
    throw new Error('the link contains no moves; ask for the one that “Hand in” copies once the challenge is solved');
  return unpackSolution(address);
}
