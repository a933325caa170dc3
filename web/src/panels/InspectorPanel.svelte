<script lang="ts">
  // The inspector: the state of one node, how it sees the others, its keys and its storage.
  import type { KeyCopy, PeerStatus } from 'kv-wasm';
  import type { Board } from '../board/board';
  import { NodeFlag } from '../sim/frame';
  import { envelopesOf } from '../stage/envelopes';
  import { nodeIndex, nodeName } from '../state/format';
  import { roleOf } from '../state/raft';
  import { nodesDown } from '../state/story';
  import NodeFaults from './NodeFaults.svelte';
  import RepairView from './RepairView.svelte';
  import StorageView from './StorageView.svelte';

  const { board }: { board: Board } = $props();

  const frame = $derived(board.playback.frame);
  const details = $derived(board.monitor.details);
  const selected = $derived(board.selection.node ?? 0);
  const name = $derived(nodeName(selected));
  const nodes = $derived(frame?.nodes.count ?? 0);
  const isDown = $derived(frame !== null && nodesDown(frame).includes(selected));
  const isWiped = $derived(board.monitor.past.wiped.includes(selected));
  const failure = $derived(details?.machine?.failure ?? null);
  const isSuspended = $derived(((frame?.nodes.flags[selected] ?? 0) & NodeFlag.paused) !== 0);
  /** The state of the node; null while it is down or not known yet. */
  const node = $derived(details?.node?.status.node.name === name && !isDown ? details.node : null);
  const peers = $derived([...(node?.status.peers ?? [])].sort((a, b) => nodeIndex(a.name) - nodeIndex(b.name)));

  const METADATA_GROUP = 0;
  const CRASH = 'It loses power, perhaps during a write. Its disk may keep any part of the data that was not synced';
  const WIPE = 'It loses its disk and stays down. When it restarts, it is a new node with the same name';

  /** The node for which the user has yet to confirm a wipe. */
  let toWipe = $state<number | null>(null);

  function wipe() {
    toWipe = null;
    void board.act(`wipe ${name}`);
  }

  function peerTitle({ linked, silent_ms }: PeerStatus): string {
    const latest = silent_ms === undefined || silent_ms === null ? '' : `, last heard from ${silent_ms} ms ago`;
    return `${linked ? 'link up' : 'no link'}${latest}. Click to cut, reconnect or slow down the link to it`;
  }

  const vectorText = ({ clock }: KeyCopy) => clock.map(([actor, counter]) => `[${actor}:${counter}]`).join(' ');
</script>

<div class="head">
  <h2>Inspector</h2>
  <select
    class="field"
    aria-label="Node to inspect"
    value={selected}
    onchange={(event) => board.inspect(Number(event.currentTarget.value))}>
    {#each { length: nodes } as _, index (index)}<option value={index}>{nodeName(index)}</option>{/each}
  </select>
  <div class="buttons">
    <!-- Each button has a fixed place, so that none moves under the pointer. -->
    <button class="button small" title={isDown ? '' : CRASH} onclick={() => void board.faults.toggleNode(selected)}>
      {isDown ? 'Restart' : 'Crash'}
      {name}
    </button>
    <button
      class="button small"
      disabled={isDown}
      aria-pressed={isSuspended}
      onclick={() => void board.faults.toggleSuspended(selected)}>
      {isSuspended ? 'Resume' : 'Suspend'}
      {name}
    </button>
    <button class="button small" title={WIPE} aria-expanded={toWipe === selected} onclick={() => (toWipe = selected)}>
      Wipe {name}…
    </button>
  </div>
  {#if toWipe === selected}
    <p class="down">
      {WIPE}.
      <button class="button small" onclick={wipe}>Erase its disk</button>
      <button class="button small" onclick={() => (toWipe = null)}>Keep it</button>
    </p>
  {/if}
  <NodeFaults {board} node={selected} />
</div>

{#if isDown}
  <p class="down">
    {#if failure}
      {name} cannot start from its disk: {failure}. If you wipe and restart it, it becomes a new node with the same name
      and copies its data from the others.
    {:else if isWiped}
      {name} has lost its disk and all its data. If you restart it, it becomes a new node with the same name and copies its
      data from the others.
    {:else}
      {name} is down. What it had on disk is still there, but what it had only in memory is lost. When it restarts, it reads
      its log.
    {/if}
  </p>
{:else if node && frame}
  {@const raft = frame.nodes}
  {@const { status } = node}
  {#if status.halted}<p class="down">Halted: {status.halted}</p>{/if}
  {#if isSuspended}<p class="down">{name} is suspended: its process is stopped, and messages to it wait.</p>{/if}
  <dl class="stats">
    <div>
      <dt>Epoch</dt>
      <dd class="number">{status.cluster?.epoch ?? 'not a member'}</dd>
    </div>
    <div>
      <dt>Partitions</dt>
      <dd class="number">{status.cluster?.claimed_partitions ?? 0}{status.cluster?.moving ? ', moving' : ''}</dd>
    </div>
    <div>
      <dt>Boots</dt>
      <dd class="number">{status.node.boot}</dd>
    </div>
    <div>
      <dt>Open requests</dt>
      <dd class="number">{status.requests_open}</dd>
    </div>
    <div>
      <dt>Waiting for sync</dt>
      <dd class="number">{status.outputs_held}</dd>
    </div>
    <div>
      <dt>Metadata leader</dt>
      <dd>{status.groups.find(({ id }) => id === METADATA_GROUP)?.leader ?? '–'}</dd>
    </div>
    <div>
      <dt>Raft role</dt>
      <dd>{roleOf(frame, selected)}</dd>
    </div>
    <div>
      <dt>Term</dt>
      <dd class="number">{raft.term[selected]}</dd>
    </div>
    <div>
      <dt>Commit / last</dt>
      <dd class="number">{raft.commit[selected]} / {raft.last[selected]}</dd>
    </div>
  </dl>

  <h3>Other nodes, as it sees them</h3>
  <ul class="peers">
    {#each peers as peer (peer.name)}
      <li>
        <button
          class:suspected={!peer.alive}
          title={peerTitle(peer)}
          onclick={() => board.selection.goToLink(selected, nodeIndex(peer.name))}>
          <b>{peer.name}</b>
          {peer.alive ? 'alive' : 'suspected'}
        </button>
      </li>
    {/each}
  </ul>

  <h3>Keys that it stores <span class="number">({node.keys_live})</span></h3>
  {#if node.keys.length === 0}
    <p class="muted small">None yet.</p>
  {:else}
    <table>
      <thead><tr><th scope="col">Key</th><th scope="col">Value</th><th scope="col">Version</th></tr></thead>
      <tbody>
        {#each node.keys as copy (copy.key)}
          {#each copy.siblings as sibling, index (index)}
            <tr class:selected={board.selection.key?.name === copy.key}>
              <td class="mono">
                {#if index === 0}
                  <button title="Show where {copy.key} is stored" onclick={() => board.selection.selectKey(copy.key)}>
                    {copy.key}
                  </button>
                {:else}<span class="muted">and</span>{/if}
              </td>
              <td class="mono value">{sibling.value ?? 'deleted'}</td>
              <td class="mono muted" title="Version vector: {vectorText(copy)}">
                [{sibling.actor}:{sibling.counter}]
              </td>
            </tr>
          {/each}
        {/each}
      </tbody>
    </table>
    {#if node.keys_more > 0}<p class="muted small">and {node.keys_more} more</p>{/if}
  {/if}

  <h3>Storage</h3>
  <StorageView storage={status.storage} />

  <!-- Its height changes often, so no control is below it. -->
  <h3>Repair</h3>
  <RepairView repairs={status.repairs} comparisons={node.comparisons} envelopes={envelopesOf(frame, selected)} />

  <h3>Identity</h3>
  <dl class="stats wide">
    <div>
      <dt>Node</dt>
      <dd class="mono">{status.node.id}</dd>
    </div>
    <div>
      <dt>Data folder</dt>
      <dd class="mono">{status.node.incarnation}</dd>
    </div>
  </dl>
{/if}

<style>
  .head {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px;
    margin-bottom: 11px;
  }
  .head h2 {
    margin-right: auto;
  }
  .head select {
    width: 74px;
    min-height: 28px;
  }
  .buttons {
    flex-basis: 100%;
    display: grid;
    grid-template-columns: repeat(3, 1fr);
    gap: 6px;
  }
  h3 {
    margin: 14px 0 5px;
  }
  .peers {
    display: flex;
    flex-wrap: wrap;
    gap: 5px;
  }
  .peers button {
    min-height: 26px;
    font-size: 12px;
    padding: 2px 9px;
    border: 1px solid var(--line);
    border-radius: 20px;
    background: none;
    cursor: pointer;
  }
  .peers button:hover {
    background: var(--sunken);
    border-color: var(--strong-line);
  }
  .peers .suspected {
    border-style: dashed;
    border-color: var(--ink);
    font-weight: 600;
  }
  table {
    width: 100%;
    border-collapse: collapse;
    font-size: 12.5px;
  }
  th {
    text-align: left;
    font-weight: 500;
    color: var(--muted);
    font-size: 11.5px;
  }
  td,
  th {
    padding: 2px 8px 2px 0;
    border-bottom: 1px solid var(--line);
    vertical-align: baseline;
  }
  td button {
    border: 0;
    background: none;
    padding: 0;
    font: inherit;
    color: var(--accent);
    cursor: pointer;
    text-decoration: underline;
    text-decoration-color: transparent;
  }
  td button:hover {
    text-decoration-color: currentcolor;
  }
  .value {
    overflow-wrap: anywhere;
  }
  tr.selected td {
    background: var(--accent-soft);
  }
  .small {
    font-size: 12.5px;
  }
  .down {
    padding: 12px;
    border-radius: 10px;
    background: var(--sunken);
    color: var(--soft);
  }
</style>
