<script lang="ts">
  // The editor of one key: its value, its lifetime, and the buttons that read and write it. Below them are the answer
  // to the last request, and the `kv` command that does the same. `edit` holds all state.
  import AttemptError from './AttemptError.svelte';
  import Command from './Command.svelte';
  import { commandFor } from './command-for';
  import { changesIndentation, FORMATS } from './draft';
  import { brief, preview } from './format';
  import type { KeyEdit } from './key-edit.svelte';
  import KeyConflict from './KeyConflict.svelte';
  import { layer } from '../input/layers';
  import { describeLifetime } from './lifetime';

  interface Props {
    edit: KeyEdit;
    /** The nodes among which the user can choose. Only `kv play` has any. */
    nodes: string[];
    close: () => void;
  }
  const { edit, nodes, close }: Props = $props();
  const { attempt, subject, version, conflict, answer, lastRequest } = $derived(edit);

  const isLocked = $derived(attempt.isBusy || !version);
  /** The lifetime that Put would keep. */
  const lifetime = $derived((conflict?.found ?? version)?.lifetime);

  const WRITE_RULES = {
    eventual: 'Put stops if the key has changed. A write that it cannot see yet stays, as a sibling.',
    causal: 'Put stops if the key has changed. Against a write that it cannot see yet, the later one wins.',
    strong: 'Put succeeds only if the key is still as you have read it.',
  };

  const isRead = $derived(version !== null);

  /** In a low window, the buttons are out of sight when a key opens. */
  function revealAfterRead(buttons: HTMLElement) {
    if (isRead) buttons.scrollIntoView({ block: 'nearest' });
  }

  /** In a low window, the answer is out of sight. After a read, the value matters more. */
  function revealAfterWrite(heading: HTMLElement) {
    if (lastRequest?.method !== 'GET') heading.scrollIntoView({ block: 'nearest' });
  }
</script>

<section class="stack divided" aria-label="Editor" {@attach layer(() => close())}>
  <div class="row">
    <h2 class="grow">{preview(subject.key)}</h2>
    {#each FORMATS as format (format)}
      <button
        class="plain-button hint"
        aria-pressed={edit.draft.format === format}
        disabled={attempt.isBusy}
        onclick={() => edit.switchFormat(format)}>
        {format}
      </button>
    {/each}
    <button class="plain-button hint" aria-label="Close the editor" title="Close" onclick={close}>×</button>
  </div>

  {#if version && version.values.length > 1}
    <div class="problem">
      <b>{version.values.length} siblings</b> were written concurrently. Put replaces them all.
      {#each version.values as sibling, index (index)}
        <p>
          <button class="link monospaced" disabled={isLocked} onclick={() => edit.showSibling(sibling.bytes)}>
            {brief(sibling.bytes) || '(empty)'}
          </button>
          {describeLifetime(sibling.lifetime)}
        </p>
      {/each}
    </div>
  {/if}

  <textarea
    aria-label="Value"
    rows={edit.draft.format === 'JSON' ? 8 : 2}
    spellcheck="false"
    readonly={isLocked}
    placeholder={version?.values.length === 0 ? 'This key has no value.' : ''}
    bind:value={edit.draft.text}></textarea>
  {#if changesIndentation(edit.draft)}
    <p class="hint bad">Put will store this indentation, too. To keep the stored one, press Get and edit as text.</p>
  {/if}

  {#if lifetime && subject.keyspace !== 'causal'}
    <div class="row">
      <select class="grow" aria-label="Lifetime" disabled={isLocked} bind:value={edit.lifetimeChoice}>
        <option value="kept">It {describeLifetime(lifetime)}</option>
        {#if lifetime.kind !== 'unlimited' || edit.lifetimeChoice === 'unlimited'}
          <option value="unlimited">Let it never expire</option>
        {/if}
        <option value="typed">Let it expire in…</option>
      </select>
      {#if edit.lifetimeChoice === 'typed'}
        <input
          class="grow"
          aria-label="New lifetime"
          placeholder="90s, 5m or 7d"
          readonly={isLocked}
          bind:value={edit.typedLifetime} />
      {/if}
    </div>
  {/if}

  <div class="row" {@attach revealAfterRead}>
    <button class="main" disabled={isLocked} onclick={() => edit.put(version!)}>Put</button>
    <button class="plain-button" disabled={attempt.isBusy} onclick={() => edit.get()}>Get</button>
    {#if nodes.length > 0}
      <select aria-label="Node to ask" bind:value={edit.node}>
        <option value="">any node</option>
        {#each nodes as name (name)}<option value={name}>at {name}</option>{/each}
      </select>
    {/if}
    <span class="grow"></span>
    <button class="plain-button" disabled={isLocked || !version?.values.length} onclick={() => edit.delete(version!)}>
      Delete…
    </button>
  </div>

  {#key conflict}
    {#if conflict}<KeyConflict {edit} {conflict} />{/if}
  {/key}
  <AttemptError {attempt} />
  {#if answer}
    <h2 class="divided" class:bad={answer.failed} {@attach revealAfterWrite}>
      {answer.node} answered “{answer.outcome}”
    </h2>
  {/if}
  <p class="hint">
    {!version && subject.listed ? 'This value is from the list, and may be old.' : WRITE_RULES[subject.keyspace]}
  </p>
  {#if lastRequest}<Command {...commandFor(lastRequest)} />{/if}
</section>

<style>
  section {
    gap: 8px;
  }
  textarea {
    padding: 8px 10px;
    border: 1px solid var(--wire);
    border-radius: 8px;
    background: var(--ground);
    resize: vertical;
  }
  textarea:read-only {
    opacity: 0.5;
    cursor: progress;
  }
  button.hint {
    padding: 2px 7px;
    color: var(--soft);
  }
  :is(select, input).grow {
    width: 0;
  }
</style>
