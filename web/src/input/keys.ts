/**
 * The one place that decides who gets a key. The first of these that wants it has it:
 * 1. The control with the focus. It calls `preventDefault`, or is a field that takes text or arrows.
 * 2. For Escape, the innermost layer.
 * 3. The presenter, while there is one.
 * 4. The command line, which gets whatever is typed elsewhere.
 */
import { innermostLayer } from './layers';

/** What the screen can do with the keys that no control wants. */
export interface KeyUses {
  /** Leaves the screen, if Escape should do that once nothing else is open. */
  leave?: (() => void) | undefined;
  presenter?: Presenter | undefined;
}

export interface Presenter {
  walk(direction: 1 | -1): void;
  blackOut: (() => void) | undefined;
}

const FIELDS = 'textarea, select, input';
/** The fields that have no use for letters. */
const FIELDS_WITHOUT_TEXT = '[type=range], [type=checkbox]';
/** The parts in which the visitor works, and does not present. */
const WORKPLACES = '[aria-label="Command line"], .panel, .modal, [role=search]';

const REMOTE_KEYS: Record<string, 1 | -1> = { PageDown: 1, PageUp: -1 };
const ARROW_KEYS: Record<string, 1 | -1> = { ArrowRight: 1, ArrowLeft: -1 };
/** What remotes send for their button that blacks out the screen. */
const BLACK_KEYS = ['b', '.'];

/** Must be the window's only listener for `keydown`. */
export function routeKey(event: KeyboardEvent, { leave, presenter }: KeyUses = {}): void {
  const { key, target, altKey, ctrlKey, metaKey } = event;
  const isTaken = event.defaultPrevented || event.isComposing || altKey || ctrlKey || metaKey;
  if (isTaken || !(target instanceof Element)) return;

  if (key === 'Escape') {
    escape(event, target, leave);
  } else if (presenter && present(presenter, key, target)) {
    event.preventDefault();
  } else if (!takesText(target)) {
    typeAtPrompt(event);
  }
}

/** Moves the focus to the command line. Returns false if the screen shows none. */
export function focusPrompt(): boolean {
  const prompt = document.querySelector<HTMLElement>('input[aria-label="Command"]');
  prompt?.focus();
  return prompt !== null && document.activeElement === prompt;
}

function takesText(target: Element): boolean {
  return target.matches(FIELDS) && !target.matches(FIELDS_WITHOUT_TEXT);
}

function escape(event: KeyboardEvent, target: Element, leave: KeyUses['leave']): void {
  // The browser empties a search field first.
  if (target instanceof HTMLInputElement && target.type === 'search' && target.value !== '') return;

  // Otherwise, the browser would close a dialog, also the one that holds the whole screen.
  event.preventDefault();
  if (event.repeat) return;

  const innermost = innermostLayer();
  if (innermost) innermost.close();
  else if (!takesText(target)) leave?.();
}

/** Returns whether the key was one of the presenter's. */
function present(presenter: Presenter, key: string, target: Element): boolean {
  const isAtWork = target.closest(WORKPLACES) !== null;
  const wantsArrows = isAtWork || target.matches(`:is(${FIELDS}):not([role=switch])`);

  // A remote must work wherever the focus is.
  const direction = REMOTE_KEYS[key] ?? (wantsArrows ? undefined : ARROW_KEYS[key]);
  if (direction) {
    presenter.walk(direction);
    return true;
  }

  const blacksOut = BLACK_KEYS.includes(key) && !isAtWork && !takesText(target);
  if (!blacksOut || !presenter.blackOut) return false;

  presenter.blackOut();
  return true;
}

/** The browser types a character wherever the focus is once the key has been handled. A slash only moves the focus. */
function typeAtPrompt(event: KeyboardEvent): void {
  // The space bar presses buttons.
  const isCharacter = /^\S$/u.test(event.key);
  if (isCharacter && focusPrompt() && event.key === '/') event.preventDefault();
}
