<script lang="ts">
  // Asks a student for the name that chooses their variant of a challenge, and then shows it.
  import { openChallengeAs } from '../figure/open';
  import { layer } from '../input/layers';
  import { isHomework } from '../state/address';
  import type { Figure } from '../figure/state.svelte';
  import { STUDENT_MAX } from './solution';

  const { figure, student }: { figure: Figure; student: string } = $props();
  let name = $state('');
  /** Whether another student has taken the place of the one whose variant is shown. */
  let isNameWanted = $state(false);
  let hasName = false;

  function start() {
    hasName = true;
    isNameWanted = false;
    void openChallengeAs(figure, name.trim());
  }

  /** A solution without a name would not count, so the dialog stays until there is one. */
  function closeIfNamed(dialog: HTMLDialogElement) {
    if (student) isNameWanted = false;
    else if (!hasName) dialog.showModal();
  }
</script>

{#if student}
  <p>
    This is the variant for <b>{student}</b>. When it is over, Hand in gives a link for your teacher.
    <button class="link" onclick={() => (isNameWanted = true)}>Give another name</button>
  </p>
{/if}
{#if student ? isNameWanted : isHomework()}
  <dialog
    class="modal"
    aria-labelledby="homework"
    onclose={({ currentTarget }) => closeIfNamed(currentTarget)}
    oncancel={(event) => student || event.preventDefault()}
    {@attach layer(() => (isNameWanted = false))}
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
