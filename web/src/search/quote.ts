/**
 * Makes a link lead to the sentences that a result quotes, which may be far below the heading of their section.
 *
 * That takes a "text fragment", as in `#join:~:text=A%20virtual%20node`. The browser scrolls to that text, and marks
 * it. If it cannot, it goes to the anchor.
 */
import type { Passage } from './passage';

export interface Quote {
  text: string;
  /** What follows the passage's address in a link to the quote. Empty if the address must do. */
  directive: string;
}

/** `text` is a part of one paragraph of `passage`. `all` has the passages of each page in their order. */
export function quoteOf(text: string, passage: Passage, all: Passage[]): Quote {
  // A browser stops at the first place that has the text, even if that is in another section.
  const first = all.find((other) => pageOf(other) === pageOf(passage) && includes(other.text, text));
  if (first !== passage) return { text, directive: '' };

  // A dash has a meaning in a directive.
  const encoded = encodeURIComponent(text.trim()).replaceAll('-', '%2D');
  const start = passage.address.includes('#') ? '' : '#';
  return { text, directive: `${start}:~:text=${encoded}` };
}

/**
 * Scrolls to a quote on the page that is open. Chromium follows a text fragment when it loads a chapter, but not in a
 * link within that chapter.
 */
export function scrollToQuote({ text }: Quote): void {
  const blocks = [...document.querySelectorAll('main :is(p, li, td, legend, pre)')];
  const block = blocks.find(({ textContent }) => includes(textContent.replaceAll('\u00a0', ' '), text));
  block?.scrollIntoView({ block: 'center' });
}

function pageOf({ address }: Passage): string {
  return address.replace(/#.*/, '');
}

function includes(whole: string, part: string): boolean {
  return whole.toLowerCase().includes(part.toLowerCase());
}
