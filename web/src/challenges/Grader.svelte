<script lang="ts" module>
  /** What the teacher enters. */
  export type GradingList = {
    /** The names and links that the teacher has pasted. */
    links: string;
    /** The texts of the challenges that the teacher has written. */
    ownChallenges: string;
    /** Each student's name selects a variant of a challenge. If this is set, a link must solve that very variant. */
    needsVariants: boolean;
  };
</script>

<script lang="ts">
  // The page on which a teacher grades homework. Students solve challenges, which are puzzles on a simulated cluster,
  // and hand in links that contain their moves. The teacher pastes the links here, and `Grading` plays each one again.
  // The result is a table of students by challenges. Nothing leaves the browser.
  import { untrack } from 'svelte';
  import type { SavedForm } from '../saved/form.svelte';
  import FormHeader from '../saved/FormHeader.svelte';
  import { CHALLENGES, textOf } from '../state/course';
  import { download } from '../state/export-files';
  import { count, messageOf } from '../state/format';
  import { toCsv } from './grade-csv';
  import { tabulate, VERDICTS, type Row } from './grade-table';
  import { Grading, type Graded } from './grading';
  import SetHomework from './SetHomework.svelte';
  import { submissions, type Submission } from './submissions';

  const { list }: { list: SavedForm<GradingList> } = $props();
  const { links, ownChallenges, needsVariants } = $derived(list.values);

  // The page has one list for as long as it lives.
  untrack(() => list).saveChanges(() => ({
    kind: 'grades',
    title: 'Solutions to grade',
    detail: count(links.split('\n').filter((line) => line.trim()).length, 'line'),
  }));

  /** What the teacher enters waits for the button Grade. A saved list is graded at once. */
  let isEditing = $state(false);
  let graded = $state.raw<Graded[]>([]);
  let error = $state('');

  const submitted = $derived(isEditing ? [] : submissions(links));
  const table = $derived(tabulate(graded));
  const noted = $derived(table.rows.filter(({ verdict }) => verdict !== 'solved'));
  const summary = $derived(VERDICTS.flatMap(describeCount).join(', '));

  // Grades must not outlive the texts that they are about, so each change stops the grading and clears the table.
  $effect(() => {
    if (submitted.length === 0) return;

    const stopper = new AbortController();
    void gradeAll(submitted, ownChallenges, needsVariants, stopper.signal);
    return () => {
      stopper.abort();
      graded = [];
    };
  });

  async function gradeAll(all: Submission[], teacherText: string, onlyVariants: boolean, stopped: AbortSignal) {
    error = '';
    try {
      const builtIn = await Promise.all(CHALLENGES.map(textOf));
      if (stopped.aborted) return;

      const grading = new Grading(teacherText, builtIn, onlyVariants);
      stopped.addEventListener('abort', () => grading.close());
      await grading.checkTexts();

      for (const submission of all) {
        const next = await grading.grade(submission);
        if (stopped.aborted) return;
        graded = [...graded, next];
      }
    } catch (thrown) {
      if (stopped.aborted) return;

      error = `Nothing was graded, because a challenge cannot be played. ${messageOf(thrown)}`;
      isEditing = true;
    }
  }

  function edit() {
    isEditing = true;
    error = '';
  }

  function grade() {
    isEditing = false;
  }

  /** How many rows have a verdict, as in "3 solved". Nothing if there are none. */
  function describeCount(verdict: Row['verdict']): string[] {
    const matching = table.rows.filter((row) => row.verdict === verdict);
    return matching.length > 0 ? [`${matching.length} ${verdict}`] : [];
  }

  function toneOf({ verdict }: Row): string {
    if (verdict === 'solved') return 'new';
    return verdict === 'flagged' ? 'old' : 'failed';
  }
</script>

<main>
  <FormHeader form={list}>Set and grade homework</FormHeader>
  <SetHomework />
  <h2>Grade solutions</h2>
  <p>The moves in each link are played in your copy of its challenge. Nothing leaves this browser.</p>
  <label>
    Links for any challenges, one on each line, with the student’s name or code before it
    <textarea class="script links" rows="5" spellcheck="false" bind:value={list.values.links} oninput={edit}></textarea>
  </label>
  <label>
    Your own challenges, if you have set any, one after the other
    <textarea class="script" rows="2" spellcheck="false" bind:value={list.values.ownChallenges} oninput={edit}
    ></textarea>
  </label>
  <label class="option">
    <input type="checkbox" bind:checked={list.values.needsVariants} onchange={edit} /> Accept only each student’s own variant
  </label>
  <div class="actions">
    <button class="main" disabled={!links.trim()} onclick={grade}>Grade</button>
    {#if graded.length < submitted.length}
      <progress aria-label="Links graded" value={graded.length} max={submitted.length}></progress>
    {:else if graded.length > 0}
      <button class="plain-button" onclick={() => download('grades', 'csv', toCsv(table))}>Export CSV</button>
    {/if}
    <span role="status">
      {summary}
    </span>
  </div>
  {#if error}<p class="failed" role="alert">{error}</p>{/if}
  {#if table.students.length > 0}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
    <div class="table" tabindex="0" role="group" aria-label="Grades">
      <table>
        <thead>
          <tr>
            <th>Student</th>{#each table.challenges as title (title)}<th>{title}</th>{/each}
          </tr>
        </thead>
        <tbody>
          {#each table.students as { name, cells, unreadable }, index (index)}
            <tr>
              <th scope="row" class="name">
                {name}
                {#if unreadable > 0}<small class="failed">{count(unreadable, 'unreadable link')}</small>{/if}
              </th>
              {#each cells as row, index (index)}
                <td>
                  {#if row === undefined}–
                  {:else if row.verdict === 'rejected'}<span class="failed">rejected</span>
                  {:else}
                    <a class="link {toneOf(row)}" href={row.fragment} target="_blank">
                      {row.verdict}
                    </a>
                    <small>{count(row.moves ?? 0, 'move')}, {count(row.hints, 'hint')}</small>
                  {/if}
                </td>
              {/each}
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
  {/if}
  {#if noted.length > 0}
    <ul aria-label="Links that do not count">
      {#each noted as row, index (index)}
        <li class="reason">
          Line {row.line}{row.name && `, ${row.name}`}: <span class={toneOf(row)}>{row.verdict}</span>. {row.reason}
        </li>
      {/each}
    </ul>
  {/if}
</main>

<style>
  main {
    display: grid;
    flex: 1;
    grid-auto-rows: max-content;
    grid-template-columns: minmax(0, 54em);
    place-content: start center;
    gap: 14px;
    padding: var(--edge);
    overflow-y: auto;
  }
  h2 {
    font-size: 1.15em;
  }
  label {
    display: grid;
    gap: 4px;
    font-size: var(--small);
    font-weight: 600;
  }
  .links {
    white-space: pre;
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 12px;
  }
  .plain-button {
    padding: 0.7em 1.25em;
  }
  .option {
    display: flex;
    align-items: center;
    gap: 8px;
  }
  .table {
    overflow-x: auto;
  }
  small {
    display: block;
    color: var(--soft);
  }
  table,
  ul {
    width: 100%;
    border-collapse: collapse;
    font-size: var(--small);
  }
  th,
  td {
    padding: 6px 12px 6px 0;
    border-bottom: 1px solid var(--line);
    text-align: left;
    vertical-align: top;
  }
  .name,
  .reason {
    min-width: 5em;
    overflow-wrap: anywhere;
  }
  .new,
  .old,
  .failed {
    color: var(--tone);
    font-weight: 600;
  }
</style>
