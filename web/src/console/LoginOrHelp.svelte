<script lang="ts">
  // What the console shows while it has no report: a login, an error, or how to get a cluster.
  import type { Snippet } from 'svelte';
  import { findConsole } from '../state/kv-play';
  import { call, canBeToken, session, type Login } from './api';
  import { Attempt } from './attempt.svelte';
  import type { Cluster, GatewayState } from './cluster.svelte';
  import { ACTS, type Verb } from '../stage/acts';
  import { handOf } from './hand';
  import AttemptError from './AttemptError.svelte';

  interface Props {
    cluster: Cluster;
    /** Connects with the login that the user has entered. */
    connect: (login: Login) => Promise<void>;
    children: Snippet;
  }
  const { cluster, connect, children }: Props = $props();
  const attempt = new Attempt();
  let user = $state('');
  let password = $state('');

  // Under `kv play`, the console of the nodes has an origin of its own.
  $effect(() => {
    if (cluster.servedBy !== 'none') return;
    void redirectToPlayConsole();
  });

  async function redirectToPlayConsole() {
    const address = await findConsole('../');
    if (address) location.replace(address);
  }

  /** The nodes of `kv play` that are not running, each with the act that brings it back. */
  function haltedNodes({ nodes }: GatewayState): { name: string; verb: Verb }[] {
    return Object.entries(nodes)
      .filter(([, state]) => state !== 'running')
      .map(([name, state]) => ({ name, verb: state === 'paused' ? 'wake' : 'start' }));
  }

  function revive(name: string, verb: Verb) {
    const inspectNothing = () => {};
    handOf(cluster, attempt, inspectNothing).make(verb, name);
  }

  function logIn(event: SubmitEvent) {
    event.preventDefault();
    void attempt.run(async () => connect(await enteredLogin()));
  }

  async function enteredLogin(): Promise<Login> {
    // A token that the node has refused must not come along with the next attempt.
    session.login = null;

    if (user) {
      const { token } = await call<{ token: string }>('v1/auth/login', 'POST', { user, password });
      return { user, token };
    }

    // Without a user, the field of the password holds a token.
    const token = password.trim();
    if (!canBeToken(token)) throw new Error('that is not a token; to log in with a password, enter its user, too');
    return { user, token };
  }
</script>

<main class="stack">
  {#if cluster.servedBy === 'none'}
    <h1>See a real cluster</h1>
    <p>Every node of kv serves this console. Open the address of any node in your browser.</p>
    <p><code>kv play</code> starts three nodes on your machine, which you can kill, pause and cut off.</p>
    <p><b>Open report</b> shows a file from <code>kv report</code>. It stays in your browser.</p>
  {:else if cluster.servedBy === 'login'}
    <h1>Log in</h1>
    <form class="stack" onsubmit={logIn}>
      <label class="stack">User <input autocomplete="username" bind:value={user} /></label>
      <label class="stack">
        Password <input type="password" autocomplete="current-password" required bind:value={password} />
      </label>
      <p class="hint">
        You need the role view or root. To use a token, leave the user empty, and enter it as the password.
      </p>
      <button class="main" disabled={attempt.isBusy}>Log in</button>
    </form>
    <AttemptError {attempt} />
  {:else}
    <h1>Waiting for the cluster</h1>
  {/if}

  {#if cluster.failure && cluster.servedBy !== 'none' && !attempt.error}
    <p class="problem" role="alert">{cluster.failure}</p>
  {/if}
  {#if cluster.gateway && cluster.failure && cluster.servedBy !== 'login'}
    <div class="row">
      {#each haltedNodes(cluster.gateway) as { name, verb } (name)}
        <button class="plain-button" onclick={() => revive(name, verb)}>{ACTS[verb].label} {name}</button>
      {/each}
    </div>
  {/if}
  {@render children()}
</main>

<style>
  main {
    --justify: start;
    width: min(460px, 100%);
    margin: 10vh auto 0;
    padding: var(--edge);
    overflow-y: auto;
    font-size: 16px;
  }
  label {
    gap: 2px;
  }
</style>
