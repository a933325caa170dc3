<script lang="ts">
  // The lessons as a page, in another page, or on a projector: the layout, the keys and the clock.
  import { onMount } from 'svelte';
  import { pack, urlOf } from './address';
  import Editor from './Editor.svelte';
  import Header from './Header.svelte';
  import './lessons.css';
  import MainButton from './MainButton.svelte';
  import Question from './Question.svelte';
  import { Runner } from './runner.svelte';
  import Sentence from './Sentence.svelte';
  import Sliders from './Sliders.svelte';
  import Stage from './Stage.svelte';
  import Tape from './Tape.svelte';

  /** The heights in pixels that an embedded lesson asks for: at least for its stage, and for what is below. */
  const [STAGE_HEIGHT, FOOTER_HEIGHT] = [380, 64];

  const runner = new Runner();
  const { mode } = runner;
  void runner.enter();

  let root: HTMLElement;
  let width = $state(0);
  let height = $state(0);
  let isBlack = $state(false);
  /** The step whose choices the presenter has revealed. */
  let revealed = $state('');
  const scene = $derived(runner.scene);
  const title = $derived(scene?.text.title ?? 'Lessons');
  /** Changes whenever the text may need another height. */
  const textShape = $derived(
    scene && [title, scene.text.step, scene.text.phase, scene.text.changed, width, height].join(),
  );

  $effect(() => {
    if (mode === 'embed' && textShape) void document.fonts.ready.then(reportHeight);
  });

  onMount(() => {
    let isVisible = false;
    const observer = new IntersectionObserver((entries) => (isVisible = entries.at(-1)?.isIntersecting ?? false));
    observer.observe(root);
    let request = requestAnimationFrame(function draw(nowMs) {
      if (isVisible && !isBlack) runner.pump(nowMs);
      request = requestAnimationFrame(draw);
    });
    return () => {
      observer.disconnect();
      cancelAnimationFrame(request);
    };
  });

  function onkeydown(event: KeyboardEvent) {
    const { key, altKey, ctrlKey, metaKey } = event;
    const target = event.target as Element;
    if (altKey || ctrlKey || metaKey || !runner.isLive || target.closest('[popover]')) return;
    if (target.matches('input') && key.startsWith('Arrow')) return;
    const presents = mode === 'present';
    if (key === 'ArrowRight' || (presents && key === 'PageDown')) runner.proceed();
    else if (key === 'ArrowLeft' || (presents && key === 'PageUp')) runner.retreat();
    else if (key === 'Escape' && runner.reason) runner.reason = null;
    else if (presents && (key === 'b' || key === '.')) isBlack = !isBlack;
    else if (presents && key === 'Enter' && target === document.body) revealed = runner.fragment;
    else return;
    event.preventDefault();
  }

  /** Tells the page around this one how high the frame must be to show the text without scrolling. */
  function reportHeight() {
    const last = root.querySelector<HTMLElement>('article > :last-child');
    const text = last ? last.offsetTop + last.offsetHeight : 0;
    window.parent.postMessage({ kv: 'height', height: Math.max(text, STAGE_HEIGHT) + FOOTER_HEIGHT }, '*');
  }

  function onmessage({ source, data }: MessageEvent) {
    if (mode === 'page' || source !== window.parent) return;
    if (data?.kv === 'next') runner.proceed();
    else if (data?.kv === 'back') runner.retreat();
    else if (data?.kv === 'goto' && Number.isInteger(data.step)) runner.goTo(data.step - 1);
  }
</script>

<svelte:head><title>{title} · kv</title></svelte:head>
<svelte:window
  onhashchange={() => runner.enter()}
  {onkeydown}
  {onmessage}
  bind:innerWidth={width}
  bind:innerHeight={height} />

<div
  class="lessons {mode}"
  data-live={runner.isLive}
  data-started={Boolean(scene?.frame)}
  data-phase={scene?.text.phase}
  bind:this={root}>
  {#if mode === 'page'}<Header {runner} />{/if}
  {#if runner.error}
    <main class="notice">
      <h1>This lesson cannot be played</h1>
      <p role="alert">{runner.error}</p>
      <button class="main" onclick={() => runner.navigate('#learn')}>Go to the first lesson</button>
      {#if runner.source && runner.index < 0}
        <button class="link" onclick={async () => runner.navigate(`#write=${await pack(runner.source)}`)}>
          Correct its text
        </button>
      {/if}
    </main>
  {:else if runner.isEditing}
    <Editor {runner} />
  {:else if scene === null}
    <main class="notice"><p role="status">Starting the servers…</p></main>
  {:else}
    <main class="step">
      <Question {runner} text={scene.text} showsChoices={mode !== 'present' || revealed === runner.fragment} />
      <div class="view">
        <!-- The sentence stands below the stage, but the keyboard reaches its "Why?" first. -->
        <Sentence {runner} {scene} />
        <Stage {runner} {scene} />
        {#if scene.picture.sliders && mode === 'page'}<Sliders {runner} sliders={scene.picture.sliders} />{/if}
      </div>
    </main>
    <footer>
      {#if mode !== 'page'}<MainButton {runner} text={scene.text} />{/if}
      <div class="time"><Tape {runner} {scene} /></div>
      <nav aria-label="Steps">
        {#if mode === 'page'}
          <button disabled={!runner.previous} onclick={() => runner.navigate(runner.previous)}>Back</button>
          <button onclick={() => runner.replay()}>Replay</button>
          <button disabled={!runner.following} onclick={() => runner.navigate(runner.following?.fragment)}>Next</button>
        {:else if mode === 'embed'}
          <a class="link" href={urlOf('page', runner.fragment)} target="_blank">Open in kv</a>
        {:else}
          <button onclick={() => (revealed = runner.fragment)}>Choices</button>
          <a href={urlOf('page', runner.fragment)}>Exit</a>
        {/if}
      </nav>
    </footer>
  {/if}
  {#if isBlack}<div class="black"></div>{/if}
</div>

<style>
  .step {
    display: grid;
    flex: 1;
    grid-template: minmax(0, 1fr) / var(--column) minmax(0, 1fr);
    min-height: 0;
  }
  .view {
    display: flex;
    flex-direction: column;
    padding: 0 12px;
  }
  footer,
  .time,
  nav {
    display: flex;
    align-items: center;
    gap: 0.9em;
  }
  footer {
    flex: none;
    justify-content: space-between;
    height: var(--footer);
    padding: 0 var(--edge);
  }
  .time {
    flex: 1;
  }
  nav {
    gap: 0;
    color: var(--soft);
    font-size: var(--small);
    font-weight: 550;
    white-space: nowrap;
  }
  nav > * {
    padding: 0.7em 0.6em;
  }
  .notice {
    display: grid;
    gap: 1em;
    justify-items: start;
    max-width: 36em;
    margin: auto;
    padding: var(--edge);
  }
  .black {
    position: fixed;
    inset: 0;
    background: #000;
  }
  .embed footer {
    font-size: var(--small);
  }
  .present .time {
    font-size: 0.65em;
  }
  @media (max-width: 760px) and (orientation: portrait) {
    .page .step {
      grid-template: 47% minmax(0, 1fr) / minmax(0, 1fr);
    }
    .page footer {
      border-top: 1px solid var(--line);
    }
  }
  @media (max-width: 559px) {
    .embed .step {
      grid-template-columns: minmax(0, 1fr);
    }
    .embed :global(article) {
      display: none;
    }
  }
  @media (max-width: 559px) and (min-height: 440px) {
    .embed .step {
      grid-template-rows: 230px minmax(0, 1fr);
    }
    .embed :global(article) {
      display: flex;
      order: 1;
      border-block: 1px solid var(--line);
    }
  }
  @media (max-width: 440px) {
    .embed .time {
      display: none;
    }
  }
</style>
