<script lang="ts">
  // Draws the lines that lie under the servers of a cluster: the cables, outlines ("hulls") around regions and around
  // the latest quorums, and the jagged "cracks" that show a split of the network. Servers are given by their indexes.
  import type { Picture } from 'kv-wasm';
  import { between, cracks, type Form, type Point } from './layout';
  import { joins, type Scenery } from './scenery';

  interface Props {
    /** Whether these lines are for a narrow or a wide stage. Both are drawn, and the CSS shows one. */
    form: Form;
    /** The positions of the servers and clients. */
    scenery: Scenery;
    picture: Picture;
    /** Handles a click on the cable between two servers. */
    press: (a: number, b: number) => void;
  }
  const { form, scenery, picture, press }: Props = $props();
  const { servers, clients, cuts, distances, read, written } = $derived(picture);

  /** How much of a cut cable is missing on each side of its button (the "knob"), as a share of its length. */
  const CUT_HALF = 0.08;

  const plan = $derived(scenery.plans[form]);
  /** The names of all regions. Each item of `distances` begins with the names of two. */
  const regions = $derived([...new Set(distances.flatMap(([one, other]) => [one, other]))]);
  const crackLines = $derived(scenery.islands.length > 0 ? cracks(plan, scenery.islands) : []);

  const placeOf = (node: number) => scenery.place(form, node);
  const nodesIn = (region: string) => scenery.nodes.filter((node) => servers[node]?.zone === region);

  /** The SVG path through some points. */
  function pathThrough(...points: Point[]): string {
    return points.map(({ x, y }, index) => `${index === 0 ? 'M' : 'L'}${x} ${y}`).join('');
  }

  /** The path through some servers, and back to the first. The very wide stroke of `.hull` makes it surround them. */
  function hullPath(nodes: number[]): string {
    const closed = [...nodes, ...nodes.slice(0, 1)];
    return pathThrough(...closed.map(placeOf));
  }

  /** Whether a server's cables fade, because no messages flow. Only servers of a whole cluster, with `stats`, do so. */
  function isIdle(node: number): boolean {
    const server = servers[node];
    return server?.stats !== undefined && server.state !== 'up' && server.state !== 'frozen';
  }

  function isRemoved(node: number): boolean {
    return isIdle(node) && servers[node]?.state === 'removed';
  }

  /** The path of the cable with this index, in two pieces if it is cut. */
  function cablePath(cable: number): string {
    const [a, b] = scenery.cables[cable]!;
    const from = placeOf(a);
    const to = placeOf(b);
    if (!cuts.some(joins(a, b))) return pathThrough(from, to);

    const knob = scenery.knobOf(form, cable);
    return pathThrough(from, between(from, to, knob - CUT_HALF)) + pathThrough(between(from, to, knob + CUT_HALF), to);
  }
</script>

<svg class={form} viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
  {#each regions as region (region)}<path class="hull" d={hullPath(nodesIn(region))} />{/each}
  {#if written.length > 0}<path class="hull written" d={hullPath(written)} />{/if}
  {#if read.length > 0}<path class="hull read" d={hullPath(read)} />{/if}
  {#each crackLines as crack, index (index)}<path class="crack" d={pathThrough(...crack)} />{/each}
  {#each scenery.cables as [a, b], cable (`${a}-${b}`)}
    {#if !isRemoved(a) && !isRemoved(b)}
      <!-- A cable is too thin to hit, so a wide, invisible "grip" takes the clicks. -->
      <!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_static_element_interactions (its knob is a button) -->
      <path class="grip" data-toggles d={pathThrough(placeOf(a), placeOf(b))} onclick={() => press(a, b)} />
      <path
        class:idle={isIdle(a) || isIdle(b)}
        class:cut={cuts.some(joins(a, b))}
        class:apart={scenery.areApart(a, b) || scenery.joinsShards(a, b)}
        d={cablePath(cable)} />
    {/if}
  {/each}
  {#each clients as client, index (client.name)}
    <path class="own" class:cut={client.cut_off} d={pathThrough(plan.seats[index]!, placeOf(client.node))} />
  {/each}
</svg>

<style>
  path {
    fill: none;
    stroke: var(--cable);
    stroke-width: 1.5;
    stroke-linecap: round;
    stroke-linejoin: round;
    vector-effect: non-scaling-stroke;
  }
  .own {
    stroke: var(--wire);
  }
  .cut {
    stroke: var(--wire);
    stroke-dasharray: 2 5;
  }
  .apart,
  .idle {
    opacity: 0.45;
  }
  .grip {
    stroke: transparent;
    stroke-width: 16;
    cursor: pointer;
    pointer-events: stroke;
  }
  .grip:hover + path {
    stroke: var(--ink);
    stroke-width: 2.5;
  }
  .crack {
    stroke: var(--ground);
    stroke-width: 1.15em;
    stroke-linejoin: miter;
    animation: open var(--motion) ease-out;
  }
  .hull {
    fill: var(--hull);
    stroke: var(--hull);
    --hull: var(--muted);
    stroke-width: 8em;
    opacity: 0.14;
  }
  .written {
    --hull: var(--good);
    opacity: 0.2;
  }
  .read {
    --hull: var(--new);
    opacity: 0.2;
  }
  @keyframes open {
    from {
      stroke-width: 0;
    }
  }
</style>
