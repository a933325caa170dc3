<script lang="ts">
  // The router of the site. The book's text is static HTML, and this component covers it with whatever the fragment of
  // the address names: a figure (a simulated cluster) on the full screen, or a teacher's tool. It also saves the
  // reader's changes in the address, and handles the keys and messages with which a presenter steps on.
  //
  // Each entry of the browser's history has three flags: `isPushed` if it was opened from this page, `isOwn` if this
  // page has written its run into the address, and `isDemo` if it shows a recorded run.
  import { tick } from 'svelte';
  import type { InlineFigures } from './book/live-figures.svelte';
  import { ReadingPlace } from './book/reading-place';
  import Grader from './challenges/Grader.svelte';
  import FigureView from './figure/Figure.svelte';
  import type { Figure } from './figure/state.svelte';
  import { open } from './figure/open';
  import { walk } from './figure/walk';
  import Editor from './lessons/Editor.svelte';
  import { OpenTabs } from './playground/open-tabs';
  import { currentFragment, hasBook, parseAddress, parseMode, root, type Address } from './state/address';
  import { entryNamed, redirectFor, sectionOf, textOf } from './state/course';
  import { messageOf } from './state/format';
  import { unpack } from './state/link-encoding';

  /** The figures within the text. */
  const { inlineFigures }: { inlineFigures: InlineFigures } = $props();

  /** The editor or the grading page, with the script that it opens. */
  interface TeacherTool {
    kind: 'write' | 'grade';
    text: Promise<string>;
  }

  /** How long after a change the run is saved in the address. Browsers limit how often an address may change. */
  const SAVE_DELAY_MS = 400;
  /** `page` for the ordinary site. With `?embed`, the page shows one figure within another page, such as slides. */
  const mode = parseMode(location.search);
  const pageTitle = document.title;

  let figure = $state.raw<Figure | null>(null);
  let teacherTool = $state.raw<TeacherTool | null>(null);
  /** Whether a presenter has blacked out the screen. */
  let isBlack = $state(false);
  const tabs = new OpenTabs();
  const readingPlace = new ReadingPlace();

  /** Shows what the current address names. `isPushed` is whether Back stays on this page. */
  function showCurrentAddress({ isPushed }: { isPushed: boolean }) {
    const defaultFragment = mode === 'page' ? '' : '#learn';
    const address = parseAddress(currentFragment() || defaultFragment);

    // An old address, or an anchor of another chapter, leads to another page of the book.
    if (mode === 'page' && hasBook()) {
      const moved = redirectFor(currentFragment());
      if (moved) return location.replace(root() + moved);
    }
    if (history.state === null) history.replaceState({ isPushed }, '');

    const previous = figure;
    openScreenFor(address, previous);

    // Workers that nobody can return to are stopped.
    if (address.kind !== 'play') tabs.close();
    if (previous && !isInUse(previous)) previous.run.close();

    const showsText = address.kind === 'text';
    inlineFigures.setCovered(!showsText);

    // The reading place is measured while the text is laid out: before it is covered, and after it is back.
    if (!showsText) readingPlace.save();
    document.documentElement.dataset['screen'] = screenName();

    const isPlaceKnown = showsText ? readingPlace.restore() : false;
    if (previous && !figure) void returnFocus(previous, isPlaceKnown);
  }
  showCurrentAddress({ isPushed: false });

  /** Sets `figure` or `teacherTool` to what an address names. For the text, neither is set. */
  function openScreenFor(address: Address, previous: Figure | null) {
    teacherTool = null;
    figure = null;

    switch (address.kind) {
      case 'text':
        break;
      case 'write':
      case 'grade':
        teacherTool = { kind: address.kind, text: scriptForTool(address.kind, address.packed) };
        break;
      case 'figure':
        figure = inlineFigures.enlarge(address) ?? open(address);
        break;
      case 'play':
        figure = tabs.turnTo(address, previous);
        break;
      default:
        figure = open(address);
    }
  }

  /** The script in the address. Without one, the editor opens an example, and the grading page is empty. */
  function scriptForTool(kind: TeacherTool['kind'], packed: string): Promise<string> {
    if (packed) return unpack(packed);
    return kind === 'write' ? textOf(entryNamed('timeout')) : Promise.resolve('');
  }

  function isInUse(candidate: Figure): boolean {
    return candidate === figure || inlineFigures.has(candidate) || tabs.has(candidate);
  }

  /** The name by which the styles tell the kinds of screen apart. */
  function screenName(): string {
    if (teacherTool) return 'desk';
    if (!figure) return 'text';
    return mode === 'embed' ? 'embed' : 'full';
  }

  /**
   * Once the text is back, moves the keyboard focus to the figure that was closed. Unless the reader's place in the
   * text is known, also scrolls to that figure.
   */
  async function returnFocus(closed: Figure, isPlaceKnown: boolean) {
    await tick();
    inlineFigures.focus(closed, { scrollsIntoView: !isPlaceKnown });
  }

  /** Leaves the figure: by Back if the reader opened it on this page, and otherwise for its section of the book. */
  function close() {
    if (history.state?.isPushed) return history.back();

    const section = root() + (sectionOf(figure?.entry) ?? '#');
    // A recorded run stays in the history, so that Back returns to it.
    if (figure?.isRecorded) location.assign(section);
    else location.replace(section);
  }

  // The address keeps the run, so that neither a reload nor Back loses it.
  $effect(() => {
    const shown = figure;
    if (!shown?.changes || mode === 'embed') return;
    if (shown.run.isWorking || shown.run.failure) return;

    const addressAtChange = location.href;
    const timer = setTimeout(async () => {
      const fragment = await shown.fragment().catch(() => null);
      if (fragment && location.href === addressAtChange) {
        history.replaceState({ ...history.state, isOwn: true }, '', fragment);
      }
    }, SAVE_DELAY_MS);
    return () => clearTimeout(timer);
  });

  // `turnTo` in `address.ts` reads this flag, and then opens other addresses after the recorded run, not in its place.
  $effect(() => {
    if (figure?.isRecorded) history.replaceState({ ...history.state, isDemo: true }, '');
  });

  $effect(() => {
    if (teacherTool) document.title = 'For teachers · kv';
    else if (figure?.heading) document.title = `${figure.heading} · kv`;
    else document.title = pageTitle;
  });

  function onkeydown(event: KeyboardEvent) {
    const { key, altKey, ctrlKey, metaKey } = event;
    const isInField = (event.target as Element).matches('input:not([role=switch]), select');
    // A presenter's remote sends PageUp and PageDown, which must work wherever the focus is.
    const isTyping = isInField && !key.startsWith('Page');
    if (!figure || altKey || ctrlKey || metaKey || isTyping) return;

    if (key === 'ArrowRight' || key === 'PageDown') walk(figure, 1);
    else if (key === 'ArrowLeft' || key === 'PageUp') walk(figure, -1);
    else if (key === 'b' || key === '.') isBlack = !isBlack;
    else return;
    event.preventDefault();
  }

  /** The slides around an embedded figure can drive it. */
  function onmessage({ source, data }: MessageEvent) {
    if (!figure || mode === 'page' || source !== window.parent) return;

    if (data?.kv === 'next') {
      walk(figure, 1);
    } else if (data?.kv === 'back') {
      walk(figure, -1);
    } else if (data?.kv === 'goto' && Number.isInteger(data.step)) {
      // The slides count their steps from 1.
      if (figure.captions.length > 0) figure.goToCaption(data.step - 1);
      else figure.startOver(data.step - 1);
    }
  }

  /** Escape would close the dialog. That is prevented for a whole cluster, as in the tabs of the playground. */
  function ignoreEscape(event: KeyboardEvent) {
    if (event.key === 'Escape' && figure?.isWholeCluster) event.preventDefault();
  }

  function showModal(dialog: HTMLDialogElement) {
    dialog.showModal();
    dialog.focus();
  }
</script>

<svelte:window onhashchange={() => showCurrentAddress({ isPushed: true })} {onkeydown} {onmessage} />

{#if teacherTool}
  {#key teacherTool}
    <div class="desk">
      {#await teacherTool.text then script}
        {#if teacherTool.kind === 'write'}<Editor {script} />{:else}<Grader {script} />{/if}
      {:catch error}<p role="alert">{messageOf(error)}</p>{/await}
    </div>
  {/key}
{:else if figure && (mode === 'embed' || !hasBook())}
  {#key figure}<FigureView {figure} size={mode === 'embed' ? mode : 'full'} />{/key}
{:else if figure}
  <dialog
    class:black={isBlack}
    aria-label={figure.isInPlayground ? 'Playground' : 'Figure'}
    tabindex="-1"
    onclose={close}
    onkeydown={ignoreEscape}
    {@attach showModal}>
    {#each [figure] as shown (shown)}<FigureView figure={shown} size="full" {close} />{/each}
  </dialog>
{/if}

<style>
  dialog {
    width: 100%;
    max-width: none;
    height: 100%;
    max-height: none;
    border: 0;
    outline: none;
    background: #000;
    color: inherit;
  }
  .black > :global(*) {
    display: none;
  }
  .desk {
    display: flex;
    font-size: 16px;
    line-height: 1.5;
  }
  p {
    margin: 3em auto;
  }
</style>
