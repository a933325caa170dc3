/**
 * Compares the names of students.
 *
 * Only case and spacing make no difference, as in the choice of a variant. Accents and the order of words do: "Hà" and
 * "Hạ" are two people, and so are "Li Wei" and "Wei Li".
 */

/**
 * How well a line of the teacher's list fits the name in its link:
 * - `same`: it has that name and nothing else.
 * - `listed`: it has that name as lists write it, as in "Lee, Ann (4711)" for "Ann Lee".
 * - `similar`: it has the words of that name, but with other accents, in another order, or among further words.
 * - `other`: it names somebody else.
 */
export type Fit = 'same' | 'listed' | 'similar' | 'other';

/** Two names belong to one student only if their keys are equal. */
export function keyOf(name: string): string {
  // Unicode has several encodings of one accented letter.
  return name.toLowerCase().normalize('NFC').replace(/\s+/g, ' ').trim();
}

export function fitOf(nameOnLine: string, nameInLink: string): Fit {
  if (keyOf(nameOnLine) === keyOf(nameInLink)) return 'same';
  if (namesListedIn(nameOnLine).includes(keyOf(nameInLink))) return 'listed';

  const wordsOnLine = plainWordsOf(nameOnLine);
  const isSimilar = plainWordsOf(nameInLink).every((word) => wordsOnLine.includes(word));
  return isSimilar ? 'similar' : 'other';
}

/** The keys of a line's fields, and of each two neighbours read as "family name, given name". */
function namesListedIn(line: string): string[] {
  const fields = line
    .split(/[,;()]/)
    .map(keyOf)
    .filter(Boolean);
  const turned = fields.slice(1).map((givenName, index) => `${givenName} ${fields[index]}`);
  return [...fields, ...turned];
}

/** The words of a name without accents. That loses too much to identify anybody, and only finds similar names. */
function plainWordsOf(name: string): string[] {
  const plain = keyOf(name).normalize('NFD').replace(/\p{M}/gu, '');
  return plain.match(/[\p{L}\p{N}]+/gu) ?? [plain];
}
