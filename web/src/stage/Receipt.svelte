<script module lang="ts">
  // Lists what a client was told, one line for each thing, such as "eggs" with the status "saved". Harm is red, and is
  // also named in words. What is missing is struck out.
  import type { Line } from 'kv-wasm';

  export const isHarm = ({ verdict }: Line) => verdict === 'missing' || verdict === 'wrong';
</script>

<script lang="ts">
  import { fitted, widthOf } from '../state/format';
  import Icon from './Icon.svelte';

  const { lines }: { lines: Line[] } = $props();
  const ICONS = {
    cart: 'shopping-cart',
    lock: 'lock-keyhole',
    file: 'file-text',
    charge: 'credit-card',
    item: 'package',
    failure: 'x',
  } as const;
  /** A line that counts up to this many things draws an icon for each. A larger count is shown only as a number. */
  const COUNT_MAX = 6;
  /** The room in a line, in letters. A text with spaces is a list of values, and may take two rows. */
  const ROOM = { oneRow: 14, twoRows: 26, least: 7 };
  /** The width of a letter of the status, compared with one of the text. */
  const STATUS_SCALE = 0.9;

  /** The room that the status leaves for the text of a line. */
  function roomOf({ text, status }: Line): number {
    const room = text.includes(' ') ? ROOM.twoRows : ROOM.oneRow;
    return Math.max(ROOM.least, room - STATUS_SCALE * widthOf(status));
  }

  /** Whether a line counts things, and has an icon for each of them. */
  function drawsEachThing({ count, verdict }: Line): boolean {
    if (!count || verdict === 'refused') return false;

    // `odd` counts the things that are lost, surplus or unconfirmed.
    const [asExpected, odd] = count;
    return asExpected + odd <= COUNT_MAX;
  }
</script>

<!-- A line's key includes its verdict, so a new verdict creates the element anew and plays its animation. -->
<ul>
  {#each lines as line, index (`${index} ${line.verdict}`)}
    {@const { status, verdict, count, icon } = line}
    {@const text = fitted(line.text, roomOf(line))}
    {@const name = icon && ICONS[icon]}
    {@const isStruckOut = verdict === 'missing' && !count}
    <li class={verdict} class:hurts={isHarm(line)}>
      {#if name && count && drawsEachThing(line)}
        {@const [asExpected, odd] = count}
        <span class="count" aria-hidden="true">
          {#each { length: asExpected + odd }, place (place)}<Icon {name} isOdd={place >= asExpected} />{/each}
        </span>
      {/if}
      <strong>
        {#if name && !drawsEachThing(line)}<Icon {name} />{/if}{#if isStruckOut}<del>{text}</del>{:else}{text}{/if}
      </strong>
      <small>
        {#if verdict === 'done'}<Icon name="check" />{/if}{#if status === 'lost'}<del>saved</del>{' '}{/if}{status}
      </small>
    </li>
  {/each}
</ul>

<style>
  ul {
    display: grid;
    align-content: start;
    min-height: calc(var(--rows) * 1.36em);
  }
  li {
    display: flex;
    flex-wrap: wrap;
    align-items: baseline;
    padding: 0.08em 0.25em;
    border-radius: 0.4em;
    overflow-wrap: anywhere;
    animation: arrive var(--motion) ease-out;
    :global(svg) {
      width: 1em;
      height: 1em;
      margin-right: 0.15em;
      vertical-align: -0.14em;
    }
  }
  strong {
    font-weight: 600;
  }
  small {
    margin-left: auto;
    padding-left: 0.2em;
    color: var(--muted);
    font-size: var(--fine);
    font-weight: 600;
  }
  .done small {
    color: var(--good);
    :global(svg) {
      stroke-width: 3.2;
    }
  }
  .waiting,
  .refused {
    color: var(--muted);
  }
  .hurts {
    background: var(--harm-fill);
    color: #fff;
    animation: hurt var(--motion) ease-out;
    * {
      color: #fff;
      font-weight: 700;
    }
  }
  del {
    text-decoration-thickness: 0.1em;
  }
  .count {
    display: flex;
    flex: 100%;
    font-size: 1.3em;
    :global(svg) {
      min-width: 0;
    }
  }
  .missing :global(.odd) {
    opacity: 0.5;
    stroke-dasharray: 2 3;
  }
  .wrong :global(.odd) {
    fill: #fff5;
  }
  @keyframes hurt {
    30% {
      scale: 1.08;
    }
  }
</style>
