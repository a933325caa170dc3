<script lang="ts">
  // The first page of the book: its chapters, and the index of all terms with their sources.
  import { CHALLENGES } from '../state/course';
  import Banner from './Banner.svelte';
  import type { Chapter } from './outline';
  import { TOPICS, type Topic } from './topics';
  import Still from './Still.svelte';

  const { title, summary, chapters }: { title: string; summary: string; chapters: Chapter[] } = $props();

  const allSections = $derived(chapters.flatMap(({ sections }) => sections));
  const coverStep = $derived(allSections.find(({ lesson }) => lesson.name === 'stale')!.played.steps[0]!);
  const terms = $derived(TOPICS.flatMap(withSources).toSorted((a, b) => a.term.localeCompare(b.term, 'en')));

  /** A topic with the first paper and the textbook section that its lesson cites. Empty if that has no references. */
  function withSources(topic: Topic) {
    const references = allSections.find(({ lesson }) => lesson === topic.lesson)?.played.references;
    if (!references) return [];

    const [citation, paperAddress] = references.papers[0] ?? [];
    return [{ ...topic, citation, paperAddress, textbook: references.textbook }];
  }
</script>

<Banner />
<main class="reader">
  <h1>{title}</h1>
  <p class="summary">{summary}</p>
  <a class="cover" href="../replication/#stale">
    <Still step={coverStep} />
  </a>
  <p>
    Read it in order, or look up <a class="link" href="#index">a term</a>. Any figure can be enlarged, and the arrow
    keys then walk through the book as slides.
  </p>
  {#each chapters as { number, folder, title, summary, sections } (folder)}
    <section class="chapter">
      <h2><a href="../{folder}/">{number}. {title}</a></h2>
      <p>{summary}</p>
      <nav class="sections" aria-label={title}>
        {#each sections as { lesson } (lesson.name)}<a href="../{folder}/#{lesson.name}">
            {lesson.terms[0] ?? lesson.title}
          </a>{/each}
      </nav>
    </section>
  {/each}
  <section class="chapter" id="challenges">
    <h2><a href="#challenges">Challenges</a></h2>
    <p>You make the moves, and the checkers decide.</p>
    <nav class="sections" aria-label="Challenges">
      {#each CHALLENGES as { name, title } (name)}<a href="#challenge/{name}">{title}</a>{/each}
    </nav>
  </section>
  <section id="index">
    <h2><a href="#index">Index</a></h2>
    <p>
      “DDIA” is the first edition of Kleppmann’s <cite>Designing Data-Intensive Applications</cite> (2017). Its nearest section
      is named, which may give only the background.
    </p>
    <dl class="index">
      {#each terms as { term, address, citation, paperAddress, textbook } (term)}
        <div>
          <dt><a class="link" href="../{address}">{term}</a></dt>
          <dd>
            {#if paperAddress}<a href={paperAddress} rel="noreferrer">{citation}</a>{:else}{citation}{/if}
            {#if textbook}
              {@const [chapter, heading] = textbook}
              <span>DDIA, chapter {chapter}: {heading}</span>
            {/if}
          </dd>
        </div>
      {/each}
    </dl>
  </section>
</main>
