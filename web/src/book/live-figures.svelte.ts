/**
 * Brings the figures of a static page to life while they are in view.
 *
 * A figure is a simulated cluster in the text. The HTML has a still version of each (`Still.svelte`), in a `Slot`. When
 * that scrolls into view, the slot wakes: it starts a worker, and mounts a live figure. Slots that have left the view
 * go back to sleep, which frees their memory.
 *
 * The reader may press a button of the still version before the live one is ready. Such uses are repeated afterwards.
 */
import { flushSync, mount, unmount } from 'svelte';
import FigureView from '../figure/Figure.svelte';
import type { Figure } from '../figure/state.svelte';
import { open, openWithFirstScene } from '../figure/open';
import { Keeper } from '../saved/keeper.svelte';
import { figureAddress, parseAddress, type RunAddress } from '../state/address';

/** How many figures that are out of view keep their workers. */
const AWAKE_OUT_OF_VIEW_MAX = 1;
/** For how long a figure must be in view before it loads, so that scrolling past it costs nothing. */
const DWELL_MS = 120;
/** The selector of the controls that both the still and the live version of a figure have, in the same order. */
const CONTROLS = 'button:not(.message), input, .grip';

/** The controls that the reader has used in still figures. The inline script in `index.html` collects them. */
declare const usedEarly: Element[];

/** The place of a figure in the text. */
class Slot {
  figure = $state.raw<Figure | null>(null);
  /** Whether another screen, such as an enlarged figure, covers the text. */
  isCovered = $state(false);
  /** The address fragment of the figure. */
  private readonly fragment: string;
  /** The id of the reader's saved work in the figure. */
  private savedId: string | null;

  constructor(readonly container: HTMLElement) {
    this.fragment = container.dataset['figure']!;
    this.savedId = history.state?.figures?.[this.fragment] ?? null;

    // The live figure is mounted once it has something to show, and is removed while the text is covered.
    const isReady = $derived(!this.isCovered && Boolean(this.figure?.run.scene ?? this.figure?.run.failure));
    // A slot is not a component, so its effect needs a root of its own.
    $effect.root(() => {
      $effect(() => {
        if (!isReady) return;

        const focused = document.activeElement;
        const view = mount(FigureView, { target: container, props: { figure: this.figure!, size: 'inline' } });
        queueMicrotask(() => this.adoptEarlyInput(focused));
        return () => void unmount(view);
      });

      $effect(() => this.noteWorkInHistory());
    });
  }

  /** Writes the id of the reader's work into the current entry of the browser's history, where a reload finds it. */
  noteWorkInHistory(): void {
    this.savedId = this.figure?.saver.keeper.id ?? this.savedId;
    if (this.savedId === null) return;

    const figures = { ...history.state?.figures, [this.fragment]: this.savedId };
    history.replaceState({ ...history.state, figures }, '');
  }

  /** Opens the live figure, unless it is open already. */
  wake(): Figure {
    if (this.figure) return this.figure;

    const address = parseAddress(this.fragment) as RunAddress & { kind: 'figure' };
    // The first figure of a page has its first scene embedded as JSON, so it can be drawn before the core has loaded.
    // That scene is used only once, and not if the reader has changed the run.
    const opening = this.container.querySelector(':scope > script');
    opening?.remove();
    const canDrawAtOnce = opening && this.savedId === null;

    const keeper = new Keeper(this.fragment, this.savedId);
    const figure = canDrawAtOnce
      ? openWithFirstScene(address, JSON.parse(opening.textContent), keeper)
      : open(address, keeper);
    this.figure = figure;
    return figure;
  }

  /** Closes the live figure. What the reader has changed in it is saved. */
  async sleep(): Promise<void> {
    const { figure } = this;
    this.figure = null;
    await figure?.close();
    this.savedId = figure?.saver.keeper.id ?? this.savedId;
  }

  /** Gives the live figure the focus, clicks and inputs that the reader has given to the still one. */
  private adoptEarlyInput(focused: Element | null): void {
    // The live controls must be in the document first.
    flushSync();
    const still = this.controlsIn('.still');
    const live = this.controlsIn('.run');
    // Both versions have their controls in the same order, so the same index finds the live one.
    const counterpartOf = (element: Element | null) => live[still.findIndex((control) => control.contains(element))];

    counterpartOf(focused)?.focus({ preventScroll: true });
    if (matchMedia('(prefers-reduced-motion: reduce)').matches) this.figure?.run.pause('waiting');

    const usedHere = usedEarly.filter((control) => this.container.contains(control));
    for (const used of usedHere) {
      const counterpart = counterpartOf(used);
      usedEarly.splice(usedEarly.indexOf(used), 1);
      if (counterpart) repeatUse(used, counterpart);
    }
  }

  /** The controls of the still or the live version of the figure, other than those in its diagram. */
  private controlsIn(version: '.still' | '.run'): HTMLElement[] {
    const controls = this.container.querySelectorAll<HTMLElement>(`:scope > ${version} :is(${CONTROLS})`);
    return [...controls].filter((control) => !control.closest('.diagram'));
  }
}

/** Gives a live control the input or the click that the reader has given to a still one. */
function repeatUse(still: Element, live: HTMLElement): void {
  const dispatch = (type: string) => live.dispatchEvent(new Event(type, { bubbles: true }));

  if (still instanceof HTMLInputElement) {
    Object.assign(live, { value: still.value, checked: still.checked });
    dispatch('input');
    dispatch('change');
  } else {
    live.dispatchEvent(new MouseEvent('click', { bubbles: true }));
  }
}

/** All figures in the text of a page. */
export class InlineFigures {
  private readonly slots = [...document.querySelectorAll<HTMLElement>('[data-figure]')].map(
    (container) => new Slot(container),
  );
  /** The slots that have a live figure, the most recently seen last. */
  private readonly awake = new Set<Slot>();
  private readonly inView = new Set<Element>();

  constructor() {
    let timer: number | undefined;
    const observer = new IntersectionObserver((entries) => {
      for (const { target, isIntersecting } of entries) {
        if (isIntersecting) this.inView.add(target);
        else this.inView.delete(target);
      }

      clearTimeout(timer);
      const isFirstToWake = this.awake.size === 0;
      timer = window.setTimeout(() => this.wakeVisible(), isFirstToWake ? 0 : DWELL_MS);
    });
    for (const { container } of this.slots) observer.observe(container);

    // Most readers begin at the top, and the first figure can load while the page is laid out.
    const startsAtTop = !location.hash && !location.search;
    if (startsAtTop && this.slots[0]) this.wake(this.slots[0]);
  }

  /**
   * Wakes and returns the figure that an address names, if this page has it. The saved work with the id `savedId`
   * replaces the figure's run. A shared run never does, and opens apart from the text.
   */
  enlarge(address: RunAddress & { kind: 'figure' }, fragment: string, savedId: string | null): Figure | undefined {
    const slot = this.slots.find(
      ({ container }) => container.dataset['figure'] === figureAddress(address.name, address.step),
    );
    if (!slot || address.build || address.packed) return undefined;

    if (savedId && !slot.figure?.saver.keeper.keeps(savedId)) {
      void slot.figure?.close();
      slot.figure = open(address, new Keeper(fragment, savedId));
    }
    return this.wake(slot);
  }

  has(figure: Figure): boolean {
    return this.slots.some((slot) => slot.figure === figure);
  }

  /** Notes whether another screen covers the text. Must be called for each new address. */
  setCovered(isCovered: boolean): void {
    for (const slot of this.slots) {
      slot.isCovered = isCovered;
      slot.noteWorkInHistory();
    }
    this.wakeVisible();
  }

  /** Gives the keyboard focus back to the button that has enlarged a figure. */
  focus(figure: Figure, { scrollsIntoView }: { scrollsIntoView: boolean }): void {
    const container = this.slots.find((slot) => slot.figure === figure)?.container;
    if (scrollsIntoView) container?.scrollIntoView({ block: 'center' });
    container?.querySelector<HTMLElement>(':scope > .run .enlarge')?.focus({ preventScroll: true });
  }

  private wakeVisible(): void {
    for (const slot of this.slots) {
      if (this.inView.has(slot.container) && !slot.isCovered) this.wake(slot);
    }
  }

  /** Wakes a slot, and puts those to sleep that have been out of view for the longest time. */
  private wake(slot: Slot): Figure {
    // Adding the slot anew moves it to the end of the set.
    this.awake.delete(slot);
    this.awake.add(slot);

    // The end of the list was seen most recently, and stays awake.
    const outOfView = [...this.awake].filter(({ container }) => !this.inView.has(container));
    for (const old of outOfView.slice(0, -AWAKE_OUT_OF_VIEW_MAX)) {
      this.awake.delete(old);
      void old.sleep();
    }
    return slot.wake();
  }
}
