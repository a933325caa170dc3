<script lang="ts">
  // Draws a scene: servers, cables, clients and messages. All but the messages can be clicked.
  import { MediaQuery } from 'svelte/reactivity';
  import Buckets from './Buckets.svelte';
  import { between, CLIENT_RADIUS, distance, layOut, WORDS_OFFSET } from './layout';
  import Pill from './Pill.svelte';
  import { pressable } from './pressable';
  import type { Runner } from './runner.svelte';
  import type { Flight, Scene, Server } from './scene';
  import ServerDisc from './ServerDisc.svelte';

  const { runner, scene }: { runner: Runner; scene: Scene } = $props();

  const COMMANDS = { up: 'crash', down: 'restart', frozen: 'resume' };
  const SIGNS = { plain: '', new: ' ✓', old: ' ✕', failed: '' };
  const reducedMotion = new MediaQuery('prefers-reduced-motion: reduce');

  let width = $state(0);
  let height = $state(0);
  const reason = $derived(runner.reason);
  const picture = $derived((reason ?? scene).picture);
  // Every frame brings new arrays. A number and a text change only if the layout has to.
  const count = $derived(picture.servers.length);
  const homes = $derived(picture.clients.map(({ node }) => node).join(''));
  const zoom = $derived(runner.mode === 'present' ? 1.3 : 1);
  const layout = $derived(layOut({ x: width || 900, y: height || 600 }, count, [...homes].map(Number), zoom));
  const radius = $derived(layout.radius);
  const cables = $derived(layout.servers.flatMap((_, b) => Array.from({ length: b }, (_, a) => cable(a, b))));

  const name = (node: number) => `n${node + 1}`;
  const place = (node: number) => layout.servers[node]!;
  const isCut = (a: number, b: number) => picture.cuts.some((cut) => cut.includes(a) && cut.includes(b));
  const isDim = (node: number) => reason?.nodes.includes(node) === false;
  const isLit = (a: number, b: number) => reason?.links.some((link) => link.includes(a) && link.includes(b));
  const hull = (nodes: number[]) => `M${nodes.map((node) => `${place(node).x} ${place(node).y}`).join('L')}z`;
  /** With reduced motion, a message stands near its sender and then near its receiver. */
  const share = (progress: number) => (reducedMotion.current ? (progress < 500 ? 0.25 : 0.75) : progress / 1_000);

  function cable(a: number, b: number) {
    const [from, to] = [place(a), place(b)];
    const angle = (Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI;
    const transform = `translate(${(from.x + to.x) / 2} ${(from.y + to.y) / 2}) rotate(${angle})`;
    return { a, b, half: distance(from, to) / 2 - radius, transform };
  }

  function quorums(node: number): string {
    return (['written', 'read'] as const).filter((quorum) => picture[quorum].includes(node)).join(' + ');
  }

  /** Messages keep to their side of a cable, and those on a cut one get no further than the cut. */
  function position(flight: Flight) {
    const [from, to] = [place(flight.from), place(flight.to)];
    const reach = flight.lost && isCut(flight.from, flight.to) ? 0.4 : 1;
    const { x, y } = between(from, radius + 12, to, radius + 12, share(flight.progress) * reach);
    const ahead = picture.messages.filter(
      (it) => it.from === flight.from && it.to === flight.to && it.number < flight.number,
    );
    const aside = 14 / distance(from, to);
    return { x: x - (to.y - from.y) * aside, y: y + (to.x - from.x) * aside + 34 * ahead.length };
  }

  /** An explanation shows the past, which a click cannot change. It returns to the present instead. */
  function act(command: string) {
    if (reason) runner.reason = null;
    else runner.act(command);
  }

  function pressServer(node: number, { state }: Server) {
    if (node === scene.text.target && !reason) runner.proceed();
    else act(`${COMMANDS[state]} ${name(node)}`);
  }
</script>

<div class="frame" bind:clientWidth={width} bind:clientHeight={height}>
  <svg viewBox="0 0 {layout.width} {layout.height}" role="group" aria-label="The cluster">
    {#if picture.read.length > 0}
      <path d={hull(picture.read)} fill="none" stroke="var(--soft)" stroke-width={2 * radius + 48} />
      <path d={hull(picture.read)} fill="var(--ground)" stroke="var(--ground)" stroke-width={2 * radius + 44} />
    {/if}
    {#if picture.written.length > 0}
      <path
        d={hull(picture.written)}
        fill="var(--new)"
        stroke="var(--new)"
        opacity="0.16"
        stroke-width={2 * radius + 30} />
    {/if}

    {#each cables as { a, b, half, transform } (`${a}-${b}`)}
      {@const cut = isCut(a, b)}
      <g
        class:cut
        class:broken={cut || [a, b].some((node) => picture.servers[node]?.state !== 'up')}
        class:lit={isLit(a, b)}
        class:dim={reason && !isLit(a, b)}
        {transform}>
        <path class="wire" d={cut ? `M-14 0H${-half}M14 0H${half}` : `M${-half} 0H${half}`} />
        {#if cut}<path class="bars" d="M-7-16v32M7-16v32" />{/if}
      </g>
    {/each}

    {#each picture.clients as client, index (client.name)}
      {@const seat = layout.clients[index]!}
      {@const told = client.told}
      {@const label = [client.name, `at ${name(client.node)}`, told && `was told ${told.text}`]
        .filter(Boolean)
        .join(', ')}
      {@const ends = [0, 1].map((end) => between(seat, CLIENT_RADIUS, place(client.node), radius, end))}
      <polyline class="wire" class:dim={isDim(client.node)} points={ends.map(({ x, y }) => `${x},${y}`).join(' ')} />
      <g class="client" class:dim={isDim(client.node)} transform="translate({seat.x} {seat.y})">
        <circle
          class="halo"
          r={CLIENT_RADIUS + 7}
          {...pressable(`${label}. Read now`, () => act(`${client.name}: look`))}>
          <title>Read now</title>
        </circle>
        <g pointer-events="none" aria-hidden="true">
          <circle r={CLIENT_RADIUS} fill="var(--ink)" />
          <text fill="var(--ground)" font-size={Math.min(zoom > 1 ? 24.5 : 21, 147 / client.name.length)}>
            {client.name}
          </text>
        </g>
        <g class="words" transform="translate(0 {seat.side * WORDS_OFFSET})">
          {#if told}<text class="told {told.tone}" y="-14">“{told.text}”{SIGNS[told.tone]}</text>{/if}
          <text class="note" y={told ? 15 : -seat.side * 14}>{client.note}</text>
        </g>
      </g>
    {/each}

    {#each picture.servers as server, node (node)}
      <g class:dim={isDim(node)} transform="translate({place(node).x} {place(node).y})">
        <ServerDisc
          name={name(node)}
          {server}
          {radius}
          note={server.note || quorums(node)}
          isTarget={node === scene.text.target}
          press={() => pressServer(node, server)} />
      </g>
    {/each}

    <!-- Cables are drawn below the servers, but the keyboard reaches them afterwards. -->
    {#each cables as { a, b, half, transform } (`${a}-${b}`)}
      {@const label = `${isCut(a, b) ? 'Repair' : 'Cut'} the cable between ${name(a)} and ${name(b)}`}
      <rect
        class="halo"
        x={-half}
        y="-16"
        width={2 * half}
        height="32"
        rx="16"
        {transform}
        {...pressable(label, () => act(`toggle ${name(a)} ${name(b)}`))}>
        <title>{label}</title>
      </rect>
    {/each}

    {#if picture.buckets.length > 0}
      <Buckets buckets={picture.buckets} at={{ x: layout.width / 2, y: layout.height * 0.3 + 115 }} />
    {/if}

    {#each reason ? [] : picture.messages as flight (flight.number)}
      {@const isLost = flight.lost && flight.progress > 600}
      <Pill
        kind="message"
        at={position(flight)}
        word={isLost ? { text: 'lost', tone: 'failed' } : flight.word}
        opacity={isLost ? Math.min(1, (1_000 - flight.progress) / 150) : 1} />
    {/each}
    {#each picture.clients as { message, node }, index (index)}
      {#if message && !reason}
        <Pill
          kind="message"
          word={message[0]}
          at={between(layout.clients[index]!, CLIENT_RADIUS + 12, place(node), radius + 12, share(message[1]))} />
      {/if}
    {/each}
  </svg>
</div>

<style>
  .frame {
    position: relative;
    flex: 1;
    order: -1;
    min-height: 0;
  }
  svg {
    position: absolute;
    width: 100%;
    height: 100%;
    overflow: visible;
    font-weight: 620;
    text-anchor: middle;
    stroke-linecap: round;
    stroke-linejoin: round;
    user-select: none;
  }
  svg :global(text) {
    dominant-baseline: central;
  }
  svg :global([role='button']) {
    cursor: pointer;
    outline: none;
    -webkit-tap-highlight-color: transparent;
  }
  :where(svg) :global(.halo) {
    fill: transparent;
    stroke-width: 4;
  }
  @media (hover: hover) {
    svg :global(.halo:hover) {
      fill: var(--wire);
      fill-opacity: 0.25;
    }
  }
  svg :global(.halo:focus-visible) {
    stroke: var(--new);
    animation: none;
  }
  .wire {
    stroke: var(--wire);
    stroke-width: 1.75;
  }
  .lit .wire {
    stroke: var(--new);
    stroke-width: 4;
  }
  .lit.broken .wire {
    stroke: var(--old);
    stroke-dasharray: 3 9;
  }
  .cut .wire {
    stroke-dasharray: 3 9;
  }
  .bars {
    stroke: var(--ink);
    stroke-width: 5;
  }
  .dim {
    opacity: 0.25;
  }
  .words {
    stroke: var(--ground);
    stroke-width: 6;
    paint-order: stroke;
  }
  .told {
    fill: var(--tone);
    font-size: 25px;
    font-weight: 680;
  }
  .note {
    fill: var(--muted);
    font-size: var(--stage-small);
    font-weight: 480;
  }
</style>
