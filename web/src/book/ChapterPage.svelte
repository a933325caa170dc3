<script lang="ts">
  // The page of a chapter: its sections, its challenges, and links to the previous and the next chapter.
  import Sources from '../lessons/Sources.svelte';
  import { toursOf, type Manual } from '../manual/manual';
  import { CHAPTERS, CHALLENGES, sectionOf } from '../state/course';
  import Banner from './Banner.svelte';
  import type { Chapter } from './outline';
  import { inline, paragraphs } from './prose';
  import StepText from './StepText.svelte';

  const { chapter, manual }: { chapter: Chapter; manual: Manual } = $props();
  const { number, title, summary, sections } = $derived(chapter);

  /** Chapters are numbered from 1. */
  const chapterIndex = $derived(number - 1);
  const challenges = $derived(CHALLENGES.filter((challenge) => challenge.chapter === chapterIndex));
  const previous = $derived(CHAPTERS[chapterIndex - 1]);
  const next = $derived(CHAPTERS[chapterIndex + 1]);
  /** A playground is a cluster to play with. Unlike other lessons, it has no references to papers. */
  const opensWithPlayground = $derived(!sections[0]?.played.references);
  /** The playground follows the last chapter. */
  const nextAddress = $derived(next ? `${next.folder}/` : '#play');
</script>

{#snippet sectionLinks()}<nav class="sections" aria-label="Sections">
    {#each sections as { lesson } (lesson.name)}<a href="#{lesson.name}">{lesson.terms[0] ?? lesson.title}</a>{/each}
  </nav>{/snippet}

<Banner />
<main class="reader">
  <p class="kicker">Chapter {number}</p>
  <h1>{title}</h1>
  <p class="summary">{summary}</p>
  <!-- The links to the sections come first, or else right after the playground. -->
  {#if !opensWithPlayground}{@render sectionLinks()}{/if}
  {#each sections as { markdownBefore, hasGuess, lesson, played, anchors, firstFigure } (lesson.name)}
    {@const { steps, references } = played}
    {@const tours = toursOf(manual, sectionOf(lesson))}
    {@html paragraphs(markdownBefore)}
    <section id={lesson.name}>
      {#each anchors as id (id)}<span {id} class="anchor"></span>{/each}
      <h2><a href="#{lesson.name}">{lesson.terms[0] ?? lesson.title}</a></h2>
      {#if references}<p class="question">{lesson.title}</p>{/if}
      {#each references?.about ?? [] as paragraph, index (index)}<p>{@html inline(paragraph)}</p>{/each}

      {#each steps as step, index (index)}<StepText
          name={lesson.name}
          hasGuess={hasGuess && index === 0}
          {step}
          number="{number}.{firstFigure + index}" />{/each}
      {#if references || tours.length > 0}
        <div class="notes">
          {#if references?.unlike}<p><b>Where kv differs.</b> {@html inline(references.unlike)}</p>{/if}
          {#if tours.length > 0}
            <p>
              <b>In the tour of the code:</b>
              {#each tours as { text, address }, index (address)}{index > 0 ? ', ' : ''}<a
                  class="link"
                  href="../{address}">
                  {text}
                </a>{/each}
            </p>
          {/if}
          {#if references}<Sources {references} />{/if}
        </div>
      {/if}
    </section>
    {#if !references}{@render sectionLinks()}{/if}{/each}
  {#if challenges.length > 0}
    <section id="challenges">
      <h2><a href="#challenges">Challenges</a></h2>
      <p>Now you make the moves, and the checkers decide.</p>
      <ul class="challenges">
        {#each challenges as { name, title } (name)}<li>
            <a class="link" href="#challenge/{name}">{title}</a>
          </li>{/each}
      </ul>
    </section>
  {/if}
  <nav class="neighbours" aria-label="Chapters">
    <a class="link" href="../{previous?.folder ?? 'book'}/">← {previous?.title ?? 'Contents'}</a>
    <a class="link" href="../{nextAddress}">
      {next?.title ?? 'Try your own ideas in the playground'} →
    </a>
  </nav>
</main>
