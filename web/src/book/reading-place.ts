/**
 * Keeps the reader's place in the text while a figure or the playground covers it.
 *
 * Browsers cannot be left to do that: on the way back to an address with an anchor, they scroll to that anchor.
 */

interface Place {
  /** The fragment of the address that the text had. */
  fragment: string;
  /** The first part of the text that was in view, and its distance from the top of the window, in pixels. */
  element: Element;
  top: number;
}

export class ReadingPlace {
  /** The fragment of the address while the text is shown, and null while it is covered. */
  #fragment: string | null = null;
  /** The place at which the reader has left the text, while that is covered. */
  #savedPlace: Place | null = null;

  /**
   * Must be called whenever an address shows the text. Scrolls back to where the reader left it, unless the address now
   * has another fragment. Returns whether a place was saved.
   */
  restore(): boolean {
    const savedPlace = this.#savedPlace;
    this.#savedPlace = null;
    this.#fragment = location.hash;

    // A link may lead from the covering screen to another place in the text.
    if (savedPlace?.fragment !== location.hash) return savedPlace !== null;

    const scrollBack = () => scrollBy(0, savedPlace.element.getBoundingClientRect().top - savedPlace.top);
    scrollBack();
    // The browser may scroll only after this event.
    requestAnimationFrame(scrollBack);
    return true;
  }

  /** Must be called before an address covers the text. */
  save(): void {
    const fragment = this.#fragment;
    this.#fragment = null;
    if (fragment === null) return;

    const parts = [...document.querySelectorAll('.reader > *')];
    const element = parts.find((part) => part.getBoundingClientRect().bottom > 0);
    if (element) this.#savedPlace = { fragment, element, top: element.getBoundingClientRect().top };
  }
}
