/**
 * The dialogs, panels and editors of the console, together called "layers". Escape closes the innermost one, and a
 * layer that closes gives the focus back to the control that has opened it.
 */
import type { Attachment } from 'svelte/attachments';

interface Layer {
  element: HTMLElement;
  close: () => void;
}

/** The open layers, the latest one last. */
const layers: Layer[] = [];

/** Makes an element a layer. `close` may ask the user first. This must come before anything that moves the focus. */
export function layer(close: () => void): Attachment<HTMLElement> {
  return (element) => {
    const opener = document.activeElement;
    const opened = { element, close };
    layers.push(opened);

    return () => {
      layers.splice(layers.indexOf(opened), 1);

      const isFocusFree = document.activeElement === document.body || element.contains(document.activeElement);
      if (isFocusFree && opener instanceof HTMLElement) opener.focus({ preventScroll: true });
    };
  };
}

/** Closes the layer that has the focus, or else the latest one in sight. */
export function closeOnEscape(event: KeyboardEvent): void {
  if (event.key !== 'Escape' || event.isComposing || event.defaultPrevented) return;

  // The browser empties a search field first.
  const { target } = event;
  if (target instanceof HTMLInputElement && target.type === 'search' && target.value !== '') return;

  const visible = layers.filter(({ element }) => element.getClientRects().length > 0);
  const innermost = visible.findLast(({ element }) => element.contains(document.activeElement)) ?? visible.at(-1);
  if (!innermost) return;

  // Otherwise, the browser would also close a dialog, even the question that `close` has just opened.
  event.preventDefault();
  if (!event.repeat) innermost.close();
}
