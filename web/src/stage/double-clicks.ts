/**
 * Keeps the second click of a double click from doing what the reader has not asked for.
 *
 * The first click may open a panel under the pointer, move a button away, or turn "Pause" into "Play". So a repeated
 * click counts only on the same control with the same label, such as "+" or "Next". It never counts on a control that
 * would undo the first click. Such a control has the attribute `data-toggles`.
 */

const CONTROLS = 'button, a, summary, [data-toggles]';

/** Guards all controls within an element. Returns the function that stops this. */
export function guardDoubleClicks(area: HTMLElement): () => void {
  let first: { control: Element | null; label: string | null | undefined } | undefined;

  function check(event: MouseEvent) {
    const control = (event.target as Element).closest(CONTROLS);
    const label = control?.textContent;

    // `detail` counts the clicks in a quick series. It is 0 for the keyboard.
    if (event.detail < 2) {
      first = { control, label };
      return;
    }

    const meansTheSame = control === first?.control && label === first.label && !control?.hasAttribute('data-toggles');
    if (meansTheSame) return;

    event.preventDefault();
    event.stopPropagation();
  }

  // In the capture phase, the check comes before the handlers of the controls.
  area.addEventListener('click', check, { capture: true });
  return () => area.removeEventListener('click', check, { capture: true });
}
