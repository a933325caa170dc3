/**
 * Keeps the keyboard focus near a control that is removed, hidden or disabled. A browser would drop it to the body.
 *
 * The focus goes to a *stand-in*, the nearest element around that control which is still shown. It never goes to another
 * button, because the user's next Enter would press that.
 */

export function catchLostFocus(): void {
  /** The control that has had the focus last, and the elements around it from the inside out. */
  let control: HTMLElement | SVGElement | undefined;
  let surroundings: HTMLElement[] = [];
  let standIn: HTMLElement | undefined;

  function check() {
    if (!control) return;

    // A button may be disabled while its request is under way, and gets the focus back afterwards.
    const focused = document.activeElement;
    if (isUsable(control) && focused === standIn) return control.focus({ preventScroll: true });

    // Outside a dialog, a click on plain text drops the focus, and that is no loss.
    const isDropped = focused === document.body;
    const isLost = isUsable(control) ? isDropped && control.closest('dialog[open]') : isDropped || focused === control;
    if (!isLost) return;

    standIn = surroundings.find((element) => element !== document.body && isUsable(element));
    if (standIn) focusContainer(standIn);
  }

  // Browsers have no event for any of this. Observing the whole document would cost time in every frame.
  const visibility = new IntersectionObserver(check);
  const disabling = new MutationObserver(check);

  addEventListener('focusin', (event) => {
    const { target } = event;
    if (!(target instanceof HTMLElement || target instanceof SVGElement)) return;
    if (target === standIn) return visibility.observe(target);

    standIn = undefined;
    control = target;
    const around = event.composedPath().slice(1);
    surroundings = around.filter((element) => element instanceof HTMLElement).slice(0, -1);

    visibility.disconnect();
    visibility.observe(target);
    disabling.disconnect();
    disabling.observe(target, { attributeFilter: ['disabled'] });
  });
  addEventListener('focusout', () => setTimeout(check));
}

function isUsable(element: Element): boolean {
  return element.getClientRects().length > 0 && !element.matches(':disabled');
}

/** Focuses an element that may not be able to have the focus at other times. */
function focusContainer(container: HTMLElement): void {
  if (!container.hasAttribute('tabindex')) {
    container.tabIndex = -1;
    container.addEventListener('blur', () => container.removeAttribute('tabindex'), { once: true });
  }
  container.focus({ preventScroll: true });
}
