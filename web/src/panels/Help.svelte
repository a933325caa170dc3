<script lang="ts">
  // The help: what the page shows, and the keyboard shortcuts.
  const { close }: { close: () => void } = $props();

  let dialog: HTMLDialogElement;
  $effect(() => {
    dialog.showModal();
    // Without this, the focus would be on the button at the end, and the beginning would be out of view.
    dialog.focus();
    dialog.scrollTop = 0;
  });

  const KEYS: readonly [string, string][] = [
    ['Space', 'play or pause'],
    [', .', 'go back or forward by one event'],
    ['← →', 'go back or forward by 0.1 s; with Shift, by 1 s'],
    ['[ ]', 'go to the previous or next branch'],
    ['+ −', 'play faster or slower'],
    ['1 … 9', 'inspect a node; Enter then crashes or restarts it'],
    ['Tab', 'go to the next node, link or control; Enter or Space activates it'],
    ['Shift Enter', 'on a link: cut only one direction'],
    ['m', 'pause and select a message in flight, to drop or delay it'],
    ['k', 'kill the leader of the metadata group and watch the election'],
    ['s', 'copy a link to this run'],
    ['?', 'show this help'],
  ];
</script>

<dialog bind:this={dialog} tabindex="-1" onclose={close} aria-labelledby="help-title">
  <h2 id="help-title">What this is</h2>
  <p>
    This page simulates a whole kv cluster with the same core that runs on real servers. Time, network and disks are
    simulated, so every run can be repeated exactly: a share link contains all your actions and the seed, which
    determines everything random.
  </p>
  <p>
    The ring stands for all keys, divided into partitions. Each key is stored on N nodes, its replicas: R of them must
    answer a read, and W must store a write. The moving shapes are messages: squares write, circles read, and hollow
    shapes are replies.
  </p>
  <p>
    A node with a dashed outline is suspected of being down, a dotted one is suspended or down, and a shaded one is cut
    off from most others. The node with a double outline leads the metadata group, which decides on changes to the
    cluster, such as new members. The arc around every other node shows the time until it starts an election. Every
    election starts a new term.
  </p>
  <p>
    Enter a key under Clients, and its owners show their values: blue if current, orange and dashed if they have missed
    a write. An envelope beside a node contains writes that it keeps for an owner that was down. Owners also compare
    their copies, and the inspector shows where these differ.
  </p>
  <p>
    Drag the timeline to go to any moment, or click a question mark above it to see why something happened. If you
    change something in the past, a new branch starts, and the old one stays available. The row at the top shows whether
    the cluster keeps its guarantees. The event log shows your actions as commands, which you can paste into a test
    script.
  </p>
  <dl>
    {#each KEYS as [key, action] (key)}<div>
        <dt><kbd>{key}</kbd></dt>
        <dd>{action}</dd>
      </div>{/each}
  </dl>
  <form method="dialog"><button class="button primary">Close</button></form>
</dialog>

<style>
  dialog {
    width: min(540px, calc(100vw - 32px));
    border: 1px solid var(--line);
    border-radius: 16px;
    padding: 22px 24px;
    background: var(--card);
    color: var(--ink);
    box-shadow: var(--shadow);
  }
  dialog:focus {
    outline: none;
  }
  dialog::backdrop {
    background: rgb(10 12 15 / 45%);
  }
  h2 {
    font-size: 17px;
    margin-bottom: 8px;
  }
  p {
    margin-bottom: 10px;
    color: var(--soft);
  }
  dl {
    margin: 14px 0 18px;
    display: grid;
    gap: 6px;
  }
  dl div {
    display: grid;
    grid-template-columns: 112px 1fr;
    gap: 10px;
    align-items: baseline;
  }
  kbd {
    font: 600 12px/1 var(--mono);
    padding: 3px 7px;
    border: 1px solid var(--line);
    border-bottom-width: 2px;
    border-radius: 6px;
    background: var(--background);
  }
</style>
