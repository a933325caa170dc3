<script lang="ts">
  // The name of the page, and buttons to start a new run, share it, get help, and switch the theme.
  import type { Board } from '../board/board';
  import { defaultConfig } from '../state/config';

  const { board }: { board: Board } = $props();

  let nodes = $state(5);
  let seed = $state('');
  let menu: HTMLDetailsElement | undefined = $state();
  let opener: HTMLElement | undefined = $state();

  function closeByKey(event: KeyboardEvent) {
    if (event.key !== 'Escape' || !menu?.open) return;
    if (menu.contains(document.activeElement)) opener?.focus();
    menu.open = false;
  }

  function closeByPointer(event: PointerEvent) {
    if (menu?.open && !menu.contains(event.target as Node)) menu.open = false;
  }

  function begin(event: SubmitEvent) {
    event.preventDefault();
    void board.beginAnother(defaultConfig(nodes, seed.trim()));
    if (menu) menu.open = false;
  }

  function toggleTheme() {
    const root = document.documentElement;
    const dark = root.dataset['theme']
      ? root.dataset['theme'] === 'dark'
      : matchMedia('(prefers-color-scheme: dark)').matches;
    root.dataset['theme'] = dark ? 'light' : 'dark';
    try {
      localStorage.setItem('kv-theme', root.dataset['theme']);
    } catch {
      // Without storage, the choice is lost when the page is closed.
    }
  }
</script>

<svelte:window onkeydown={closeByKey} onpointerdown={closeByPointer} />

<header>
  <div class="name">
    <strong>kv</strong>
    <a href="#learn">Lessons</a>
    <span class="what">
      Lab <span class="muted">· a simulated cluster with the same core as a real one</span>
    </span>
  </div>
  <nav aria-label="Run">
    <button class="button" onclick={() => void board.sharing.draftLesson()}>
      Make a lesson<span class="long">&nbsp;of this run</span>
    </button>
    <details bind:this={menu}>
      <summary class="button" bind:this={opener}>New run</summary>
      <form onsubmit={begin}>
        <label>
          <span>Nodes</span><input class="field number" type="number" min="1" max="100" required bind:value={nodes} />
        </label>
        <label>
          <span>Seed</span><input
            class="field mono"
            placeholder="random"
            maxlength="16"
            pattern="[0-9a-fA-F]*"
            title="up to 16 hexadecimal digits"
            bind:value={seed} />
        </label>
        <button class="button primary">Start</button>
      </form>
    </details>
    <button class="button" onclick={() => void board.sharing.share()} title="Copy a link that replays this run (s)">
      <svg
        viewBox="0 0 16 16"
        width="14"
        height="14"
        aria-hidden="true"
        fill="none"
        stroke="currentColor"
        stroke-width="1.6"
        stroke-linecap="round"
        stroke-linejoin="round">
        <path
          d="M6.6 9.4 9.4 6.6M7 4.4l1.6-1.6a3.2 3.2 0 0 1 4.6 4.6L11.6 9M9 11.6l-1.6 1.6a3.2 3.2 0 0 1-4.6-4.6L4.4 7" />
      </svg>
      Share
    </button>
    <button class="button icon" aria-label="Help" title="Help (?)" onclick={() => (board.panels.help = true)}>?</button>
    <button class="button icon" aria-label="Switch between light and dark" title="Light or dark" onclick={toggleTheme}>
      <svg viewBox="0 0 16 16" width="15" height="15" aria-hidden="true">
        <circle cx="8" cy="8" r="5.6" fill="none" stroke="currentColor" stroke-width="1.6" /><path
          d="M8 2.4a5.6 5.6 0 0 1 0 11.2Z"
          fill="currentColor" />
      </svg>
    </button>
  </nav>
</header>

<style>
  header {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 12px;
    padding: 11px 12px 9px 20px;
  }
  .name {
    display: flex;
    align-items: center;
    gap: 14px;
    min-width: 0;
  }
  strong {
    font-size: 19px;
    letter-spacing: -0.03em;
    font-weight: 720;
  }
  a {
    color: var(--soft);
    font-size: 13.5px;
    text-underline-offset: 3px;
  }
  .what {
    min-width: 0;
    font-size: 13.5px;
    white-space: nowrap;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  nav {
    display: flex;
    flex: none;
    gap: 7px;
  }
  nav > :first-child {
    gap: 0;
  }
  details {
    position: relative;
  }
  summary {
    list-style: none;
  }
  summary::-webkit-details-marker {
    display: none;
  }
  form {
    position: absolute;
    right: 0;
    top: calc(100% + 7px);
    z-index: 15;
    width: 226px;
    display: grid;
    gap: 10px;
    padding: 14px;
    background: var(--card);
    border: 1px solid var(--line);
    border-radius: 12px;
    box-shadow: var(--shadow);
  }
  label {
    display: grid;
    grid-template-columns: 56px 1fr;
    align-items: center;
    font-size: 13px;
  }
  @media (max-width: 760px) {
    header {
      padding: 6px 10px;
      flex-wrap: wrap;
      gap: 2px;
    }
    .what .muted,
    .long {
      display: none;
    }
    nav {
      flex: initial;
      flex-wrap: wrap;
      gap: 4px;
    }
    nav .button {
      padding-inline: 9px;
    }
    nav .icon {
      padding: 0;
    }
    form {
      right: -60px;
    }
  }
</style>
