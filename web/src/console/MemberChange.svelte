<script lang="ts" module>
  // The console's dialog that adds, replaces or removes a member of a real cluster.
  //
  // The main button first fetches the plan of a step, which says how the partitions would move. The next press carries
  // the step out. To replace is to add, and then to remove. At the end, the dialog shows the progress from the
  // cluster's latest report.
  export interface Change {
    kind: 'add' | 'replace' | 'remove';
    /** The member that leaves. */
    name: string;
  }
</script>

<script lang="ts">
  import { untrack } from 'svelte';
  import { call } from './api';
  import { Attempt } from './attempt.svelte';
  import type { Cluster } from './cluster.svelte';
  import Command from './Command.svelte';
  import Dialog from './Dialog.svelte';
  import AttemptError from './AttemptError.svelte';
  import { lossByRemoval, membersInNoShard, stayingMembers } from './losses';
  import type { Report } from './recording';

  interface Plan {
    warning: string | null;
    members: { name: string; partitions_before: number; partitions_after: number; keys_to_copy: number | null }[];
  }

  /** A member in the answer of `GET /v1/members`. */
  interface ListedMember {
    name: string;
    sole_holder_of: { partitions: number; causal_shards: number };
  }

  interface Props {
    change: Change;
    cluster: Cluster;
    /** The cluster's latest report about itself. */
    latest: Report;
    close: () => void;
  }

  const { change, cluster, latest, close }: Props = $props();
  /** Whether the gateway of `kv play` serves the console. Only that can start a node. */
  const hasGateway = $derived(cluster.gateway !== null);
  // The dialog stays with the change that it was opened for, so this reads the prop only once.
  const { kind, name } = untrack(() => change);
  /** Whether a request is under way, and why the last one has failed. */
  const attempt = new Attempt();

  /** From this number of members on, the plan lists only those whose share changes. */
  const LONG_PLAN = 10;

  /** What the dialog asks for next. After `begun`, it only shows the progress. */
  let step = $state<'add' | 'remove' | 'begun'>(kind === 'remove' ? 'remove' : 'add');
  let address = $state('');
  let zone = $state('');
  /** The name that the user has typed to confirm a removal by force. */
  let typedName = $state('');
  /** Whether the member that leaves is the only one to hold some keys. */
  let hasLastCopies = $state(false);
  /** The name of the new member, once it has been added. */
  let addedName = $state('');
  let plan = $state.raw<Plan | null>(null);

  /** A member that does not answer cannot hand over its data, and can only be removed by force. */
  const needsForce = $derived(step === 'remove' && diagnosisOf(name)?.presence === 'silent');
  const lacksConfirmation = $derived(plan !== null && needsForce && typedName !== name);
  /** Whether no data moves any more, and the report lists the added member, or no longer lists the one that leaves. */
  const isComplete = $derived.by(() => {
    if (latest.topology.progress) return false;
    return kind === 'add' ? diagnosisOf(addedName) !== undefined : diagnosisOf(name) === undefined;
  });

  /** What the cluster gives up with the member that leaves. The latest report may not list its successor yet. */
  const loss = $derived.by(() => {
    if (step !== 'remove') return '';

    const members = new Set(stayingMembers(latest.topology));
    if (addedName) members.add(addedName);
    return lossByRemoval([...members], name, latest.topology.settings['replicas']!);
  });

  /** Under `kv play`, the main button starts a node, until the user types an address. */
  const offersOnlyStart = $derived(hasGateway && step === 'add' && !address);
  const submitLabel = $derived.by(() => {
    if (!plan) return 'Show the plan';
    return step === 'add' ? 'Add it' : `Remove ${name}`;
  });

  /** The words of the `kv` command that carries out this step. */
  const command = $derived.by(() => {
    if (step === 'add') return ['members', 'add', address];
    return needsForce ? ['members', 'remove', name, '--force'] : ['members', 'remove', name];
  });

  // A removal needs no input, so its plan is shown as soon as the dialog opens. `untrack` makes this run only once.
  $effect(() => {
    untrack(() => {
      if (step === 'remove') void attempt.run(showPlan);
    });
  });

  function diagnosisOf(memberName: string) {
    return latest.diagnosis.members.find((member) => member.name === memberName);
  }

  function rowsOf({ members }: Plan): Plan['members'] {
    if (members.length < LONG_PLAN) return members;
    return members.filter((member) => member.partitions_before !== member.partitions_after);
  }

  function isSoleHolder({ sole_holder_of }: ListedMember): boolean {
    return sole_holder_of.partitions + sole_holder_of.causal_shards > 0;
  }

  async function showPlan() {
    const query =
      step === 'add'
        ? `add=${encodeURIComponent(address)}&zone=${encodeURIComponent(zone)}`
        : `remove=${encodeURIComponent(name)}&force=${needsForce}`;

    const { members } = await call<{ members: ListedMember[] }>('v1/members');
    hasLastCopies = members.some((member) => member.name === name && isSoleHolder(member));

    plan = await call<Plan>(`v1/plan?${query}`);
  }

  async function carryOutStep() {
    if (step === 'add') {
      const member = await call<{ name: string }>('v1/members', 'POST', { address });
      addedName = member.name;
    } else {
      await call(`v1/members/${encodeURIComponent(name)}?force=${needsForce}`, 'DELETE');
    }

    cluster.mark(step === 'add' ? `${addedName} added` : `${name} leaves`);
    await goToNextStep();
  }

  async function startNode() {
    addedName = await cluster.startNode();
    await goToNextStep();
  }

  /** Goes on to the next step, once the current one has been carried out. */
  async function goToNextStep() {
    plan = null;
    if (step === 'add' && kind === 'replace') {
      step = 'remove';
      await showPlan();
    } else {
      step = 'begun';
    }
  }

  function submit(event: SubmitEvent) {
    event.preventDefault();
    void attempt.run(plan ? carryOutStep : showPlan);
  }
</script>

<Dialog title={{ add: 'Add a member', replace: `Replace ${name}`, remove: `Remove ${name}` }[kind]} {close}>
  <form class="stack" onsubmit={submit}>
    {#if addedName}
      <p>
        {addedName} is a member now.
        {#if kind === 'add' && membersInNoShard(latest.topology).includes(addedName)}
          It is in no shard of causal, and stores none of those keys until it joins one, as it does if you reshard.
        {/if}
      </p>
    {/if}
    {#if step === 'add'}
      {#if hasGateway}
        <button type="button" class="main" disabled={attempt.isBusy} onclick={() => attempt.run(startNode)}>
          Start a node and add it
        </button>
      {/if}
      <p>
        {hasGateway ? 'Or start one yourself' : 'Start the new node'} with an empty data folder, and enter its address.
      </p>
      <Command words={['node', '--listen', address || 'HOST:PORT']} />
      <div class="row" oninput={() => (plan = null)}>
        <input
          class="grow"
          aria-label="Address"
          placeholder="HOST:PORT"
          required
          readonly={attempt.isBusy}
          bind:value={address} />
        <input
          class="grow"
          aria-label="Zone"
          placeholder="Its zone, for the plan"
          readonly={attempt.isBusy}
          bind:value={zone} />
      </div>
    {:else if step === 'remove' && name === latest.seen_by && !hasGateway}
      <p>{name} serves this console. Use another member to see the end of its removal.</p>
    {/if}

    {#if plan}
      <table aria-label="Plan">
        <thead>
          <tr>
            <th>Member</th>
            <th class="number">Partitions now</th>
            <th class="number">Afterwards</th>
            <th class="number">Keys to get</th>
          </tr>
        </thead>
        <tbody>
          {#each rowsOf(plan) as row, index (index)}
            <tr>
              <td>{row.name}</td>
              {#each [row.partitions_before, row.partitions_after, row.keys_to_copy] as number, column (column)}
                <td class="number">{number?.toLocaleString('en') ?? '–'}</td>
              {/each}
            </tr>
          {/each}
        </tbody>
      </table>
      {#if loss}<p class="problem">{loss}</p>{/if}
      {#if plan.warning}<p class="problem">{plan.warning}</p>{/if}
      {#if needsForce && hasLastCopies}
        <p class="problem">
          No reachable member has some of the keys of {name}. Start one that has them. To give them up, see “Lost
          majority” in the runbook.
        </p>
      {:else if needsForce}
        <label class="problem stack">
          {name} is silent, so it cannot hand over its data. Writes that only it has confirmed will be lost. Type its name
          to remove it by force.
          <input bind:value={typedName} />
        </label>
      {/if}
      <Command words={command} />
    {/if}

    <AttemptError {attempt} />
    <p role="status">
      {#if step === 'begun' && isComplete}
        <b class="good">The change is complete.</b>
        {name && !hasGateway ? `You can switch ${name} off.` : ''}
      {:else if step === 'begun' || latest.topology.progress}
        In progress: {latest.topology.progress ?? 'waiting for the next report'}.
      {/if}
    </p>
    {#if step !== 'begun' && !offersOnlyStart}
      <button class="main" disabled={attempt.isBusy || lacksConfirmation}>
        {submitLabel}
      </button>
    {/if}
  </form>
</Dialog>
