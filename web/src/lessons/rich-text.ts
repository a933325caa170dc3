/**
 * Reads the markup of lessons and captions: bold words and links. A text may come from an untrusted share link, so
 * only `https` addresses become links.
 */

export interface Span {
  text: string;
  isBold: boolean;
  address?: string | undefined;
}

const LINK = /\[([^[\]]+)\]\((https:\/\/[^\s()]+)\)/;

/** A link to a section of the book. Its address is relative to a chapter, and leads nowhere from other screens. */
const LINK_IN_BOOK = /\[([^[\]]+)\]\((?:\.\.\/[\w-]+\/)?#[\w-]+\)/g;

/** Divides a text at its `**bold**` words and its `[links](https://…)`. */
export function spansOf(text: string): Span[] {
  const withoutBookLinks = text.replace(LINK_IN_BOOK, '$1');

  // Every second part is between two pairs of stars.
  return withoutBookLinks.split('**').flatMap((part, index) => splitAtLinks(part, index % 2 === 1));
}

function splitAtLinks(text: string, isBold: boolean): Span[] {
  // The pattern has two groups, so the pieces come in threes: plain text, the words of a link, and its address.
  const pieces = text.split(LINK);

  const spans: Span[] = [];
  for (let index = 0; index < pieces.length; index += 3) {
    const [plain, words, address] = pieces.slice(index, index + 3);
    if (plain) spans.push({ text: plain, isBold });
    if (words) spans.push({ text: words, isBold, address });
  }
  return spans;
}
