<script lang="ts">
  // The table of members in the console. In a long table, the members with a problem come first.
  import type { Vitals } from 'kv-wasm';
  import { duration, perSecond } from './format';
  import { badgesOf } from './picture';
  import type { Moment } from './recording';
  import { MEMBERS_PERIOD } from './request-sentences';

  interface Props {
    moment: Moment;
    /** Called with the index of a member when its name or its answer to "Safe to stop?" is clicked. */
    select: (member: number) => void;
    /** Called by the button "Add…". Without this function, there is no such button. */
    add: (() => void) | undefined;
  }
  const { moment, select, add }: Props = $props();

  /** The most rows that are shown in the members' own order. */
  const UNSORTED_MAX = 12;

  const rows = $derived.by(() => {
    const all = moment.diagnosis.members.map((health, index) => ({
      ...health,
      index,
      zone: moment.topology.members[index]!.zone,
      // What is wrong with the member, in a word or two each.
      faults: health.presence === 'silent' ? ['silent'] : badgesOf(moment, index),
      // `moment.members` has only the members that have reported, so `index` does not apply there.
      vitals: moment.members.find(({ name }) => name === health.name)?.vitals,
    }));
    if (all.length <= UNSORTED_MAX) return all;

    // The members with the most faults come first, and among equals those that are not safe to stop.
    return all.sort((one, other) => {
      const byFaults = other.faults.length - one.faults.length;
      const bySafety = Number(one.safe_to_stop) - Number(other.safe_to_stop);
      return byFaults || bySafety;
    });
  });

  function diskUsage(vitals: Vitals | undefined): string {
    if (!vitals?.disk_bytes) return '–';

    const freePercent = (100 * vitals.disk_free_bytes) / vitals.disk_bytes;
    return `${Math.round(100 - freePercent)} %`;
  }
</script>

<section aria-label="Members">
  <div class="row">
    <h2>Members</h2>
    <span class="hint grow">{moment.members.length} of {rows.length} have reported</span>
    {#if add}<button class="plain-button" onclick={add}>Add…</button>{/if}
  </div>
  <div class="rows">
    <table>
      <thead>
        <tr>
          <th>Name</th>
          <th class="number">Req/s</th>
          <th class="number">Sync p99</th>
          <th class="number">Disk</th>
          <th>Safe to stop?</th>
        </tr>
      </thead>
      <tbody>
        {#each rows as { index, name, zone, faults, vitals, presence, safe_to_stop, needed_by } (index)}
          <tr class:faulty={faults.length > 0}>
            <th scope="row">
              <button onclick={() => select(index)}><b>{name}</b></button>
              <p class:bad={faults.length > 0}>{faults.join(', ') || zone}</p>
            </th>
            <td class="number">{vitals ? perSecond(vitals.requests_per_minute) : '–'}</td>
            <td class="number">{duration(vitals?.sync_p99_us)}</td>
            <td class="number">{diskUsage(vitals)}</td>
            <td>
              {#if presence === 'silent'}
                –
              {:else}
                <button title={needed_by && `It is needed by ${needed_by}.`} onclick={() => select(index)}>
                  {#if safe_to_stop}<b class="good">Yes</b>{:else}<b class="bad">No. Why?</b>{/if}
                </button>
              {/if}
            </td>
          </tr>
        {/each}
      </tbody>
    </table>
    <p>Req/s and Sync p99 cover each member's last {MEMBERS_PERIOD}.</p>
  </div>
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    min-height: 0;
    padding: 2px 4px;
    font-size: 13px;
  }
  .rows {
    overflow-y: auto;
  }
  thead {
    position: sticky;
    top: 0;
    background: var(--ground);
  }
  tbody :is(th, td) {
    padding-block: 2px;
  }
  tbody th {
    min-width: 48px;
  }
  button b {
    display: block;
    min-width: 24px;
    line-height: 24px;
  }
  tr > :last-child {
    padding-left: 10px;
  }
  p {
    display: -webkit-box;
    overflow: hidden;
    font-size: 12px;
    line-height: 1.25;
    -webkit-box-orient: vertical;
    -webkit-line-clamp: 2;
    line-clamp: 2;
  }
  p:not(.bad) {
    color: var(--soft);
  }
  table + p {
    padding: 6px;
  }
  .faulty {
    background: var(--old-soft);
  }
</style>
