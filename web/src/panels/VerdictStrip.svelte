<script lang="ts">
  // The verdicts on the branch being viewed, up to the moment shown, and the button that opens the search.
  import type { OperationLine, VerdictObject, WhyObject } from 'kv-wasm';
  import type { Board } from '../board/board';
  import { count, formatClock, nodeName } from '../state/format';
  import { PROPERTIES, relevantVerdicts, violationTitle } from '../state/properties';
  import SearchPanel from './SearchPanel.svelte';

  const { board }: { board: Board } = $props();

  let strip: HTMLElement;

  const verdicts = $derived(relevantVerdicts(board.verdicts.result?.verdicts ?? []));
  const open = $derived(verdicts.find(({ property }) => property === board.verdicts.open) ?? null);
  const summary = $derived(verdicts.map((verdict) => `${labelOf(verdict)}: ${resultOf(verdict)}`).join('. '));

  const RESULTS = { holds: 'holds', undecided: 'undecided', wrong: 'broken' } as const;

  const labelOf = ({ property }: VerdictObject) => PROPERTIES[property]?.label ?? property;
  const resultOf = ({ result }: VerdictObject) => RESULTS[result];

  function closeByKey(event: KeyboardEvent) {
    const isOpen = board.verdicts.open !== null || board.search.isOpen;
    if (event.key !== 'Escape' || board.panels.help || !isOpen) return;
    // If the focus was inside, it returns to the button that opened the panel.
    if (strip.querySelector('.drop')?.contains(document.activeElement)) {
      strip.querySelector<HTMLElement>('[aria-expanded="true"]')?.focus();
    }
    board.verdicts.open = null;
    board.search.isOpen = false;
  }

  function toggleVerdict(verdict: VerdictObject) {
    board.search.isOpen = false;
    board.verdicts.toggle(verdict);
  }

  function explain(why: WhyObject) {
    board.verdicts.open = null;
    void board.why.show(why);
  }

  function toggleSearch() {
    board.search.isOpen = !board.search.isOpen;
    board.verdicts.open = null;
  }

  function operationText({ called_us, node, text, outcome }: OperationLine): string {
    const request = `${formatClock(called_us)} ${nodeName(node)} ${text}`;
    return outcome ? `${request}: ${outcome.text}, at ${formatClock(outcome.at_us)}` : `${request}, no answer yet`;
  }
</script>

<svelte:window onkeydown={closeByKey} />

<section class="strip" aria-label="Verdict" bind:this={strip}>
  <div class="line" class:many={verdicts.length > 3}>
    {#each verdicts as verdict (verdict.property)}
      <button
        class="chip"
        data-property={verdict.property}
        data-result={verdict.result}
        title={PROPERTIES[verdict.property]?.meaning}
        aria-expanded={board.verdicts.open === verdict.property}
        onclick={() => toggleVerdict(verdict)}>
        <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true">
          <circle cx="8" cy="8" r="8" />
          {#if verdict.result === 'holds'}<path d="m4.4 8.3 2.5 2.5 4.8-5.3" />
          {:else if verdict.result === 'wrong'}<path d="m5.2 5.2 5.6 5.6m0-5.6-5.6 5.6" />
          {:else}<path d="M4.8 8h6.4" />{/if}
        </svg>
        <span class="label">
          <span class="name">{labelOf(verdict)}</span>
          <span class={verdict.result === 'holds' ? 'hidden-text' : 'result'}>{resultOf(verdict)}</span>
        </span>
      </button>
    {:else}<span class="muted wait">No answers to check yet.</span>{/each}
    <button class="button small search" aria-expanded={board.search.isOpen} onclick={toggleSearch}>
      Break it for me
    </button>
  </div>
  <p class="hidden-text" aria-live="polite">{summary}</p>

  {#if open}
    {@const first = open.operations[0]}
    <div class="drop" role="group" aria-label="Verdict in full">
      <h2>{open.result === 'wrong' ? violationTitle(open.guarantee) : `${labelOf(open)}: ${resultOf(open)}`}</h2>
      <p>
        {PROPERTIES[open.property]?.meaning}
        {#if open.result === 'holds'}
          No violation in {count(open.checked, 'operation')} up to {formatClock(board.verdicts.result?.atUs ?? 0)}.
        {:else if open.result === 'undecided'}
          The checker could not decide: {open.description}.
        {/if}
        {#if !open.guaranteed}
          <strong>With its current settings, the cluster does not guarantee this:</strong>
          a read may miss the latest write, even one that an earlier read has returned.
        {/if}
      </p>
      {#if open.result === 'wrong'}
        {#if open.why}<p class="sentence">{open.why.sentence}</p>{/if}
        <details open={!open.why}>
          <summary>Details</summary>
          <ol>
            {#each open.operations as operation (operation.number)}
              <li class="mono">{operationText(operation)}</li>
            {/each}
          </ol>
          {#if open.more > 0}<p class="muted">and {open.more} more</p>{/if}
          <p class="muted small">{open.description}</p>
        </details>
        <p>
          {#if open.why}{@const { why } = open}<button class="button small" onclick={() => explain(why)}>
              Why?
            </button>{/if}
          <button class="button small" onclick={() => board.playback.seek(open.at_us)}>
            Go to {formatClock(open.at_us)}
          </button>
          {#if first}
            <button class="button small" onclick={() => (board.selection.key = first.key)}>
              Show where {first.key.name} is stored
            </button>
          {/if}
        </p>
      {/if}
      <button class="button small close" aria-label="Close the verdict" onclick={() => (board.verdicts.open = null)}>
        ×
      </button>
    </div>
  {/if}
  {#if board.search.isOpen}
    <div class="drop">
      <SearchPanel {board} />
      <button class="button small close" aria-label="Close the search" onclick={() => (board.search.isOpen = false)}>
        ×
      </button>
    </div>
  {/if}
</section>

<style>
  .strip {
    position: relative;
    container-type: inline-size;
    flex: none;
    padding: 6px 2px;
    border-block: 1px solid var(--line);
    z-index: 6;
  }
  /* The height is fixed, so that the stage below does not move under the pointer. */
  .line {
    display: flex;
    align-items: center;
    gap: 2px;
    min-height: 28px;
  }
  .wait {
    padding: 3px 8px;
    font-size: 12.5px;
  }
  .chip {
    display: inline-flex;
    align-items: center;
    gap: 6px;
    min-height: 28px;
    padding: 2px 9px 2px 6px;
    border: 1px solid transparent;
    border-radius: 8px;
    background: none;
    font-size: 12.5px;
    cursor: pointer;
    text-align: left;
    min-width: 0;
  }
  /* If there is no room, the name is shortened, but never the result. */
  .label {
    display: flex;
    min-width: 0;
    white-space: nowrap;
  }
  .name {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  .chip:hover,
  .chip[aria-expanded='true'] {
    background: var(--sunken);
    border-color: var(--line);
  }
  .chip svg {
    flex: none;
  }
  .chip circle {
    fill: var(--muted);
  }
  .chip path {
    fill: none;
    stroke: var(--card);
    stroke-width: 2;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
  [data-result='holds'] circle {
    fill: var(--holds);
  }
  [data-result='wrong'] circle {
    fill: var(--wrong);
  }
  .chip[data-result='wrong'] {
    border-color: var(--wrong);
  }
  .result {
    flex: none;
    color: var(--muted);
    margin-left: 4px;
  }
  [data-result='wrong'] .result {
    color: var(--ink);
    font-weight: 650;
  }
  .search {
    flex: none;
    margin-left: auto;
  }
  .drop {
    position: absolute;
    left: -1px;
    right: -1px;
    top: calc(100% + 6px);
    z-index: 8;
    max-height: min(58vh, 460px);
    overflow: auto;
    display: grid;
    gap: 8px;
    padding: 14px 44px 14px 18px;
    background: var(--card);
    border: 1px solid var(--strong-line);
    border-radius: 12px;
    box-shadow:
      var(--shadow),
      0 18px 50px rgb(0 0 0 / 14%);
    font-size: 13px;
  }
  summary {
    cursor: pointer;
  }
  h2,
  .sentence {
    font-size: 15px;
  }
  ol {
    display: grid;
    gap: 3px;
    padding: 8px 12px;
    border-left: 3px solid var(--wrong);
    background: var(--sunken);
    border-radius: 0 8px 8px 0;
    overflow-wrap: anywhere;
  }
  .small {
    font-size: 12px;
    overflow-wrap: anywhere;
  }
  .close {
    position: absolute;
    right: 10px;
    top: 10px;
    width: 26px;
    padding: 0;
  }
  @container (max-width: 760px) {
    .many {
      display: grid;
      grid-template-columns: 1fr 1fr auto;
      gap: 3px;
      min-height: 63px;
    }
    .many .search {
      grid-area: 1 / 3 / 3;
      margin-left: 8px;
    }
  }
  @container (max-width: 760px) {
    .line:not(.many) {
      display: grid;
      grid-template-columns: 1fr 1fr;
      gap: 3px;
      min-height: 63px;
    }
    .search {
      margin-left: 0;
    }
  }
  @container (max-width: 480px) {
    .chip {
      gap: 5px;
      padding-right: 4px;
      font-size: 12px;
    }
    .many {
      grid-template-columns: 1fr 1fr;
    }
    .many .search {
      grid-area: auto / 1 / auto / -1;
      margin-left: 0;
    }
    .label {
      display: block;
      white-space: normal;
      line-height: 1.2;
    }
  }
  @media (max-width: 760px) {
    .strip {
      order: -1;
      padding: 5px;
    }
    .search {
      min-height: 34px;
    }
    .drop {
      margin-top: 5px;
      position: relative;
      inset: auto;
      max-height: none;
      box-shadow: none;
      padding: 12px 40px 12px 12px;
    }
  }
</style>
