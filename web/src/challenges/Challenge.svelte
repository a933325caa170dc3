<script lang="ts">
  // The panel of a challenge, a puzzle on a simulated cluster. The goal and the buttons at the bottom stay in view, and
  // all between them scrolls. `game.board` says how the game stands. There are three kinds of challenge:
  // - The player makes moves, such as crashing servers, until the goal is reached. `par` is a good number of moves.
  // - The same, with a rule of the protocol switched off. After winning, the player can replay the moves with the
  //   rule back on, to see that it prevents the harm.
  // - The player sets sliders, and these settings must survive a number of `attacks`.
  import type { Text } from 'kv-wasm';
  import { tick } from 'svelte';
  import Rich from '../lessons/Rich.svelte';
  import Slider from '../figure/Slider.svelte';
  import { count } from '../state/format';
  import type { Figure } from '../figure/state.svelte';
  import type { Game } from './game.svelte';
  import { openChallenge } from '../figure/open';
  import { turnTo, urlOf } from '../state/address';
  import { CHALLENGES } from '../state/course';
  import CopyLink from './CopyLink.svelte';
  import Homework from './Homework.svelte';
  import Moves from './Moves.svelte';
  import { homeworkUrl } from './solution';

  const { figure, game, text }: { figure: Figure; game: Game; text: Text } = $props();
  const {
    goal,
    parts: subgoals,
    rule: disabledRule,
    par,
    hints,
    made: movesMade,
    sliders,
    attacks,
    status,
    verdict,
    takeaway,
  } = $derived(game.board);
  const [attacksSurvived, attacksNeeded] = $derived(attacks);
  /** Whether the player chooses settings that must survive attacks, instead of making moves. */
  const hasAttacks = $derived(attacksNeeded > 0);
  /** Whether the player's moves are being replayed with the rule that the challenge had switched off. */
  const isReplay = $derived(game.core === 'correct');
  const isOver = $derived(status === 'solved' || isReplay);
  /** Whether the moves also win in the replay, so that they did not depend on the missing rule. */
  const winsDespiteRule = $derived(isReplay && status === 'solved');

  const score = $derived(`${count(movesMade.length, hasAttacks ? 'change' : 'move')}, par ${par}`);
  const shownHints = $derived(isOver ? [] : hints.slice(0, game.hintsShown));
  const shownVerdict = $derived.by(() => {
    if (!isReplay) return verdict;
    if (winsDespiteRule) return 'These moves win with the rule, too, so they do not show why it is needed.';
    return verdict || 'With the rule back, the same moves fail.';
  });
  const handInAdvice = $derived.by(() => {
    const name = game.solution.student ? 'your name' : 'no name';
    return `Send it to your teacher. It has your moves, your number of hints, and ${name}.`;
  });

  /** The challenge after this one, if this is a built-in one. */
  const nextChallenge = $derived(figure.entry && CHALLENGES[CHALLENGES.indexOf(figure.entry) + 1]);
  let body: HTMLElement;

  // When the challenge is over, its result comes into view.
  $effect(() => {
    if (!isOver) return;
    body.scrollTo(0, 0);
    const goalBox = body.previousElementSibling;
    goalBox?.scrollIntoView({ block: 'nearest' });

    // The button that had the focus is gone, so the focus moves to the main button of the result, or else to the body.
    if (document.hasFocus()) {
      const successor = body.querySelector<HTMLElement>('.main') ?? body;
      successor.focus({ preventScroll: true });
    }
  });

  /** The main button of a challenge with attacks: it runs them, or shows the one that has succeeded again. */
  function attackOrRewind() {
    if (status === 'failed') game.rewind();
    else void game.attack();
  }

  async function showNextHint() {
    game.askForHint();
    // Wait until the new hint is on the page.
    await tick();
    body.querySelector('.hint:last-child')?.scrollIntoView({ block: 'nearest' });
  }
</script>

<article data-status={status} aria-busy={game.unansweredCalls > 0}>
  <h1>{text.title}</h1>
  <div class="goal {status}">
    <p>
      <b>{status === 'solved' ? '✓ Solved:' : 'Goal:'}</b>
      <Rich text={goal} /> <small title="Par is the length of a good solution.">{score}</small>
    </p>
    {#if subgoals.length > 0 && status !== 'solved'}
      <ul class="parts" aria-label="Parts of the goal">
        {#each subgoals as [subgoal, isReached], index (index)}
          <li class:new={isReached}>
            <span role="img" aria-label={isReached ? 'Done:' : 'To do:'}>{isReached ? '✓' : '○'}</span>
            {subgoal}
          </li>
        {/each}
      </ul>
    {/if}
    <p class="verdict" role="status">{shownVerdict}</p>
    {#if isOver}
      <div class="bar hand-in">
        <CopyLink label="Hand in" link={async () => urlOf('page', await figure.fragment())} advice={handInAdvice} />
      </div>
    {/if}
  </div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (it scrolls) -->
  <div class="body scrolls" tabindex="0" role="group" aria-label="The challenge" bind:this={body}>
    <Homework {figure} student={game.solution.student} />
    {#if !isOver}
      {#each text.introduction as paragraph, index (index)}<p><Rich text={paragraph} /></p>{/each}
    {:else if takeaway && !winsDespiteRule}
      <p class="takeaway"><Rich text={takeaway} /></p>
    {/if}
    {#if disabledRule}<p class="rule" class:back={isReplay}>
        <b>{isReplay ? 'Back on:' : 'Switched off:'}</b>
        {disabledRule}
      </p>{/if}
    <div class="hints" aria-live="polite">
      {#each shownHints as hint, index (index)}
        <p class="hint"><b>Hint {index + 1}:</b> <Rich text={hint} /></p>
      {/each}
    </div>
    {#if isOver}
      <div class="onward">
        {#if disabledRule && !isReplay}
          <button class="main" onclick={() => openChallenge(figure, game.solution, { core: 'correct' })}>
            Replay against the correct core
          </button>
        {:else if nextChallenge}<button class="main" onclick={() => turnTo(`#challenge/${nextChallenge.name}`)}>
            Next: {nextChallenge.title}
          </button>{/if}
      </div>
    {:else if !hasAttacks}
      <Moves {game} />
    {/if}
    {#if hasAttacks}
      <div class="sliders">
        {#each sliders as slider (slider.name)}<Slider adjuster={figure} {slider} />{/each}
      </div>
    {:else if movesMade.length > 0}
      <ol aria-label="Your moves">
        {#each movesMade as { description, effects }, index (index)}
          <li>
            <b>{description}.</b>{#each effects as { text, tone }, index (index)}<span class:harm={tone === 'old'}>
                {` ${text}`}
              </span>{/each}
          </li>
        {/each}
      </ol>
    {/if}
  </div>
  {#if hasAttacks && !isOver}
    <div class="bar attack">
      <button class="main" aria-disabled={game.isAttacking} onclick={attackOrRewind}>
        {status === 'failed' ? 'Watch it again' : `Run ${count(attacksNeeded, 'attack')}`}
      </button>
      <progress aria-label="Attacks survived" value={attacksSurvived} max={attacksNeeded}></progress>
      <span>{attacksSurvived} survived</span>
    </div>
  {/if}
  <div class="bar">
    {#if isReplay}
      <button class="plain-button" onclick={() => openChallenge(figure, game.solution, { core: 'as_written' })}>
        Switch the rule off again
      </button>
    {:else}
      <button class="plain-button" aria-disabled={movesMade.length === 0} onclick={() => game.undo(1)}>Undo</button>
    {/if}
    {#if hints.length > 0 && !isOver}
      <button class="plain-button" onclick={showNextHint}>
        Hint {Math.min(game.hintsShown + 1, hints.length)} of {hints.length}
      </button>
    {/if}
    {#if !game.solution.student}
      <CopyLink
        label="Set as homework"
        link={() => homeworkUrl(figure.script)}
        advice="Send it to your students, and paste the links that they hand in into “Grade solutions”." />
      <a class="link" href="#grade">Grade solutions</a>
    {/if}
  </div>
</article>

<style>
  article {
    --gap: 0.65em;
    display: flex;
    flex-direction: column;
    gap: var(--gap);
    min-height: 0;
    flex: auto;
    font-size: max(14px, 0.78em);
    line-height: 1.4;
  }
  h1 {
    font-size: calc(0.8 * var(--heading));
  }
  b {
    color: var(--tone, var(--ink));
    font-weight: 700;
  }
  .goal {
    padding: 0.55em 0.8em;
    border: 1.5px solid var(--tone, var(--ink));
    border-radius: 0.7em;
    background: var(--card);
    font-weight: 600;
  }
  .solved {
    --tone: var(--new);
    background: var(--new-soft);
  }
  small {
    color: var(--soft);
    font-weight: 400;
    white-space: nowrap;
  }
  .parts {
    display: flex;
    flex-wrap: wrap;
    column-gap: 1em;
    font-size: 0.92em;
    font-weight: 400;
  }
  .parts .new {
    color: var(--tone);
    font-weight: 600;
  }
  .verdict {
    color: var(--tone, var(--new));
  }
  .body {
    display: grid;
    flex: auto;
    align-content: start;
    gap: var(--gap);
    margin: -4px -5px;
    padding: 4px 5px;
    color: var(--soft);
    outline-offset: -3px;
  }
  .hints {
    display: grid;
    gap: var(--gap);
  }
  .hints:not(:has(p)) {
    margin-top: calc(-1 * var(--gap));
  }
  .hint,
  .rule,
  .takeaway {
    padding-left: 0.7em;
    border-left: 3px solid var(--tone, var(--wire));
  }
  .rule {
    --tone: var(--old);
  }
  .back,
  .takeaway {
    --tone: var(--new);
  }
  .takeaway {
    color: var(--ink);
    font-weight: 600;
  }
  .main {
    display: inline-block;
    flex: none;
    padding: 0.45em 1em;
  }
  ol {
    padding-left: 1.9em;
    font-size: 0.9em;
    list-style: decimal;
  }
  .bar {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 6px;
  }
  .hand-in {
    margin-top: 0.4em;
  }
  .attack {
    gap: 10px;
    font-variant-numeric: tabular-nums;
  }
  progress {
    flex: 1;
    width: 0;
    accent-color: var(--new);
  }
  [aria-disabled='true'] {
    opacity: 0.45;
  }
</style>
