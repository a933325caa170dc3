<script lang="ts">
  // Draws one frame of a cluster: the ring of servers with its clients, cables and messages. It also handles the
  // gestures on the network: a click on a cable cuts or repairs it, and a line dragged across the ring splits it.
  //
  // `Scenery` computes all positions. Servers are given by their indexes, and a cable by its two servers, `a` and `b`.
  // The "knob" of a cable is the button on it.
  import type { Flight, Inspected, Picture } from 'kv-wasm';
  import { MediaQuery } from 'svelte/reactivity';
  import { ACTS, type Hand } from './acts';
  import Client from './Client.svelte';
  import { FORMS, sideOf, type Point } from './layout';
  import { colourOf, isFitted, joins, Scenery, termClass } from './scenery';
  import Server from './Server.svelte';
  import Traffic from './Traffic.svelte';
  import Wires from './Wires.svelte';
  import Icon from './Icon.svelte';

  interface Props {
    picture: Picture;
    /** Carries out the reader's gestures. Without it, the picture can only be looked at. */
    hand: Hand | undefined;
    /** The value that a client would save next. */
    value: string | undefined;
    /** The server or the message that stands out. */
    marked: Inspected | null;
    /** The key whose values the servers show. */
    followed: string;
  }
  const { picture, hand, value, marked, followed }: Props = $props();
  // `messages` are drawn one by one, and `picture.traffic` only as dots. `tuned` lists the links with their own latency
  // and loss. The quorums are those of the latest write and the latest read.
  const { servers, clients, messages, cuts, tuned, written: writeQuorum, read: readQuorum } = $derived(picture);

  /** A drag of fewer pixels is not a line. */
  const LINE_MIN_PX = 60;
  /** The share of a cut cable that a message covers, so that it stops before the cut. */
  const REACH_ON_CUT = 0.4;
  /** The progress, in thousandths, from which a message that will not arrive is shown as lost. */
  const LOST_FROM = 600;
  /** The distance between two messages on the same cable, in em. */
  const MESSAGE_SPACING = 1.45;
  /** A client's message appears after this share of the way to its server, and then travels the same share. */
  const CLIENT_MESSAGE_SHARE = 0.35;

  const reducedMotion = new MediaQuery('prefers-reduced-motion: reduce');
  const hasReducedMotion = $derived(reducedMotion.current);

  let container: HTMLElement;
  /** The line that the reader is drawing, in pixels from the corner of the container. */
  let line = $state.raw<{ from: Point; to: Point } | null>(null);

  /** The size of the container in pixels. Only a fitted stage is measured. */
  let room = $state.raw<Point>({ x: 720, y: 420 });
  const isMeasured = $derived(isFitted(picture));
  // The picture changes with every frame, but the scenery is computed only when its key changes.
  const sceneryKey = $derived(Scenery.keyOf(picture, room));
  const scenery = $derived(new Scenery(sceneryKey));
  const isDense = $derived(scenery.detail !== 'all');

  // This is not `$state`, because the derived value below assigns to it.
  let hadTraffic = false;
  /** Whether there has ever been traffic. The canvas then stays, and is not made anew for each burst of messages. */
  const hasTraffic = $derived.by(() => {
    hadTraffic ||= picture.traffic.length > 0;
    return hadTraffic;
  });

  /** Servers that show statistics have colours of their own, unless colours already stand for the terms of Raft. */
  const hasOwnColours = $derived(servers[0]?.stats !== undefined && servers.every(({ term }) => term === undefined));
  const highestLoad = $derived(Math.max(1, ...servers.flatMap(({ stats }) => stats?.load ?? [])));

  // `servers` changes in every frame, but this string stays equal. So whatever shows a name is not updated each time.
  const names = $derived(servers.map(({ name }) => name).join('\n'));
  const nameOf = (node: number) => names.split('\n')[node] ?? '';
  const isCut = (a: number, b: number) => cuts.some(joins(a, b));
  const isMarkedServer = (node: number) => marked !== null && 'server' in marked && marked.server === node;
  const isMarkedMessage = (number: number) => marked !== null && 'message' in marked && marked.message === number;

  /** How much room a client has: `crowded` (narrow) among more than two, and `short` if two share a side. */
  function shapeOf(client: number) {
    if (clients.length > 2) return 'crowded';
    if (isMeasured) return 'flat';

    const { seats } = scenery.plans.wide;
    const onSameSide = seats.filter(({ x }) => x === seats[client]!.x);
    return onSameSide.length > 1 ? 'short' : 'tall';
  }

  /** Keeps `room` equal to the size of an element. Returns the function that stops this. */
  function measure(element: HTMLElement) {
    const observer = new ResizeObserver(([entry]) => {
      const { width, height } = entry!.contentRect;
      if (width > 0 && height > 0) room = { x: Math.floor(width), y: Math.floor(height) };
    });
    observer.observe(element);
    return () => observer.disconnect();
  }

  /** What a click does to a cable, or null if the reader may only inspect it. */
  function clickVerbOf(a: number, b: number) {
    const verb = isCut(a, b) ? 'repair' : 'cut';
    return hand?.can(verb, nameOf(a), nameOf(b)) ? verb : null;
  }

  function pressCable(a: number, b: number) {
    const verb = clickVerbOf(a, b);
    if (verb) hand?.make(verb, nameOf(a), nameOf(b));
    else hand?.inspect({ cable: [a, b] });
  }

  /** The label of a cable that is cut in only one direction, or that has its own latency and loss. */
  function cableLabelOf(a: number, b: number): string | undefined {
    const cutDirections = cuts.filter(joins(a, b));
    if (cutDirections.length === 1) {
      const [from, to] = cutDirections[0]!;
      return `${nameOf(from)} to ${nameOf(to)}`;
    }

    const [, , description] = tuned.find(joins(a, b)) ?? [];
    return description;
  }

  /** Turns thousandths into a share of the way. With reduced motion, a message jumps from its sender to its receiver. */
  function shareOf(progress: number): number {
    return hasReducedMotion ? Math.round(progress / 1_000) : progress / 1_000;
  }

  /** The style that places a message between two servers. */
  function styleOfFlight(flight: Flight): string {
    const { from, to, progress, lost } = flight;
    const reach = lost && isCut(from, to) ? REACH_ON_CUT : 1;
    const place = scenery.styleOfMessage(from, to, shareOf(progress * reach));
    return `${place};margin-top:${MESSAGE_SPACING * countAhead(flight)}em`;
  }

  /**
   * How many earlier messages are on the same cable. A message is drawn that many rows lower, so that it covers no
   * text. Routine messages, such as heartbeats, have no text, and so neither count nor move.
   */
  function countAhead({ number, from, to, word }: Flight): number {
    if (word.tone === 'routine') return 0;

    const onSameCable = messages.filter((other) => joins(from, to)([other.from, other.to]));
    return onSameCable.filter((other) => other.number < number && other.word.tone !== 'routine').length;
  }

  function textOf({ word }: Flight, isLost: boolean): string {
    if (word.tone === 'routine') return '';
    return isLost ? 'lost' : word.text;
  }

  /** The style that places a message between a client and its server. */
  function styleOfClientMessage(client: number, node: number, progress: number): string {
    return scenery.styleFromSeat(client, node, CLIENT_MESSAGE_SHARE + CLIENT_MESSAGE_SHARE * shareOf(progress));
  }

  /** Turns a point of the window into a point of the container. */
  function inContainer(x: number, y: number): Point {
    const corner = container.getBoundingClientRect();
    return { x: x - corner.x, y: y - corner.y };
  }

  function isLongEnough(from: Point, to: Point): boolean {
    return Math.hypot(to.x - from.x, to.y - from.y) >= LINE_MIN_PX;
  }

  function startLine({ target, clientX, clientY }: PointerEvent) {
    const isOnServerOrClient = (target as Element).closest('.seat') !== null;
    if (!hand?.can('split') || isOnServerOrClient) return;

    const start = inContainer(clientX, clientY);
    line = { from: start, to: start };
  }

  function extendLine({ pointerId, clientX, clientY }: PointerEvent) {
    if (!line) return;

    line = { from: line.from, to: inContainer(clientX, clientY) };
    // Capturing the pointer earlier would take clicks away from the cables.
    if (isLongEnough(line.from, line.to)) container.setPointerCapture(pointerId);
  }

  function cancelLine() {
    line = null;
  }

  /** Cuts off the servers on the smaller side of the line. */
  function finishLine({ clientX, clientY }: PointerEvent) {
    if (!line) return;

    const { from } = line;
    const to = inContainer(clientX, clientY);
    line = null;
    if (!isLongEnough(from, to)) return;

    const boxes = [...container.querySelectorAll('.server')].map((server) => server.getBoundingClientRect());
    const middles = boxes.map(({ x, y, width, height }) => inContainer(x + width / 2, y + height / 2));
    const side = sideOf(middles, from, to).map((index) => nameOf(scenery.nodes[index]!));
    if (side.length > 0) hand?.make('split', side.join('-'));
  }
</script>

<!-- svelte-ignore a11y_no_static_element_interactions (for the keyboard, each server has Cut off) -->
<div
  class="frame"
  class:fitted={isMeasured}
  {@attach isMeasured && measure}
  style={scenery.sizes}
  bind:this={container}
  onpointerdown={startLine}
  onpointermove={extendLine}
  onpointerup={finishLine}
  onpointercancel={cancelLine}
  onpointerleave={cancelLine}>
  <div class="room">
    <div
      class="ground"
      class:dense={isDense}
      class:bare={!picture.has_keys || scenery.detail === 'tile'}
      style:--clients={clients.length}>
      {#each scenery.panels as { x, y, width, height }, shard (shard)}
        <div class="shard" style="left:{x}%;top:{y}%;width:{width}%;height:{height}%">
          {#if scenery.detail !== 'tile'}Shard {shard}{/if}
        </div>
      {/each}
      {#each FORMS as form (form)}<Wires {form} {scenery} {picture} press={pressCable} />{/each}
      {#if hasTraffic && !hasReducedMotion}<Traffic {scenery} traffic={picture.traffic} />{/if}
      {#each clients as client, index (client.name)}
        <div class="at seat" style={scenery.styleOfSeat(index)}>
          <Client {client} {hand} {value} shape={shapeOf(index)} />
        </div>
      {/each}
      {#each scenery.nodes as node (node)}
        <div class="at seat place" style={scenery.styleOfServer(node)}>
          <Server
            server={servers[node]!}
            {node}
            {hand}
            detail={scenery.detail}
            colour={hasOwnColours ? colourOf(node) : undefined}
            {highestLoad}
            {followed}
            hasDisk={picture.has_keys}
            isWritten={writeQuorum.includes(node)}
            isRead={readQuorum.includes(node)}
            isMarked={isMarkedServer(node)} />
        </div>
      {/each}
      {#each scenery.cables as [a, b], cable (`${a}-${b}`)}
        {@const verb = clickVerbOf(a, b)}
        {@const action = `${verb ? ACTS[verb].label : 'Inspect'} the cable between ${nameOf(a)} and ${nameOf(b)}`}
        {@const place = scenery.styleOfKnob(cable)}
        {@const remark = cableLabelOf(a, b)}
        {#if scenery.hasKnob(cable)}
          <button
            class="knob"
            class:cut={isCut(a, b)}
            class:apart={scenery.areApart(a, b) || (scenery.joinsShards(a, b) && !isCut(a, b))}
            style={place}
            aria-label={action}
            title={action}
            data-move={verb && `${verb} ${nameOf(a)} ${nameOf(b)}`}
            data-toggles
            onclick={() => pressCable(a, b)}>
            {#if isCut(a, b)}<Icon name="unplug" />{:else if verb}<Icon name="scissors" />{/if}
          </button>
        {/if}{#if remark}
          <small class="at" style="{place};margin-left:{scenery.labelOffset(a, b)}em">{remark}</small>
        {/if}
      {/each}
      {#each messages as flight (flight.number)}
        {@const { number, word, from, to } = flight}
        {@const isLost = flight.lost && flight.progress > LOST_FROM}
        <div class="carrier moving" class:low={word.tone === 'routine'} style={styleOfFlight(flight)}>
          <button
            class="message {word.tone} {termClass(flight.term)}"
            class:lost={isLost}
            class:marked={isMarkedMessage(number)}
            tabindex="-1"
            aria-label="Inspect “{word.text}” from {nameOf(from)} to {nameOf(to)}{isLost ? ', lost' : ''}"
            onclick={() => hand?.inspect({ message: number })}>
            {textOf(flight, isLost)}
          </button>
        </div>
      {/each}
      {#each clients as { message, node }, index (index)}
        {#if message}
          {@const [word, progress] = message}
          <div class="carrier moving" style={styleOfClientMessage(index, node, progress)}>
            <span class="message {word.tone}">{word.text}</span>
          </div>
        {/if}
      {/each}
    </div>
  </div>
  {#if line}<svg class="knife"><path d="M{line.from.x} {line.from.y}L{line.to.x} {line.to.y}" /></svg>{/if}
</div>

<style>
  .frame {
    --w: var(--narrow-w);
    --h: var(--narrow-h);
    position: relative;
    flex: var(--fill);
    height: max(var(--h) * var(--least-em), var(--stage, 0px));
    min-height: 0;
    touch-action: pan-y pinch-zoom;
  }
  .fitted {
    height: max(var(--least-height, 340px), var(--stage, 0px));
    .place {
      transition: translate var(--motion);
    }
  }
  .shard {
    position: absolute;
    padding: 0.3em 0.7em;
    border: 3px solid var(--field);
    border-radius: 0.9em;
    background: color-mix(in srgb, var(--card) 55%, var(--field));
    color: var(--soft);
    font-size: var(--fine);
    font-weight: 600;
  }
  .room {
    position: absolute;
    inset: 0;
    container-type: size;
    content-visibility: auto;
  }
  .ground {
    --ground-width: min(100cqw, var(--w) * 1.2 * var(--em));
    --ground-height: min(100cqh, var(--h) * 1.45 * var(--em));
    /* The text size, in steps of half a pixel, at which the plan (`--w` by `--h` em) still fits into the room. */
    --em: round(down, min(100cqw / var(--w), 100cqh / var(--h), var(--most-em, 24px)) + 0.05px, 0.5px);
    position: absolute;
    inset: 0;
    width: var(--ground-width);
    height: var(--ground-height);
    margin: auto;
    font-size: var(--em);
    isolation: isolate;
  }
  .ground > :global(svg) {
    position: absolute;
    width: 100%;
    height: 100%;
    overflow: visible;
    pointer-events: none;
  }
  .ground > :global(.wide) {
    display: none;
  }
  .at {
    position: absolute;
    translate: calc(var(--x) * var(--ground-width) / 100 - 50%)
      calc(var(--y) * var(--ground-height) / 100 - var(--lift, 50%));
  }
  /* A carrier has an inline position for each form (`styleOfMoving` in scenery.ts). Switch off that of the other form. */
  @container stage (width < 660px) {
    .carrier {
      transform: none !important;
    }
  }
  @container stage (min-width: 660px) {
    .carrier {
      translate: none !important;
    }
    .frame {
      --form: wide;
      --w: var(--wide-w);
      --h: var(--wide-h);
    }
    .ground > :global(.wide) {
      display: block;
    }
    .ground > :global(.narrow) {
      display: none;
    }
    .ground .knob {
      inset: calc(var(--wy) * 1%) auto auto calc(var(--wx) * 1%);
    }
    .at {
      translate: calc(var(--wx) * var(--ground-width) / 100 - 50%)
        calc(var(--wy) * var(--ground-height) / 100 - var(--lift, 50%));
    }
  }
  .seat {
    z-index: 1;
  }
  /* A server grows downwards, so that its button stays under the pointer. */
  .place {
    --lift: 2em;
  }
  .bare .place {
    --lift: 1.4em;
  }
  .knife {
    position: absolute;
    inset: 0;
    width: 100%;
    height: 100%;
    stroke: var(--ink);
    stroke-width: 3;
    stroke-dasharray: 3 8;
    stroke-linecap: round;
    pointer-events: none;
  }
  .knob {
    position: absolute;
    inset: calc(var(--y) * 1%) auto auto calc(var(--x) * 1%);
    margin: min(-0.8em, -12px);
    display: grid;
    place-items: center;
    width: max(1.6em, 24px);
    aspect-ratio: 1;
    border-radius: 50%;
    color: var(--soft);
    :global(svg) {
      box-sizing: content-box;
      width: 0.8em;
      height: 0.8em;
      padding: 0.22em;
      border-radius: 50%;
      background: var(--field);
      transition: scale 120ms;
    }
  }
  /* Until the pointer comes, a knob is a dot: scissors would make the cable look cut. */
  .knob:not(.cut, :hover, :focus-visible) :global(svg) {
    display: none;
  }
  .knob[data-move]:not(.cut, :hover, :focus-visible)::before {
    width: 0.62em;
    height: 0.62em;
    border: 0.1em solid var(--muted);
    border-radius: 50%;
    background: var(--card);
    content: '';
  }
  .knob.cut :global(svg) {
    background: var(--ground);
    color: var(--ink);
    scale: 1.25;
  }
  /* Hide the knobs of a busy stage, where they would be mistaken for the dots of traffic. */
  :is(.dense, .fitted) .knob:not(.cut),
  .apart {
    opacity: 0;
  }
  .frame .ground .knob:is(:hover, :focus-visible) {
    z-index: 1;
    opacity: 1;
    :global(svg) {
      background: var(--ink);
      color: var(--ground);
      scale: 1.5;
    }
  }
  small {
    z-index: 1;
    padding-inline: 0.3em;
    border-radius: 0.5em;
    background: var(--field);
    color: var(--soft);
    font-size: var(--fine);
    white-space: nowrap;
    pointer-events: none;
  }
  /* A carrier holds one message. It is as large as the ground, so shifting it by 30% moves the message 30% across. */
  .carrier {
    position: absolute;
    z-index: 2;
    width: 100%;
    height: 100%;
    pointer-events: none;
    contain: size layout;
  }
  .low {
    z-index: 0;
  }
  .message {
    position: absolute;
    translate: -50% -50%;
    pointer-events: auto;
    padding: 0.12em 0.55em;
    border: 1.5px solid var(--field);
    border-radius: 1em;
    background: var(--term);
    color: #fff;
    font-size: var(--fine);
    font-weight: 600;
    white-space: nowrap;
  }
  .message:is(.plain, .failed, .old, .lost) {
    border-color: var(--term-ink);
    background: var(--card);
    color: var(--term-ink);
  }
  .message.old {
    --term-ink: var(--old);
  }
  .message:is(.failed, .lost) {
    --term-ink: var(--muted);
    border-style: dashed;
  }
  .message.routine {
    width: 1.5em;
    height: 1.5em;
    padding: 0.5em;
    border: 0;
    background: var(--term-ink) content-box;
    opacity: 0.55;
  }
  /* A passing message must not take the click that was meant for a server or a cable. */
  span.message,
  :global([data-running='true']) .message {
    pointer-events: none;
  }
  .marked {
    outline: 2px solid var(--ink);
  }
</style>
