<script lang="ts">
  // A server with the values that it holds. A click pulls its plug, or brings it back.
  import type { Server } from 'kv-wasm';
  import Pill from './Pill.svelte';
  import { pressable } from './pressable';
  import { describe, STATES } from './words';

  interface Props {
    server: Server;
    note: string;
    radius: number;
    isTarget: boolean;
    selects?: boolean | undefined;
    press: (() => void) | undefined;
  }
  const { server, note, radius, isTarget, selects, press }: Props = $props();

  const chips = $derived(
    server.chips.length > 2
      ? [server.chips[0]!, { text: `${server.chips.length - 1} more`, tone: 'plain' }]
      : server.chips,
  );
  const { label, action } = $derived(describe(server, note, selects));
  const name = $derived(server.name.length > 14 ? `…${server.name.slice(-13)}` : server.name);
  const badge = $derived(server.badges.length > 1 ? `${server.badges.length} faults` : server.badges[0]);
  const caption = $derived(
    note || STATES[server.state] || (chips.some(({ tone }) => tone === 'old') ? 'old copy' : ''),
  );
  const height = $derived(radius * (chips.length > 1 ? 0.46 : 0.62));
  const top = $derived(radius * (chips.length > 1 ? -0.34 : -0.08));
</script>

<circle class="halo" class:target={isTarget} r={radius + 9} {...pressable(label, action, press)}>
  {#if press}<title>{action}</title>{/if}
</circle>
<g class="server {server.state}" class:leads={server.leads} aria-hidden="true">
  <circle class="disc" r={radius} />
  {#if server.timer !== undefined}
    <circle class="timer" r={radius + 9} pathLength="1000" stroke-dasharray="{server.timer} 1000" />
  {/if}
  <text
    class="name"
    y={chips.length > 0 || server.state === 'down' ? top - 21 : 0}
    font-size={Math.min(25, (radius * 3) / name.length)}>
    {name}
  </text>
  {#if server.state === 'down'}
    <path class="plug" d="M-34 14h12m14-12v24h-3a11 12 0 0 1 0-24zm0 6h10m-10 12h10M16 2v24h6V2zm6 12h12" />
  {/if}
  {#each chips as { text, tone }, index (index + text)}
    <g class="chip {tone}" transform="translate(0 {top + index * (height + 3)})">
      <rect x={-radius * 0.71} width={radius * 1.42} {height} rx="10" />
      <text y={height / 2 - 1} font-size={Math.min(height * 0.69, (radius * 2.3) / text.length)}>{text}</text>
    </g>
  {/each}
  {#if caption}<Pill kind="note" at={{ x: 0, y: radius + 3 }} word={{ text: caption, tone: 'plain' }} />{/if}
  {#if badge}<Pill kind="badge" at={{ x: 0, y: -radius - 3 }} word={{ text: badge, tone: 'failed' }} />{/if}
  {#if server.zone && !badge}<text class="zone" y={-radius - 16}>{server.zone}</text>{/if}
</g>

<style>
  .server {
    pointer-events: none;
  }
  .disc {
    fill: var(--card);
    stroke: var(--ink);
    stroke-width: 3;
  }
  .leads .disc {
    stroke-width: 8;
  }
  .zone {
    stroke: var(--ground);
    stroke-width: 6;
    paint-order: stroke;
    fill: var(--muted);
    font-size: var(--stage-small);
  }
  .removed {
    opacity: 0.55;
  }
  .down .disc,
  .halted .disc,
  .removed .disc,
  .frozen .disc {
    fill: var(--ground);
    stroke: var(--muted);
    stroke-dasharray: 3 8;
  }
  .silent .disc {
    fill: var(--old-soft);
    stroke: var(--old);
    stroke-dasharray: 3 8;
  }
  .name {
    fill: var(--ink);
  }
  .down .name {
    fill: var(--muted);
  }
  .plug {
    fill: none;
    stroke: var(--muted);
    stroke-width: 3;
  }
  .timer {
    fill: none;
    stroke: var(--soft);
    stroke-width: 7;
    stroke-linecap: butt;
    rotate: -90deg;
  }
  .target {
    stroke: var(--wire);
    animation: pulse 1s 8 alternate ease-in-out;
  }
  .chip {
    animation: appear 250ms;
  }
  .chip rect {
    fill: var(--new-soft);
    stroke: var(--tone);
    stroke-width: 2;
  }
  .chip.old rect {
    fill: var(--old-soft);
    stroke-dasharray: 5 6;
  }
  .chip text {
    fill: var(--tone);
    font-weight: 680;
  }
  @keyframes pulse {
    to {
      opacity: 0.15;
    }
  }
  @keyframes appear {
    from {
      opacity: 0;
    }
  }
</style>
