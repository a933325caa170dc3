<script lang="ts">
  // Draws a picture: servers, cables, clients and messages. It knows nothing of where the picture comes from.
  import type { Flight, Inspected, Picture } from 'kv-wasm';
  import { MediaQuery } from 'svelte/reactivity';
  import { ACTS, type Hand } from './acts';
  import Client from './Client.svelte';
  import { between, castOf, ring, seats, sideOf, type Point } from './layout';
  import Server from './Server.svelte';

  interface Props {
    picture: Picture;
    hand?: Hand | undefined;
    label?: string;
    /** What a client would save next. */
    value?: string | undefined;
    /** The server or the message that stands out. */
    marked?: Inspected | null;
  }
  const { picture, hand, label = 'The cluster', value, marked = null }: Props = $props();

  /** A drag of fewer pixels is not a line. */
  const LINE_MIN = 60;
  const reducedMotion = new MediaQuery('prefers-reduced-motion: reduce');
  let ground: HTMLElement;
  /** In pixels. */
  let line = $state.raw<[Point, Point] | null>(null);

  // Every frame brings new arrays. A text changes only if the layout has to.
  const starring = $derived(JSON.stringify([castOf(picture), picture.clients.map(({ node }) => node)]));
  const [cast, homes] = $derived<[number[], number[]]>(JSON.parse(starring));
  const places = $derived(ring(cast.length, homes.length > 0));
  const place = (node: number) => places[cast.indexOf(node)] ?? { x: 50, y: 100 };
  const seated = $derived(seats(homes.map(place)));
  const cables = $derived(cast.flatMap((b, index) => cast.slice(0, index).map((a) => [a, b] as const)));
  const regions = $derived([...new Set(picture.distances.flatMap(([a, b]) => [a, b]))]);

  const name = (node: number) => picture.servers[node]?.name ?? '';
  const joins = (a: number, b: number) => (link: readonly unknown[]) =>
    [a, b].every((it) => link[0] === it || link[1] === it);
  const isCut = (a: number, b: number) => picture.cuts.some(joins(a, b));
  const at = ({ x, y }: Point) => `--x:${x.toFixed(1)};--y:${y.toFixed(1)}`;
  const path = (...points: Point[]) => points.map(({ x, y }, index) => `${index ? 'L' : 'M'}${x} ${y}`).join('');
  const hull = (nodes: number[]) => path(...[...nodes, ...nodes.slice(0, 1)].map(place));
  /** With reduced motion, a message stands near its sender and then near its receiver. */
  const share = (progress: number) =>
    0.22 + 0.56 * (reducedMotion.current ? Math.round(progress / 1_000) : progress / 1_000);

  function verbOf(a: number, b: number) {
    const verb = isCut(a, b) ? 'repair' : 'cut';
    return hand?.can(verb, name(a), name(b)) ? verb : null;
  }

  function pressCable(a: number, b: number) {
    const verb = verbOf(a, b);
    if (verb) hand?.make(verb, name(a), name(b));
    else hand?.inspect({ cable: [a, b] });
  }

  /** What is special about a cable, other than being cut in both directions. */
  function remark(a: number, b: number): string | undefined {
    const [only, other] = picture.cuts.filter(joins(a, b));
    return only && !other ? `${name(only[0])} to ${name(only[1])}` : picture.tuned.find(joins(a, b))?.[2];
  }

  /** Messages on one cable keep apart, and those on a cut one get no further than the cut. */
  function position({ number, from, to, progress, lost }: Flight) {
    const { x, y } = between(place(from), place(to), share(progress * (lost && isCut(from, to) ? 0.4 : 1)));
    const ahead = picture.messages.filter((it) => joins(from, to)([it.from, it.to]) && it.number < number);
    return `${at({ x, y })};margin-top:${1.6 * ahead.length}em`;
  }

  function drag({ type, target, pointerId, clientX, clientY }: PointerEvent) {
    if (type === 'pointerdown' ? !hand?.can('split') || (target as Element).closest('.seat') : !line) return;
    const frame = ground.getBoundingClientRect();
    const to = { x: clientX - frame.x, y: clientY - frame.y };
    const from = (type !== 'pointerdown' && line?.[0]) || to;
    line = type === 'pointerdown' || type === 'pointermove' ? [from, to] : null;
    if (Math.hypot(to.x - from.x, to.y - from.y) < LINE_MIN) return;
    if (line) return ground.setPointerCapture(pointerId);
    const boxes = [...ground.querySelectorAll('.server')].map((it) => it.getBoundingClientRect());
    const side = sideOf(
      boxes.map((it) => ({ x: it.x + it.width / 2 - frame.x, y: it.y + it.height / 2 - frame.y })),
      from,
      to,
    );
    if (type === 'pointerup' && side.length > 0) hand?.make('split', side.map((it) => name(cast[it]!)).join('-'));
  }
</script>

<div class="stage" role="group" aria-label={label} inert={!hand}>
  {#if picture.figures.length > 0}
    <p class="figures">
      {#each picture.figures as { text, tone }, index (index)}<b class:harm={tone === 'old'}>{text}</b>{/each}
    </p>
  {/if}
  <div class="frame">
    <!-- svelte-ignore a11y_no_static_element_interactions (for the keyboard, each server has Cut off) -->
    <div
      class="ground"
      class:dense={cast.length > 5}
      bind:this={ground}
      onpointerdown={drag}
      onpointermove={drag}
      onpointerup={drag}
      onpointercancel={drag}
      onpointerleave={drag}>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
        <g>
          {#each regions as region (region)}<path
              class="hull"
              d={hull(cast.filter((it) => picture.servers[it]?.zone === region))} />{/each}
          <path class="hull" d={hull(picture.read)} />
          <path class="hull written" d={hull(picture.written)} />
          {#each cables as [a, b] (`${a}-${b}`)}
            <path class:cut={isCut(a, b)} d={path(place(a), place(b))} />
            <!-- svelte-ignore a11y_click_events_have_key_events (its knob is a button) -->
            <path class="grip" d={path(place(a), place(b))} onclick={() => pressCable(a, b)} />
          {/each}
          {#each picture.clients as client, index (client.name)}<path
              class:cut={client.cut_off}
              d={path(seated[index]!, place(client.node))} />{/each}
          <path
            class="dots"
            d={picture.traffic
              .map(([from, to, progress]) => `${path(between(place(from), place(to), share(progress)))}h0`)
              .join('')} />
        </g>
      </svg>
      {#each picture.clients as client, index (client.name)}
        <div class="at seat" style={at(seated[index]!)}>
          <Client {client} {hand} {value} isCrowded={seated[index]!.isCrowded} />
        </div>
      {/each}
      {#each cast as node (node)}
        <div class="at seat" style={at(place(node))}>
          <Server
            server={picture.servers[node]!}
            {node}
            {hand}
            quorums={(['written', 'read'] as const).filter((it) => picture[it].includes(node)).join(' + ')}
            isMarked={marked !== null && 'server' in marked && marked.server === node} />
        </div>
      {/each}
      {#each cables as [a, b] (`${a}-${b}`)}
        {@const verb = verbOf(a, b)}
        {@const action = `${verb ? ACTS[verb].label : 'Inspect'} the cable between ${name(a)} and ${name(b)}`}
        {@const isDiameter = cast.length > 2 && 2 * (cast.indexOf(b) - cast.indexOf(a)) === cast.length}
        <button
          class="at knob"
          class:cut={isCut(a, b)}
          style={at(between(place(a), place(b), isDiameter ? 0.37 : 0.5))}
          aria-label={action}
          title={action}
          data-move={verb && `${verb} ${name(a)} ${name(b)}`}
          onclick={() => pressCable(a, b)}>
        </button>{#if remark(a, b)}<small class="at" style={at(between(place(a), place(b), 0.5))}>
            {remark(a, b)}
          </small>{/if}
      {/each}
      {#each picture.messages as flight (flight.number)}
        {@const { number, word, from, to } = flight}
        {@const isLost = flight.lost && flight.progress > 600}
        <button
          class="at message {isLost ? 'failed' : word.tone}"
          class:marked={marked && 'message' in marked && marked.message === number}
          style={position(flight)}
          tabindex="-1"
          aria-label="Inspect “{word.text}” from {name(from)} to {name(to)}{isLost ? ', lost' : ''}"
          onclick={() => hand?.inspect({ message: number })}>
          {isLost ? 'lost' : word.text}
        </button>
      {/each}
      {#each picture.clients as { message, node }, index (index)}
        {#if message}<span
            class="at message {message[0].tone}"
            style={at(between(seated[index]!, place(node), share(300 + 0.6 * message[1])))}>
            {message[0].text}
          </span>{/if}
      {/each}
      {#if line}<svg><path class="knife" d={path(...line)} /></svg>{/if}
    </div>
  </div>
  {#if cast.length < picture.servers.length}
    <div class="crowd">
      {#each picture.servers as server, node (node)}{#if !cast.includes(node)}<Server
            {server}
            {node}
            {hand}
            isSmall />{/if}{/each}
    </div>
  {/if}
</div>

<style>
  .stage {
    display: flex;
    flex: 1;
    flex-direction: column;
    min-height: 0;
    overflow: clip;
    border-radius: 12px;
    background: var(--field);
    line-height: 1.2;
    user-select: none;
  }
  .frame {
    flex: 1;
    container-type: size;
  }
  .ground {
    --size: min(1.95cqw, 4.6cqh);
    position: relative;
    height: 100cqh;
    font-size: var(--size);
    touch-action: pan-y pinch-zoom;
    isolation: isolate;
  }
  .dense {
    font-size: calc(0.76 * var(--size));
  }
  .at {
    position: absolute;
    translate: calc(var(--x) * 1cqw - 50%) calc(var(--y) * 1cqh - 50%);
  }
  .seat {
    z-index: 1;
  }
  svg {
    position: absolute;
    width: 100%;
    height: 100%;
    pointer-events: none;
  }
  path {
    fill: none;
    stroke: var(--wire);
    stroke-width: 1.5;
    stroke-linecap: round;
    stroke-linejoin: round;
    vector-effect: non-scaling-stroke;
  }
  path.cut {
    stroke-dasharray: 2 7;
  }
  .grip {
    stroke: transparent;
    stroke-width: 14;
    cursor: pointer;
    pointer-events: stroke;
  }
  .hull {
    stroke: var(--muted);
    stroke-width: 8em;
    opacity: 0.13;
  }
  .written {
    stroke: var(--new);
  }
  .dots {
    stroke-width: 6;
  }
  .knife {
    stroke: var(--ink);
    stroke-width: 3;
    stroke-dasharray: 3 8;
  }
  .knob {
    display: grid;
    place-items: center;
    width: max(1.6em, 24px);
    aspect-ratio: 1;
    border-radius: 50%;
  }
  .knob::before {
    width: 0.6em;
    aspect-ratio: 1;
    border: 1.5px solid var(--wire);
    border-radius: 50%;
    background: var(--card);
    content: '';
  }
  .knob:hover::before {
    border-color: var(--ink);
    scale: 1.4;
  }
  .knob.cut::before {
    width: 0.3em;
    aspect-ratio: 0.25;
    border-width: 0 2px;
    border-color: var(--ink);
    border-radius: 0;
    background: var(--field);
    rotate: 25deg;
  }
  .dense .knob:not(:hover, :focus, .cut)::before {
    opacity: 0;
  }
  small {
    margin-top: 1.5em;
    pointer-events: none;
    background: var(--field);
    color: var(--old);
    font-size: 0.88em;
    white-space: nowrap;
  }
  .message {
    z-index: 2;
    padding: 0.15em 0.55em;
    border: 1.5px solid var(--field);
    border-radius: 1em;
    background: var(--tone);
    color: var(--ground);
    font-size: 0.9em;
    font-weight: 620;
    white-space: nowrap;
  }
  /* A passing message must not take the click that was meant for a server or a cable. */
  span.message,
  :global([data-running='true']) .message {
    pointer-events: none;
  }
  .marked {
    outline: 2px solid var(--ink);
  }
  .figures,
  .crowd {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 2px 1em;
    padding: 6px;
  }
  .crowd {
    gap: 2px;
    max-height: 35%;
    overflow-y: auto;
  }
  @container (max-aspect-ratio: 8 / 5) {
    .ground {
      --size: min(3.45cqw, 3.25cqh);
    }
    .at {
      translate: calc(var(--y) * 1cqw - 50%) calc(var(--x) * 1cqh - 50%);
    }
    g {
      transform: matrix(0, 1, 1, 0, 0, 0);
    }
  }
</style>
