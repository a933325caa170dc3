/**
 * Decides for whom each graded link counts, and arranges the links in a table of students by challenges.
 *
 * A link belongs to the student whom its line names, or else to the one for whom it was made. If these two may be
 * different people, the page does not guess: it "flags" the solution, and the teacher decides.
 */
import type { Graded } from './grading';
import { fitOf, keyOf, type Fit } from './names';

/** The best comes first. `flagged` means that the link solves its challenge, but perhaps not for this student. */
export const VERDICTS = ['solved', 'flagged', 'not solved', 'rejected', 'without a link'] as const;

/** A link with what it means for its student. Unless it is `solved`, `reason` says why, in sentences. */
export interface Row extends Omit<Graded, 'result'> {
  verdict: (typeof VERDICTS)[number];
}

export interface Student {
  name: string;
  rows: Row[];
  /** The student's best row in each challenge. */
  cells: (Row | undefined)[];
  /** How many of the student's links cannot be assigned to a challenge, for example because they are damaged. */
  unreadable: number;
}

export interface Table {
  challenges: string[];
  students: Student[];
  /** The rows of all students, in the order of the list. */
  rows: Row[];
}

/** The most other students that the reason for a flag names. */
const RIVALS_NAMED_MAX = 3;

export function tabulate(listed: Graded[]): Table {
  const links = withNamesOfOwners(listed);
  const claims = links.filter((link) => link.challenge && fitOfLine(link) !== 'other');
  const claimsByWork = groupBy(claims, workOf);
  const rows = links.map((link) => rowOf(link, claimsByWork.get(workOf(link)) ?? []));

  const challenges = [...new Set(rows.map(({ challenge }) => challenge).filter(Boolean))];
  const students = [...groupBy(rows, studentKeyOf).values()].map((own) => studentWith(own, challenges));
  return { challenges, students, rows };
}

/** Gives a line without a name that of its student, if the list writes this in one way, as in "Lee, Ann". */
function withNamesOfOwners(links: Graded[]): Graded[] {
  const owned = links.filter((link) => link.name && link.madeFor && ['same', 'listed'].includes(fitOfLine(link)));
  const ownedByWork = groupBy(owned, workOf);

  return links.map((link) => {
    if (link.name) return link;

    const owners = groupBy(ownedByWork.get(workOf(link)) ?? [], studentKeyOf);
    const [lines] = owners.values();
    return owners.size === 1 ? { ...link, name: lines![0]!.name } : link;
  });
}

/** `claims` has all links of the list that may be the same person's work as this one. */
function rowOf(link: Graded, claims: Graded[]): Row {
  const { result, ...rest } = link;
  const row = { ...rest, name: link.name || link.madeFor };

  if (!link.fragment) return { ...row, verdict: 'without a link' };
  if (fitOfLine(link) === 'other') {
    return { ...row, verdict: 'rejected', moves: undefined, reason: `The link was made for “${link.madeFor}”.` };
  }

  const doubt = result === 'solved' ? doubtAbout(link, claims) : undefined;
  if (doubt === undefined) return { ...row, verdict: result };
  return { ...row, verdict: 'flagged', reason: `${doubt} It solves the challenge, so check whose work it is.` };
}

/** Why a link may not be the work of the student on its line, as a sentence. */
function doubtAbout(link: Graded, claims: Graded[]): string | undefined {
  const fit = fitOfLine(link);
  // What others hand in must not change the grade of the student for whom a link was made.
  if (link.madeFor && fit === 'same') return undefined;

  const rivals = rivalsOf(link, claims);
  if (!link.madeFor) return rivals && `The same link is also listed for ${rivals}.`;
  if (rivals) return `The link was made for “${link.madeFor}”, and a link for that name is also listed for ${rivals}.`;
  return fit === 'similar' ? `The link was made for “${link.madeFor}”, which is only a similar name.` : undefined;
}

/** Names the other students among the claims, if there are any. */
function rivalsOf(link: Graded, claims: Graded[]): string | undefined {
  const claimsByStudent = groupBy(claims, studentKeyOf);
  claimsByStudent.delete(studentKeyOf(link));
  if (claimsByStudent.size === 0) return undefined;

  const names = [...claimsByStudent.values()].slice(0, RIVALS_NAMED_MAX).map(([claim]) => `“${nameOf(claim!)}”`);
  if (claimsByStudent.size > names.length) names.push(`${claimsByStudent.size - names.length} more`);
  return new Intl.ListFormat('en').format(names);
}

function studentWith(rows: Row[], challenges: string[]): Student {
  const bestFirst = rows.toSorted(byMerit);
  return {
    name: nameOf(rows[0]!),
    rows,
    cells: challenges.map((title) => bestFirst.find(({ challenge }) => challenge === title)),
    unreadable: rows.filter(({ fragment, challenge }) => fragment && !challenge).length,
  };
}

/** Of two rows with the same verdict, the one with fewer moves is better. */
function byMerit(one: Row, other: Row): number {
  return VERDICTS.indexOf(one.verdict) - VERDICTS.indexOf(other.verdict) || (one.moves ?? 0) - (other.moves ?? 0);
}

/** Where the line or the link has no name, there is nothing that could differ. */
function fitOfLine({ name, madeFor }: Graded): Fit {
  return name && madeFor ? fitOf(name, madeFor) : 'same';
}

/** Links are taken for one person's work if they were made for the same name, or else if they are equal. */
function workOf({ madeFor, fragment }: Graded): string {
  // A full stop after a link is read as a part of it.
  return madeFor ? `name ${keyOf(madeFor)}` : `link ${fragment.replace(/\W+$/, '')}`;
}

type Named = Pick<Graded, 'name' | 'madeFor' | 'line'>;

function nameOf({ name, madeFor, line }: Named): string {
  return name || madeFor || `Line ${line}`;
}

/** A line without any name is a student of its own. */
function studentKeyOf({ name, madeFor, line }: Named): string | number {
  return keyOf(name || madeFor) || line;
}

/** Does what `Map.groupBy` does, which Node.js 20 lacks. */
function groupBy<Item, Key>(items: Item[], keyOfItem: (item: Item) => Key): Map<Key, Item[]> {
  const groups = new Map<Key, Item[]>();
  for (const item of items) {
    const key = keyOfItem(item);
    const group = groups.get(key) ?? [];
    group.push(item);
    groups.set(key, group);
  }
  return groups;
}
