/**
 * The dialogs, panels and editors that are open, together called *layers*. Escape closes the innermost one, and a layer
 * that closes gives the focus back to the control that has opened it.
 */
import type { Attachment } from 'svelte/attachments';

interface Layer {
  element: HTMLElement;
  close: () => void;
}

/** The open layers, the latest one last. */
const layers: Layer[] = [];

/** Makes an element a layer. `close` may ask the user first. This must come before anything that moves the focus. */
export function layer(close: () => void, { takesFocus = false, returnsFocus = true } = {}): Attachment<HTMLElement> {
  return (element) => {
    const opener = document.activeElement;
    const opened = { element, close };
    layers.push(opened);
    if (takesFocus) element.focus({ preventScroll: true });

    return () => {
      layers.splice(layers.indexOf(opened), 1);

      const isFocusFree = document.activeElement === document.body || element.contains(document.activeElement);
      if (returnsFocus && isFocusFree && opener instanceof HTMLElement) opener.focus({ preventScroll: true });
    };
  };
}

/** The layer that has the focus, or else the latest one in sight. */
export function innermostLayer(): Layer | undefined {
  const visible = layers.filter(({ element }) => element.getClientRects().length > 0);
  return visible.findLast(({ element }) => element.contains(document.activeElement)) ?? visible.at(-1);
}
