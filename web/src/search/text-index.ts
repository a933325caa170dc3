/**
 * Finds passages, the sections of the book or of the manual, by the words of a reader's question. The book and the
 * manual each have such an index. MiniSearch looks up single words by their stems, and this file ranks the results.
 *
 * Each word of a query has a "weight", which is higher the rarer the word is. A passage has "names": its heading, the
 * technical terms that it introduces, and their synonyms. A passage matches in one of three ways:
 * - `name`: the query contains a name from the book, whatever else it says.
 * - `text`: the words that the passage has make up most of the query's weight.
 * - `guess`: the passage has only some of the words.
 */
import MiniSearch from 'minisearch';
import { anchorOf } from '../state/anchor';
import { capitalized } from '../state/format';
import { excerptOf, weightOf, type Sought } from './excerpt';
import { OTHER_NAMES } from './other-names';
import type { Passage } from './passage';
import { quoteOf, type Quote } from './quote';
import { split, stemOf, stemsOf } from './words';

type Place = Pick<Passage, 'term' | 'title' | 'address'>;

/** A passage that was found, under the term that fits the query best. */
export interface Result extends Place {
  match: 'name' | 'text' | 'guess';
  /** Higher is better. It does not depend on the size of the index, so results of the book and the manual compare. */
  score: number;
  /** The sentences that come closest to the query. Absent if the query only names a topic. */
  quote?: Quote | undefined;
}

/** A passage that has a word of a query. */
interface Candidate {
  passage: Passage;
  /** Whether the query says more than just a name of the passage. Only then does the result get a quote. */
  isQuestion: boolean;
  result: Result;
}

/** A name by which a query can ask for a passage. */
interface Name {
  stems: string[];
  /** The term of the book that it stands for. */
  term: string;
}

/** A name of which a query has some words, or all. */
interface NameInQuery {
  term: string;
  /** The weight of those words, and less unless they are the whole name. */
  weight: number;
  isWhole: boolean;
}

/** A word of a query. Its weight is its inverse document frequency. */
interface QueryWord extends Sought {
  /** The score that the word gives each passage, by the index of that passage. */
  scores: Map<number, number>;
}

/** The share of a query's weight that a passage must have to match by its text. */
const MATCHING_SHARE = 0.6;
/**
 * A name in a query makes a match if it has `NAME_SHARE` of the query's weight, or at least `NAME_WEIGHT`, which is the
 * weight of a word that occurs in one passage of nine. A common word in a longer query has neither. So the query
 * "two-phase commit" does not ask for the term "committed", although "commit" has the same stem.
 */
const NAME_SHARE = 0.4;
const NAME_WEIGHT = Math.log(10);
/** Learners say which product they use. That tells little about their question. */
const PRODUCT = /^(cassandra|scylla(db)?|riak|dynamo(db)?|voldemort|leveldb|rocksdb|hbase|bigtable)$/;
const PRODUCT_WEIGHT = 0.2;
/**
 * If the whole query is a name of a passage, the score is multiplied by `1 + NAME_BONUS`. A name with half of the
 * query's weight gets half of the bonus.
 */
const NAME_BONUS = 3;
/** What a heading may say and a query need not, as in "Monitor a cluster" and "Install kv". */
const IMPLIED = / (a cluster|kv)$/;
/** Factors for the scores of passages, by their addresses. The first that fits applies. */
const IMPORTANCE = [
  // These pages are about the code, or only list others. They have the words of all pages, and few readers want them.
  {
    address: /^manual\/(#|tour|architecture|changelog|contributing|testing|release|reference\/test-report)/,
    factor: 0.4,
  },
  // A row of a table has only a sentence.
  { address: /#row-/, factor: 0.4 },
  // These sections repeat general tasks for one kind of deployment.
  { address: /^manual\/(kubernetes|three-hosts|from-etcd|five-systems)\/#/, factor: 0.7 },
  // A whole page or chapter.
  { address: /\/$/, factor: 1.5 },
];
/** The most words of a query that are looked up. */
const WORDS_MAX = 30;
/** How many of the best passages are read sentence by sentence, and returned. */
const RESULTS_MAX = 12;
/** How many letters a word needs before one typo is assumed in it, and before two are. */
const ONE_TYPO_LENGTH_MIN = 4;
const TWO_TYPOS_LENGTH_MIN = 9;
/** A word that is the whole query needs more, because no other word can show that the correction is wrong. */
const LONE_TYPO_LENGTH_MIN = 5;

export class TextIndex {
  readonly #index = new MiniSearch({
    fields: ['names', 'labels', 'title', 'text'],
    tokenize: split,
    // In a text, a single letter is a label, such as the (b) of a figure.
    processTerm: (word, field) => (field === 'text' && /^\p{L}$/u.test(word) ? null : stemOf(word)),
    searchOptions: { boost: { names: 3, labels: 2, title: 1.5 } },
  });
  /** The names of each passage, by the index of that passage. */
  readonly #names: Name[][];

  private constructor(readonly passages: Passage[]) {
    this.#names = passages.map(namesOf);
  }

  static async of(passages: Passage[]): Promise<TextIndex> {
    const created = new TextIndex(passages);
    const documents = passages.map((passage, id) => ({
      ...passage,
      id,
      names: spellingsOf(passage).join('; '),
      labels: passage.labels?.join('; '),
    }));

    // Index in portions, so that the page can handle keystrokes in between.
    await created.#index.addAllAsync(documents, { chunkSize: 50 });
    return created;
  }

  /** The best passages that have any word of the query, the best first. */
  find(query: string): Result[] {
    const words = this.#wordsOf(query);
    const ids = new Set(words.flatMap(({ scores }) => [...scores.keys()]));
    const candidates = [...ids].map((id) => this.#rate(id, words));
    const best = candidates.sort(byScore).slice(0, RESULTS_MAX);

    // A passage that answers a question has its words close together, and not scattered over a long section. So the
    // score grows with the share of the query that is found in the best excerpt.
    for (const { passage, isQuestion, result } of best) {
      const excerpt = excerptOf(passage.text, words);
      result.score *= 1 + (excerpt?.weight ?? 0) / weightOf(words);
      if (excerpt && isQuestion) result.quote = quoteOf(excerpt.text, passage, this.passages);
    }
    return best.sort(byScore).map(({ result }) => result);
  }

  /** Scores the passage with this index, and decides in which way it matches. */
  #rate(id: number, words: QueryWord[]): Candidate {
    const passage = this.passages[id]!;
    const queryWeight = weightOf(words);
    const share = weightOf(words.filter(({ scores }) => scores.has(id))) / queryWeight;
    const name = closestName(this.#names[id]!, words);
    const wholeName = name?.isWhole ? name : undefined;
    const nameWeight = wholeName?.weight ?? 0;

    // A heading of the manual is an ordinary word, such as "Limits", and makes no match by itself.
    const isTerm = passage.otherTerms !== undefined;
    let match: Result['match'] = share >= MATCHING_SHARE ? 'text' : 'guess';
    if (isTerm && nameWeight >= Math.min(NAME_SHARE * queryWeight, NAME_WEIGHT)) match = 'name';

    const textScore = words.reduce((sum, { scores }) => sum + (scores.get(id) ?? 0), 0) / queryWeight;
    const nameFactor = 1 + (NAME_BONUS * (name?.weight ?? 0)) / queryWeight;
    // The root keeps a passage that only repeats a word from beating the one that is named after it.
    const score = Math.sqrt(textScore) * share * nameFactor * importanceOf(passage);
    return {
      passage,
      isQuestion: words.length > 1 && nameWeight < queryWeight,
      result: { ...placeOf(passage, wholeName?.term ?? passage.term), match, score },
    };
  }

  /** Looks up each word of a query, and gives it its weight. Words without a stem are ignored. */
  #wordsOf(query: string): QueryWord[] {
    const meaningful = split(query).filter((word) => stemOf(word) !== null);
    const typed = [...new Set(this.#joinCompounds(meaningful.slice(0, WORDS_MAX)))];

    return typed.map((word, place) => {
      const hits = this.#lookUp(word, { isLast: place === typed.length - 1, isAlone: typed.length === 1 });
      const rarity = Math.log(1 + this.passages.length / Math.max(hits.length, 1));
      return {
        // The stems that the index has matched. They differ from the typed word if it was completed or corrected.
        stems: new Set(hits.flatMap(({ terms }) => terms)),
        scores: new Map(hits.map(({ id, score }) => [id, score])),
        weight: PRODUCT.test(word) ? PRODUCT_WEIGHT : rarity,
      };
    });
  }

  /** Joins the neighbours that a name has as one word, such as "web socket". */
  #joinCompounds(words: string[]): string[] {
    const joined: string[] = [];
    for (const word of words) {
      const compound = joined.at(-1)?.concat(word);
      if (compound && this.#index.search(compound, { fields: ['names'] }).length > 0) joined.splice(-1, 1, compound);
      else joined.push(word);
    }
    return joined;
  }

  /** Finds the passages with a word. Only if there are none does the word count as unfinished, or else as mistyped. */
  #lookUp(word: string, { isLast, isAlone }: { isLast: boolean; isAlone: boolean }) {
    const exact = this.#index.search(word);
    if (exact.length > 0) return exact;

    // Only the last word of the query can be one that the learner is still typing.
    const completed = isLast ? this.#index.search(word, { prefix: true }) : [];
    const lengthMin = isAlone ? LONE_TYPO_LENGTH_MIN : ONE_TYPO_LENGTH_MIN;
    if (completed.length > 0 || word.length < lengthMin) return completed;
    return this.#lookUpMistyped(word);
  }

  #lookUpMistyped(word: string) {
    // Nearly any word is a few letters from another one, so typos count only in the names of topics.
    const withinEdits = (edits: number) => this.#index.search(word, { fuzzy: edits, fields: ['names'] });
    const oneEdit = withinEdits(1);
    if (oneEdit.length > 0) return oneEdit;

    // MiniSearch counts two swapped letters as two edits, but they are only one typo. So try each swap.
    const swapped = swapsOf(word).flatMap((variant) => this.#index.search(variant, { fields: ['names'] }));
    if (swapped.length > 0 || word.length < TWO_TYPOS_LENGTH_MIN) return swapped;
    return withinEdits(2);
  }
}

/** The terms of a passage, and the other names that the field has for them. */
function spellingsOf({ term, otherTerms = [] }: Passage): string[] {
  return [term, ...otherTerms].flatMap((own) => [own, ...(OTHER_NAMES[own] ?? [])]);
}

function namesOf({ term, otherTerms = [] }: Passage): Name[] {
  return [term, ...otherTerms].flatMap((own) => {
    const spellings = [own, ...(OTHER_NAMES[own] ?? [])];
    return spellings.map((spelling) => ({ stems: stemsOf(spelling.replace(IMPLIED, '')), term: own }));
  });
}

/** The name that explains most of a query. */
function closestName(names: Name[], words: QueryWord[]): NameInQuery | undefined {
  let closest: NameInQuery | undefined;

  for (const { stems, term } of names) {
    const typedStems = stems.filter((stem) => words.some((word) => word.stems.has(stem)));
    if (typedStems.length === 0) continue;

    // The words that the query lacks count against a name: "vector" is closer to "Version vector" than to "Version
    // vector pruning".
    const typedShare = typedStems.length / stems.length;
    const naming = words.filter((word) => stems.some((stem) => word.stems.has(stem)));
    const weight = weightOf(naming) * typedShare ** 2;
    if (weight > (closest?.weight ?? 0)) closest = { term, weight, isWhole: typedShare === 1 };
  }
  return closest;
}

function byScore(one: Candidate, other: Candidate): number {
  return other.result.score - one.result.score;
}

function importanceOf(passage: Passage): number {
  return IMPORTANCE.find(({ address }) => address.test(passage.address))?.factor ?? 1;
}

/** The place of a passage that was found under `term`. A term other than the heading has an anchor of its own. */
function placeOf({ term: heading, title, address }: Passage, term: string): Place {
  if (term === heading) return { term, title, address };
  return { term: capitalized(term), title, address: address.replace(/#.*/, `#${anchorOf(term)}`) };
}

/** The variants of a word in which two neighbouring letters are swapped: "aft" gives "fat" and "atf". */
function swapsOf(word: string): string[] {
  return [...word.slice(1)].map((letter, place) => word.slice(0, place) + letter + word[place] + word.slice(place + 2));
}
