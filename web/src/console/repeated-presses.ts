/**
 * Makes a double click, or an Enter that is held down, count as one press.
 *
 * The first press often puts something else under the pointer or the focus: a confirmation, the next step of a dialog,
 * or a slider that a panel has covered. The user has not seen that yet, so the second press must not reach it.
 */

/** The controls at which each click counts. */
const COUNTERS = '[aria-label="Add a server"]';

export function ignoreRepeatedPresses(): void {
  /** What the first click of a series has hit. The `detail` of an event counts the clicks of its series. */
  let firstTarget: EventTarget | null = null;

  // A slider moves as soon as the button goes down. On the same target, a double click must still select a word.
  function onMouseDown(event: MouseEvent) {
    if (event.detail <= 1) firstTarget = event.target;
    else if (event.target !== firstTarget) ignore(event);
  }

  function onClick(event: MouseEvent) {
    const { target, detail } = event;
    const isCounted = target === firstTarget && target instanceof Element && target.matches(COUNTERS);
    if (detail > 1 && !isCounted) ignore(event);
  }

  function onKeyDown(event: KeyboardEvent) {
    const isTyping = event.target instanceof HTMLTextAreaElement;
    if (event.key === 'Enter' && event.repeat && !isTyping) ignore(event);
  }

  addEventListener('mousedown', onMouseDown, { capture: true });
  addEventListener('click', onClick, { capture: true });
  addEventListener('keydown', onKeyDown, { capture: true });
}

function ignore(event: Event): void {
  event.preventDefault();
  event.stopPropagation();
}
