/**
 * Keeps the keyboard focus near a control that is removed, hidden or disabled. A browser would drop it to the body.
 *
 * The focus goes to a "stand-in", the nearest element around that control which is still shown. It never goes to
 * another button, because the user's next Enter would press that.
 */

export function catchLostFocus(): void {
  /** The control that has had the focus last, and the elements around it from the inside out. */
  let control: HTMLElement | undefined;
  let surroundings: HTMLElement[] = [];
  let standIn: HTMLElement | undefined;

  document.addEventListener('focusin', (event) => {
    if (event.target === standIn) return;

    standIn = undefined;
    [control, ...surroundings] = event.composedPath().filter((target) => target instanceof HTMLElement);
  });

  function check() {
    if (!control) return;

    // A button is disabled while its request is under way, and gets the focus back afterwards.
    if (isUsable(control)) {
      if (document.activeElement === standIn) control.focus({ preventScroll: true });
      return;
    }

    const isLost = document.activeElement === document.body || document.activeElement === control;
    if (!isLost) return;

    standIn = surroundings.find(isUsable);
    if (standIn) focusContainer(standIn);
  }

  new MutationObserver(check).observe(document.body, {
    subtree: true,
    childList: true,
    attributeFilter: ['disabled', 'hidden'],
  });
}

function isUsable(element: HTMLElement): boolean {
  return element.getClientRects().length > 0 && !element.matches(':disabled');
}

/** Focuses an element that cannot have the focus at other times. */
function focusContainer(container: HTMLElement): void {
  if (!container.hasAttribute('tabindex')) {
    container.tabIndex = -1;
    container.addEventListener('blur', () => container.removeAttribute('tabindex'), { once: true });
  }
  container.focus({ preventScroll: true });
}
