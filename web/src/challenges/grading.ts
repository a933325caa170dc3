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
import { containsName, type Row, type Submission } from './grade-table';
import { titleOf, unpackSolution, emptySolution, type Submitted } from './solution';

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
  async grade(submission: Submission): Promise<Row> {
    const row = { ...submission, challenge: '', hints: 0 };
    try {
      const solution = await solutionIn(submission.fragment);
      const source = this.trustedScriptFor(solution);
      row.challenge = titleOf(source);
      row.hints = solution.hints;
      this.checkStudent(solution, submission);

      let grade = this.gradesByLink.get(row.fragment);
      grade ??= await this.worker.call('grade', source, solution);
      this.gradesByLink.set(row.fragment, grade);
      // The student's line in the list may have more words than the name in the link. Prefer the name in the link.
      return { ...row, ...grade, name: solution.student || submission.name };
    } catch (error) {
      if (error instanceof Crashed) this.worker = new Simulated();
      return { ...row, result: 'rejected', reason: messageOf(error), moves: undefined };
    }
  }

  /** Stops at once. A pending grade never comes. */
  close(): void {
    this.worker.close();
  }

  /** Throws if a link was made for another student, or for nobody although variants are required. */
  private checkStudent({ student }: Submitted, { name }: Submission): void {
    if (student && name && !containsName(name, student)) throw new Error(`the link was made for “${student}”`);
    if (!student && this.needsVariants) throw new Error('the link is not for a student’s own variant');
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
  if (address.kind !== 'solution')
    throw new Error('the link contains no moves; ask for the one that “Hand in” copies once the challenge is solved');
  return unpackSolution(address);
}
