<script lang="ts">
  // The drawer beside the stage. It shows one panel: the one for what was clicked last.
  import type { Board } from '../board/board';
  import ClientPanel from './ClientPanel.svelte';
  import InspectorPanel from './InspectorPanel.svelte';
  import LogPanel from './LogPanel.svelte';
  import RaftPanel from './RaftPanel.svelte';
  import SettingsPanel from './SettingsPanel.svelte';
  import TwinPanel from './TwinPanel.svelte';
  import WhyPanel from './WhyPanel.svelte';

  const { board }: { board: Board } = $props();

  const PANELS = [
    { tab: 'clients', label: 'Clients', name: 'Clients', Panel: ClientPanel },
    { tab: 'settings', label: 'Settings', name: 'Settings', Panel: SettingsPanel },
    { tab: 'inspector', label: 'Inspector', name: 'Inspector', Panel: InspectorPanel },
    { tab: 'raft', label: 'Raft', name: 'Raft', Panel: RaftPanel },
    { tab: 'log', label: 'Log', name: 'Event log', Panel: LogPanel },
    { tab: 'twin', label: 'Twin', name: 'Twin', Panel: TwinPanel },
    { tab: 'why', label: 'Why', name: 'Why', Panel: WhyPanel },
  ] as const;

  const panels = $derived(PANELS.filter(({ tab }) => tab !== 'why' || board.why.shown !== null));
</script>

<div class="drawer">
  <div class="tabs" role="group" aria-label="Panels">
    {#each panels as { tab, label } (tab)}
      <button id="tab-{tab}" aria-pressed={board.panels.tab === tab} onclick={() => (board.panels.tab = tab)}>
        {label}
      </button>
    {/each}
  </div>
  <!-- Hidden panels keep what the user has typed. -->
  {#each panels as { tab, name, Panel } (tab)}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
    <section aria-label={name} hidden={board.panels.tab !== tab} tabindex={tab === 'raft' ? 0 : undefined}>
      <Panel {board} />
    </section>
  {/each}
</div>

<style>
  .drawer {
    display: flex;
    flex-direction: column;
    min-height: 0;
    background: var(--card);
    border: 1px solid var(--line);
    border-radius: 14px;
  }
  .tabs {
    display: flex;
    padding: 0 6px;
    border-bottom: 1px solid var(--line);
  }
  button {
    flex: auto;
    min-height: 42px;
    padding: 0;
    border: 0;
    background: none;
    color: var(--soft);
    font-size: 13px;
    font-weight: 550;
    cursor: pointer;
    outline-offset: -2px;
  }
  button:hover,
  button[aria-pressed='true'] {
    color: var(--ink);
  }
  button[aria-pressed='true'] {
    box-shadow: 0 -2px var(--ink) inset;
  }
  section {
    position: relative;
    flex: 1;
    padding: 16px;
    overflow: auto;
    scrollbar-width: thin;
    scrollbar-color: var(--strong-line) transparent;
  }
  @media (max-width: 760px) {
    section {
      overflow: visible;
    }
  }
</style>
