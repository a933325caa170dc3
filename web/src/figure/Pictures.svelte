<script lang="ts">
  // The pictures of a figure, and the sentence below them that says what has just happened.
  //
  // The "stage" draws the servers, clients and messages. A diagram, or "view", may stand beside it, and shows one
  // mechanism such as the Raft log. A "twin" is a copy of the run under other settings, and gets a second pane.
  // Words with the tone `old` report harm, such as a stale value. `scene.without` names a rule that is switched off.
  // A `hand` carries out the reader's gestures. `text` has what the figure's script says for the current step.
  import type { Picture, Scene, Word } from 'kv-wasm';
  import type { Snippet } from 'svelte';
  import Diagram from '../diagrams/Diagram.svelte';
  import { isHarm } from '../stage/Receipt.svelte';
  import Stage from '../stage/Stage.svelte';
  import { unbroken } from '../state/format';
  import type { Figure } from './state.svelte';
  import Caption from './Caption.svelte';
  import Inspector from './Inspector.svelte';
  import Icon from '../stage/Icon.svelte';

  interface Props {
    figure: Figure;
    scene: Scene;
    /** False if the diagram has a place of its own. */
    hasDiagram?: boolean;
    /** What follows the sentence. */
    children?: Snippet;
  }
  const { figure, scene, hasDiagram = true, children }: Props = $props();
  const { run, hand } = $derived(figure);
  // `offer` is a button with something that the reader could try next. `value` is what a client would save next.
  const { twin, offer, value, text } = $derived(scene);
  /** Null while the worker has not yet sent the kind of diagram that the reader has chosen. */
  const diagram = $derived(hasDiagram && run.diagram?.kind === run.view ? run.diagram : null);
  /** Gestures on the twin act on the first cluster, and the twin gets the same commands. */
  const twinHand = $derived({ ...hand, inspect: () => run.refuse('Only the first cluster can be inspected.') });
  /** The key whose values the servers show. */
  const followedKey = $derived(run.overview?.key);
  /** A "demo" is a recorded run with captions. These take the place of the script's advice. */
  const isDemo = $derived(figure.captions.length > 0);

  /** What the stage highlights: the subject of the inspector, or else the server that the script points to. */
  const highlighted = $derived.by(() => {
    if (run.inspected) return run.inspected;
    if (text.target === undefined || figure.game) return null;
    return { server: text.target };
  });

  /** Whether the stage shrinks to an outline, a row of servers, to leave the room to the diagram. */
  const isOutline = $derived(text.outline && diagram !== null);
  /** Whether the view draws the servers itself, so that their outline would add nothing. */
  const doesDiagramDrawServers = $derived.by(() => {
    if (run.view === 'storage') return scene.picture.servers.length === 1;
    return (run.view === 'ring' || run.view === 'gossip') && scene.picture.clients.length === 0;
  });
  const hasStage = $derived(!(hasDiagram && text.outline && doesDiagramDrawServers));

  /** The picture on the stage. The inspected message is added if it is too routine to be drawn otherwise. */
  const picture = $derived.by(() => {
    const flight = run.inspection?.flight;
    const { messages } = scene.picture;
    if (!flight) return withoutFrozenMessages(scene.picture);

    const isDrawn = messages.some((message) => message.number === flight.number);
    return isDrawn ? scene.picture : { ...scene.picture, messages: [...messages, flight] };
  });

  /** Removes the messages once the script has ended, because they would otherwise stay frozen on top of the servers. */
  function withoutFrozenMessages(picture: Picture): Picture {
    const hasEnded = text.phase === 'done' && !scene.moving;
    return hasEnded ? { ...picture, messages: [] } : picture;
  }

  /** Whether the sentence, or the receipt of a client, reports harm. */
  function showsHarm({ picture, sentence }: Pick<Scene, 'picture' | 'sentence'>): boolean {
    return sentence.some(({ tone }) => tone === 'old') || picture.clients.some(({ receipt }) => receipt.some(isHarm));
  }
</script>

{#snippet sentenceOf(sentence: Word[])}
  {#each sentence as { text, tone }, index (index)}<span class:harm={tone === 'old'}>{unbroken(text)}</span>{' '}{/each}
{/snippet}

{#snippet verdict(setting: string, sentence: Word[], isHarmed: boolean)}
  <p class="verdict" role="status">
    <b class:harm={isHarmed}>
      {#if isHarmed}<Icon name="circle-x" />{/if}{setting}:
    </b>
    {@render sentenceOf(sentence)}
  </p>
{/snippet}

<div class="pictures" class:twins={twin}>
  <div class="pane" class:broken={twin && showsHarm(scene)}>
    {#if twin}
      {@render verdict(twin.settings[0], scene.sentence, showsHarm(scene))}
    {:else if scene.without && figure.isInPlayground}
      <b class="without">{scene.without}</b>
    {/if}
    <div class="views" class:outline={isOutline} class:first={text.diagram_first}>
      {#if hasStage}<Stage {picture} {hand} {value} marked={highlighted} {isOutline} followed={followedKey} />{/if}
      {#if diagram}<Diagram {figure} {scene} {diagram} />{/if}
    </div>
  </div>
  {#if twin}
    <div class="pane" class:broken={showsHarm(twin)}>
      {@render verdict(twin.settings[1], twin.sentence, showsHarm(twin))}
      <div class="views" class:outline={isOutline}>
        <Stage
          picture={withoutFrozenMessages(twin.picture)}
          label="The twin"
          hand={twinHand}
          {value}
          {isOutline}
          followed={followedKey} />
        {#if diagram && run.twinDiagram}<Diagram {figure} {scene} diagram={run.twinDiagram} isTwin />{/if}
      </div>
    </div>
  {/if}
  {#if run.inspected && run.inspection}
    <Inspector {figure} {scene} inspected={run.inspected} inspection={run.inspection} />
  {/if}
</div>

{#if isDemo}<Caption {figure} frame={scene.frame} />{/if}

<p class="sentence" class:short={twin} role="status">
  {#if run.refusal}
    {run.refusal}
  {:else}
    {#if !twin}
      {#if scene.held}<b>{scene.held}:</b>{/if}
      {@render sentenceOf(scene.sentence)}
    {/if}
    {#if !isDemo}<span class="advice">{text.advice}</span>{/if}
    {@render children?.()}
  {/if}
  {#if offer && !figure.game}
    <button class="plain-button offer" onclick={() => figure.runCommands(offer.command)}>{offer.label}</button>
  {/if}
</p>

<style>
  .pictures {
    position: relative;
    display: flex;
    flex: var(--fill);
    align-items: var(--across, stretch);
    gap: 6px 12px;
    min-height: 0;
  }
  .pane,
  .views {
    display: flex;
    flex: 1 1 0;
    flex-direction: column;
    gap: 4px 12px;
    min-width: 0;
    min-height: 0;
  }
  .views {
    flex: var(--fill);
  }
  /* A view cannot shrink as a stage does. If it is too tall for a slide, the whole figure scrolls. */
  @media (width > 680px) {
    :global(.slide) .pictures:has(.outline) {
      --fill: 1 0 auto;
      --excess: visible;
    }
  }
  .twins {
    --stage: 290px;
  }
  .twins .pane {
    padding: 6px;
    border: 2px solid var(--line);
    border-radius: 16px;
    transition: border-color 200ms;
  }
  .twins .broken {
    border-color: var(--harm-fill);
    box-shadow: 0 0 0 1px var(--harm-fill);
  }
  .verdict {
    flex: none;
    height: 3lh;
    align-content: center;
    padding-inline: 6px;
    overflow-y: auto;
    font-size: var(--small);
    line-height: 1.25;
    :global(svg) {
      width: 1.2em;
      height: 1.2em;
      margin-right: 0.2em;
      vertical-align: -0.25em;
    }
  }
  .without {
    font-size: var(--small);
    text-align: center;
  }
  .offer {
    padding-block: 0.1em;
    font-size: 13px;
  }
  .sentence {
    flex: none;
    align-content: center;
    min-height: calc(2lh + 8px);
    font-weight: 400;
    line-height: 1.3;
    text-align: center;
    text-wrap: balance;
    overflow-wrap: anywhere;
  }
  b {
    font-weight: 700;
  }
  .advice {
    color: var(--new);
  }
  @container (width >= 700px) {
    .pictures:not(.twins) .views:not(.outline) {
      flex-direction: row;
      align-items: var(--across, stretch);
      > :global(*) {
        flex: 1 1 0;
        --lesser-part: none;
      }
      > :global(.stage) {
        min-width: 378px;
      }
    }
    .first > :global(.diagram) {
      flex-grow: 1.25 !important;
    }
  }
  /* From 660 pixels on, a stage puts its clients beside the servers. On half of a slide, that wide form would make
     everything smaller, so the stage is kept just below that width. */
  @container (700px <= width < 2400px) {
    :global(.slide) .pictures:not(.twins) .views:not(.outline):has(> :global(.diagram)) > :global(.stage) {
      max-width: 658px;
    }
    :global(.slide) .twins {
      justify-content: center;
      .pane:has(> .views:not(.outline)) {
        max-width: 674px;
      }
    }
  }
  @container (width < 790px) {
    :global(.run:not(.embed)) .twins {
      --stage: 0px;
      flex-direction: column;
      align-items: stretch;
      .pane {
        flex: var(--fill);
        gap: 2px;
        padding: 0;
        border: 0;
        outline: 2px solid var(--line);
        outline-offset: 1px;
        border-radius: 12px;
        box-shadow: none;
      }
      .broken {
        outline: 3px solid var(--harm-fill);
      }
      .pane + .pane {
        margin-top: 4px;
      }
    }
  }
  @media screen and (max-width: 680px) {
    :global(.run:not(.embed)) .sentence {
      min-height: calc(3lh + 8px);
    }
  }
  .sentence.short {
    min-height: calc(1lh + 12px) !important;
  }
</style>
