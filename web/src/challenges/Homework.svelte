<script lang="ts">
  // Asks a student for the name that chooses their variant of a challenge, and then shows it.
  import { openChallengeAs } from '../figure/open';
  import { isHomework } from '../state/address';
  import type { Figure } from '../figure/state.svelte';
  import { STUDENT_MAX } from './solution';

  const { figure, student }: { figure: Figure; student: string } = $props();
  let name = $state('');
  /** A solution without a name would not count, so the dialog stays until there is one. */
  let hasName = false;

  function start() {
    hasName = true;
    openChallengeAs(figure, name.trim());
  }

  function reopenUnlessNamed(dialog: HTMLDialogElement) {
    if (!hasName) dialog.showModal();
  }
</script>

{#if student}
  <p>This is the variant for <b>{student}</b>. When it is over, Hand in gives a link for your teacher.</p>
{:else if isHomework()}
  <dialog
    class="modal"
    aria-labelledby="homework"
    onclose={({ currentTarget }) => reopenUnlessNamed(currentTarget)}
    oncancel={(event) => event.preventDefault()}
    {@attach (dialog) => dialog.showModal()}>
    <h2 id="homework">Homework</h2>
    <p>You get your own variant of this challenge. Your solution counts only for the name that you enter here.</p>
    <form method="dialog" onsubmit={start}>
      <label>
        Your name, or the code from your teacher
        <input required pattern=".*\S.*" maxlength={STUDENT_MAX} autocomplete="name" bind:value={name} />
      </label>
      <button class="main">Start</button>
    </form>
  </dialog>
{/if}

<style>
  b {
    color: var(--ink);
  }
  dialog.modal form {
    align-items: end;
  }
  label {
    display: grid;
    flex: 1;
    gap: 6px;
  }
  .main {
    padding-block: 0.3em;
  }
</style>
