<script lang="ts">
  // The first page of the site: one running cluster, and the ways into the book.
  import Client from '../stage/Client.svelte';
  import Server from '../stage/Server.svelte';
  import { HOME } from '../state/course';
  import Banner from './Banner.svelte';
  import type { Chapter } from './outline';
  import type { Step } from './play';
  import Still from './Still.svelte';

  const { step, chapters }: { step: Step; chapters: Chapter[] } = $props();

  // Each link into the book is illustrated with a server or a client from one of its figures.
  const leader = $derived(finalPictureOf('playground').servers.find(({ leads }) => leads)!);
  const harmedClient = $derived(finalPictureOf('old-leader').clients[0]!);
  const serverWithSiblings = $derived(finalPictureOf('siblings').servers[1]!);

  /** The picture with which the first step of a lesson ends. */
  function finalPictureOf(lessonName: string) {
    const section = chapters.flatMap(({ sections }) => sections).find(({ lesson }) => lesson.name === lessonName)!;
    return section.played.steps[0]!.last.scene.picture;
  }
</script>

<Banner root="./" />
<main class="reader home">
  <h1>{step.text.title}</h1>
  <p class="summary">Click a server to crash it, or draw a line to split the network.</p>
  <figure class="figure"><Still name={HOME} {step} isFirst /></figure>
  <p class="invitation">
    <a class="main" href="#play">Open the playground →</a>
    <span>A whole cluster under load, with live settings, charts and a command line.</span>
  </p>
  <nav class="doors" aria-label="Where to go on">
    <a href="raft/#playground">
      <div inert>
        <Server server={leader} node={0} hand={undefined} />
      </div>
      <span><b>Raft, step by step</b> Topple the leader.</span>
    </a>
    <a href="failures/">
      <div inert><Client client={harmedClient} hand={undefined} shape="short" /></div>
      <span><b>Ten famous failures</b> Repeat them, then cure them.</span>
    </a>
    <a href="book/">
      <div inert><Server server={serverWithSiblings} node={1} hand={undefined} /></div>
      <span><b>The book</b> From quorums to storage.</span>
    </a>
  </nav>
  <p class="tools">
    For teachers: <a href="#write">write a lesson</a> or <a href="#grade">set and grade homework</a>. For operators:
    <a href="console/">the console</a> of real nodes.
  </p>
</main>
