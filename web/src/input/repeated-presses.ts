/**
 * Keeps the second click of a double click, or an Enter that is held down, from doing what the user has not asked for.
 *
 * The first press often puts something else under the pointer or the focus: a confirmation, a slider that a panel has
 * covered, or "Play" in place of "Pause". So a repeated click counts only on the same control with the same label.
 */

const CONTROLS = 'button, a, summary, input, select, textarea, label, [data-toggles]';
/** The controls at which a second click would undo the first. */
export const TOGGLES = '[data-toggles], [aria-expanded], summary';

/** `isRepeatable` says whether a control, such as "+" or "Next", may be pressed again at once. */
export function ignoreRepeatedPresses(isRepeatable: (control: Element) => boolean): void {
  /** What the first click of a series has hit. The `detail` of an event counts the clicks of its series. */
  let first: { control: Element | null; label: string | undefined } = { control: null, label: undefined };

  // A slider moves as soon as the button goes down. In a field or a text, a double click must still select a word.
  function onMouseDown(event: MouseEvent) {
    const control = controlAt(event);
    if (event.detail <= 1) first = { control, label: control?.textContent };
    else if (control !== first.control) ignore(event);
  }

  function onClick(event: MouseEvent) {
    const control = controlAt(event);
    if (event.detail <= 1 || control === null) return;

    const meansTheSame = control === first.control && control.textContent === first.label;
    if (!meansTheSame || !isRepeatable(control)) ignore(event);
  }

  function onKeyDown(event: KeyboardEvent) {
    const isTyping = event.target instanceof HTMLTextAreaElement;
    if (event.key === 'Enter' && event.repeat && !isTyping) ignore(event);
  }

  addEventListener('mousedown', onMouseDown, { capture: true });
  addEventListener('click', onClick, { capture: true });
  addEventListener('keydown', onKeyDown, { capture: true });
}

function controlAt({ target }: Event): Element | null {
  return target instanceof Element ? target.closest(CONTROLS) : null;
}

function ignore(event: Event): void {
  event.preventDefault();
  event.stopPropagation();
}
