/** Turns a text into the words that the search compares. */
import { stemmer } from 'stemmer';

/** Words that say nothing about a topic. Questions consist largely of them. */
const FILLERS = new Set(
  `a about actually an and any are as at be been between but by can could difference do does doesn don exactly explain
  for from has have how i if in into is it its just me mean meaning means my need of on or perform performs really s
  should so t than that the their them then there these they this understand understanding us use used using versus vs
  was we what when where whether which who why will with work works would you your`.split(/\s+/),
);

/** Everyday words that learners use for the same thing. Each counts as the first of its group. */
const SYNONYMS = [
  'server node machine host',
  'delete remove erase',
  'crash die dies dying dead',
  'overwrite update',
  'even uniform balanced',
  'space usage',
  'resurface resurrect reappear',
  'kubernetes k8s',
  'container docker',
  'tls ssl https',
  'memory ram',
  'lifetime ttl',
  'transaction txn',
  'move migrate migration',
  'stop shutdown',
  'forget forgot forgotten',
];

/** Verbs of two words, by the nouns that they count as. */
const VERBS_OF_NOUNS = Object.entries({
  backup: /\bback(s|ed|ing)? up\b/g,
  rollback: /\broll(s|ed|ing)? back\b/g,
  failover: /\bfail(s|ed|ing)? over\b/g,
  timeout: /\btim(e|es|ed|ing) out\b/g,
  shutdown: /\bshut(s|ting)? down\b/g,
  setup: /\bset(s|ting)? up\b/g,
});

/** For the stem of each synonym, the stem of the first word in its group. */
const CANONICAL = new Map(
  SYNONYMS.flatMap((group) => {
    const stems = group.split(' ').map(stemmer);
    return stems.map((stem) => [stem, stems[0]!]);
  }),
);

/** Splits a text into words. A name such as `read_quorum` has two. */
export function split(text: string): string[] {
  let joined = text.toLowerCase();
  for (const [noun, verb] of VERBS_OF_NOUNS) joined = joined.replace(verb, noun);
  return joined.match(/[\p{L}\p{N}]+/gu) ?? [];
}

/** The stem of a word by Porter's algorithm, in American spelling. Null for a filler, and for the name of a server. */
export function stemOf(word: string): string | null {
  const isServerName = /^n\d+$/.test(word);
  if (FILLERS.has(word) || isServerName) return null;

  // "Linearisable" becomes "linearizable". Three letters must come before the "is", so that "rise" stays as it is.
  const american = word.replace(/(?<=...)is(?=(e|ed|es|ing|ation|able|ability)$)/, 'iz');
  const stem = stemmer(american);
  return CANONICAL.get(stem) ?? stem;
}

export function stemsOf(text: string): string[] {
  return split(text).flatMap((word) => stemOf(word) ?? []);
}
