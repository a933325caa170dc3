<script lang="ts">
  // The router of the site. The book's text is static HTML, and this component covers it with whatever the fragment of
  // the address names: a figure (a simulated cluster) on the full screen, or a teacher's tool. It also says what
  // the keys do there, and takes the messages with which slides step on.
  //
  // Each entry of the browser's history has `isPushed` if it was opened from this page, `isDemo` if it shows a recorded
  // run, and in `work` the id of what the visitor has made of it.
  import { tick } from 'svelte';
  import type { InlineFigures } from './book/live-figures.svelte';
  import { ReadingPlace } from './book/reading-place';
  import Grader, { type GradingList } from './challenges/Grader.svelte';
  import FigureView from './figure/Figure.svelte';
  import type { Figure } from './figure/state.svelte';
  import { open } from './figure/open';
  import { saveAllFigures } from './figure/saver';
  import { walk } from './figure/walk';
  import { routeKey } from './input/keys';
  import Editor from './lessons/Editor.svelte';
  import { OpenTabs } from './playground/open-tabs';
  import { SavedForm } from './saved/form.svelte';
  import { Keeper } from './saved/keeper.svelte';
  import SaveProblem from './saved/SaveProblem.svelte';
  import { savedWork } from './saved/store.svelte';
  import { currentFragment, hasBook, parseAddress, parseMode, root, type Address } from './state/address';
  import { entryNamed, redirectFor, sectionOf, textOf } from './state/course';
  import { messageOf } from './state/format';
  import { unpack } from './state/link-encoding';

  /** The figures within the text. */
  const { inlineFigures }: { inlineFigures: InlineFigures } = $props();

  /** The editor or the grading page. */
  interface TeacherTool {
    keeper: Keeper;
    /** The fields of the one that it is. */
    opening: Promise<{ draft: SavedForm<{ source: string }> } | { list: SavedForm<GradingList> }>;
  }

  /** `page` for the ordinary site. With `?embed`, the page shows one figure within another page, such as slides. */
  const mode = parseMode(location.search);
  /** Whether a figure covers the book. Otherwise, it is all that the page has. */
  const isInDialog = mode !== 'embed' && hasBook();
  const pageTitle = document.title;

  let figure = $state.raw<Figure | null>(null);
  let teacherTool = $state.raw<TeacherTool | null>(null);
  /** Whether a presenter has blacked out the screen. */
  let isBlack = $state(false);
  const tabs = new OpenTabs();
  const readingPlace = new ReadingPlace();
  const keeper = $derived(teacherTool?.keeper ?? figure?.saver.keeper);
  let shownFragment = '';

  // With the storage open, the first change is safe from a reload at once.
  void savedWork.load();

  /** Whether the figure is a slide or a demo, and not something to work in. */
  const isPresented = $derived.by(() => {
    if (figure === null || figure.game) return false;
    return mode === 'embed' || !figure.isInPlayground || figure.captions.length > 0;
  });

  /** Shows what the current address names. `isPushed` is whether Back stays on this page. */
  function showCurrentAddress({ isPushed }: { isPushed: boolean }) {
    const defaultFragment = mode === 'page' ? '' : '#figure';
    const address = parseAddress(currentFragment() || defaultFragment);

    // An old address, or an anchor of another chapter, leads to another page of the book.
    if (mode === 'page' && hasBook()) {
      const moved = redirectFor(currentFragment());
      if (moved) return location.replace(root() + moved);
    }
    if (history.state === null) history.replaceState({ isPushed }, '');

    const previous = figure;
    previous?.saver.saveWithPicture();
    shownFragment = location.hash;
    isBlack = false;
    openScreenFor(address, currentFragment() || defaultFragment);

    // Workers that nobody can return to are stopped.
    if (previous && !isInUse(previous)) void previous.close();
    if (address.kind !== 'play') tabs.close();

    const showsText = address.kind === 'text';
    inlineFigures.setCovered(!showsText);

    // The reading place is measured while the text is laid out: before it is covered, and after it is back.
    if (!showsText) readingPlace.save();
    document.documentElement.dataset['screen'] = screenName();

    const isPlaceKnown = showsText ? readingPlace.restore() : false;
    if (previous && !figure) void returnFocus(previous, isPlaceKnown);
  }
  showCurrentAddress({ isPushed: false });

  /** Two pieces of work may have the same address, and a step between them sends no `hashchange`. */
  function onpopstate() {
    const savedId = history.state?.work;
    const isOtherWork = savedId ? !keeper?.keeps(savedId) : history.state !== null && Boolean(keeper?.id);
    if (location.hash === shownFragment && isOtherWork) showCurrentAddress({ isPushed: true });
  }

  /** Sets `figure` or `teacherTool` to what an address names. For the text, neither is set. */
  function openScreenFor(address: Address, fragment: string) {
    const savedId: string | null = history.state?.work ?? null;
    teacherTool = null;
    figure = null;

    switch (address.kind) {
      case 'text':
        break;
      case 'write':
      case 'grade':
        teacherTool = openTool(address, new Keeper(fragment, savedId));
        break;
      case 'figure':
        figure = inlineFigures.enlarge(address, fragment, savedId) ?? open(address, new Keeper(fragment, savedId));
        break;
      case 'play':
        figure = tabs.turnTo(address, fragment, savedId);
        break;
      default:
        figure = open(address, new Keeper(fragment, savedId));
    }
  }

  /** Without a script in the address, the editor opens an example, and the grading page is empty. */
  function openTool({ kind, packed }: Address & { kind: 'write' | 'grade' }, keeper: Keeper): TeacherTool {
    async function openDraft() {
      const source = await (packed ? unpack(packed) : textOf(entryNamed('timeout')));
      return { draft: await SavedForm.open(keeper, { source }) };
    }
    async function openList() {
      const ownChallenges = packed ? await unpack(packed) : '';
      return { list: await SavedForm.open<GradingList>(keeper, { links: '', ownChallenges, needsVariants: true }) };
    }
    return { keeper, opening: kind === 'write' ? openDraft() : openList() };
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
    // A recorded run and the visitor's work stay in the history, so that Back returns to them.
    if (figure?.isRecorded || keeper?.id) location.assign(section);
    else location.replace(section);
  }

  // A reload or Back then continues this work, and no other with the same address.
  $effect(() => {
    if (keeper?.id) history.replaceState({ ...history.state, work: keeper.id }, '');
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
    // Any key brings a black screen back, and does nothing else.
    if (isBlack) {
      isBlack = false;
      return event.preventDefault();
    }

    const shown = figure;
    if (shown === null) return routeKey(event);

    const blackOut = isInDialog ? () => (isBlack = true) : undefined;
    const presenter = { walk: (direction: 1 | -1) => walk(shown, direction), blackOut };
    const isEnlargedFigure = isInDialog && !shown.isInPlayground && !shown.game;
    routeKey(event, { presenter: isPresented ? presenter : undefined, leave: isEnlargedFigure ? close : undefined });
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

  function showModal(dialog: HTMLDialogElement) {
    dialog.showModal();
    dialog.focus();
  }
</script>

<!-- On a reload, WebKit drops what is stored as late as `pagehide`. Phones may send no `beforeunload`. -->
<svelte:window
  onhashchange={() => showCurrentAddress({ isPushed: true })}
  {onpopstate}
  {onkeydown}
  {onmessage}
  onbeforeunload={saveAllFigures}
  onpagehide={saveAllFigures} />
<svelte:document onvisibilitychange={saveAllFigures} />

{#if teacherTool}
  {#key teacherTool}
    <div class="desk">
      {#await teacherTool.opening then tool}
        {#if 'draft' in tool}<Editor draft={tool.draft} />{:else}<Grader list={tool.list} />{/if}
      {:catch error}<p role="alert">{messageOf(error)}</p>{/await}
    </div>
  {/key}
{:else if figure && !isInDialog}
  {#key figure}<FigureView {figure} size={mode === 'embed' ? mode : 'full'} />{/key}
{:else if figure}
  <dialog
    class:black={isBlack}
    aria-label={figure.isInPlayground ? 'Playground' : 'Figure'}
    tabindex="-1"
    onclose={close}
    onpointerup={() => (isBlack = false)}
    {@attach showModal}>
    {#each [figure] as shown (shown)}<FigureView figure={shown} size="full" {close} />{/each}
    <SaveProblem />
  </dialog>
{/if}
<!-- Whatever is outside an open dialog is covered by it. -->
{#if !(figure && isInDialog)}<SaveProblem />{/if}

<style>
  dialog {
    width: 100%;
    max-width: none;
    height: 100%;
    max-height: none;
    /* WebKit would move the sticky header down by the default padding, over the toolbar. */
    padding: 0;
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
