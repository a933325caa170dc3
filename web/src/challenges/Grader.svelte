<script lang="ts">
  // The page on which a teacher grades homework. Students solve challenges, which are puzzles on a simulated cluster,
  // and hand in links that contain their moves. The teacher pastes the links here, and `Grading` plays each one again.
  // The result is a table of students by challenges. Nothing leaves the browser.
  import { onDestroy, untrack } from 'svelte';
  import { CHALLENGES, textOf } from '../state/course';
  import { download } from '../state/export-files';
  import { count, messageOf } from '../state/format';
  import { submissions, tabulate, toCsv, type Row } from './grade-table';
  import { Grading } from './grading';
  import SetHomework from './SetHomework.svelte';

  const { script }: { script: string } = $props();

  const RESULTS = ['solved', 'not solved', 'rejected'] as const;

  /** The texts of the challenges that the teacher has written. `script` gives only their initial value. */
  let ownChallenges = $state(untrack(() => script));
  let links = $state('');
  /** Each student's name selects a variant of a challenge. If this is set, a link must solve that very variant. */
  let needsVariants = $state(true);
  let rows = $state.raw<Row[]>([]);
  /** How many rows there will be when all links are graded. */
  let linkCount = $state(0);
  let error = $state('');
  let grading: Grading | undefined;

  const table = $derived(tabulate(rows));
  const unsolvedRows = $derived(rows.filter(({ result }) => result !== 'solved'));
  const summary = $derived(linkCount > 0 ? `Links: ${RESULTS.map(describeCount).join(', ')}` : '');

  onDestroy(reset);

  /** How many links have a result, as in "3 solved". */
  function describeCount(result: Row['result']): string {
    const matching = rows.filter((row) => row.result === result);
    return `${matching.length} ${result}`;
  }

  /** Stops grading, and clears the table. Grades must not outlive the texts that they are about. */
  function reset() {
    grading?.close();
    grading = undefined;
    rows = [];
    linkCount = 0;
    error = '';
  }

  async function grade() {
    try {
      const builtIn = await Promise.all(CHALLENGES.map(textOf));
      const submitted = submissions(links);
      reset();

      const current = new Grading(ownChallenges, builtIn, needsVariants);
      grading = current;
      linkCount = submitted.length;
      await current.checkTexts();

      for (const submission of submitted) {
        const row = await current.grade(submission);
        // The teacher may have changed a text or started again in the meantime.
        if (current !== grading) return;
        rows = [...rows, row];
      }
    } catch (thrown) {
      linkCount = 0;
      error = `Nothing was graded, because a challenge cannot be played. ${messageOf(thrown)}`;
    }
  }
</script>

<main>
  <h1>Set and grade homework</h1>
  <SetHomework />
  <h2>Grade solutions</h2>
  <p>The moves in each link are played in your copy of its challenge. Nothing leaves this browser.</p>
  <label>
    Links for any challenges, one on each line, with the student’s name or code before it
    <textarea class="script links" rows="5" spellcheck="false" bind:value={links} oninput={reset}></textarea>
  </label>
  <label>
    Your own challenges, if you have set any, one after the other
    <textarea class="script" rows="2" spellcheck="false" bind:value={ownChallenges} oninput={reset}></textarea>
  </label>
  <label class="option">
    <input type="checkbox" bind:checked={needsVariants} onchange={reset} /> Accept only each student’s own variant
  </label>
  <div class="actions">
    <button class="main" disabled={!links.trim()} onclick={grade}>Grade</button>
    {#if rows.length < linkCount}
      <progress aria-label="Links graded" value={rows.length} max={linkCount}></progress>
    {:else if linkCount > 0}
      <button class="plain-button" onclick={() => download('grades', 'csv', toCsv(table))}>Export CSV</button>
    {/if}
    <span role="status">
      {summary}
    </span>
  </div>
  {#if error}<p class="failed" role="alert">{error}</p>{/if}
  {#if table.challenges.length > 0}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
    <div class="table" tabindex="0" role="group" aria-label="Grades">
      <table>
        <thead>
          <tr>
            <th>Student</th>{#each table.challenges as title (title)}<th>{title}</th>{/each}
          </tr>
        </thead>
        <tbody>
          {#each table.students as { name, cells }, index (index)}
            <tr>
              <th scope="row" class="name">{name}</th>
              {#each cells as row, index (index)}
                <td>
                  {#if row === undefined}–
                  {:else if row.result === 'rejected'}<span class="failed">rejected</span>
                  {:else}
                    <a class="link {row.result === 'solved' ? 'new' : 'failed'}" href={row.fragment} target="_blank">
                      {row.result}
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
  {#if unsolvedRows.length > 0}
    <ul aria-label="Links that do not count">
      {#each unsolvedRows as { line, name, result, reason }, index (index)}
        <li class="reason">Line {line}{name && `, ${name}`}: <span class="failed">{result}</span>. {reason}</li>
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
  .failed {
    color: var(--tone);
    font-weight: 600;
  }
</style>
