/**
 * Connects the console's sliders to the settings of real nodes.
 *
 * The sliders are those of the simulator, with their usual values, or "stops". `sliders` fits them to this cluster.
 * Most stand for a setting of the nodes. `shards` is the number of causal shards, and `latency` and `requests` exist
 * only under `kv play`, which starts nodes for experiments (`cluster.gateway`).
 *
 * Under `kv play`, a slider changes the cluster at once. On any other cluster, it only makes a `Proposal`, which shows
 * what the change would cause, and waits for Apply. Further moves add to that proposal.
 */
import type { Slider } from 'kv-wasm';
import { controls } from 'virtual:controls';
import type { Adjuster } from '../figure/adjuster';
import { call, viaNodeHeader } from './api';
import { Attempt } from './attempt.svelte';
import type { Cluster } from './cluster.svelte';
import type { Keyspace } from './keys';
import { lossByQuorums, lossByReplicas } from './losses';
import type { Report } from './recording';
import {
  QUORUMS,
  withChanges,
  withDependents,
  withoutNeedless,
  type Configuration,
  type Values,
} from './setting-changes';

export interface Proposal {
  /** What the user has asked for. */
  wanted: Values;
  /** What Apply sends. */
  values: Values;
  /** What the cluster would give up, in sentences. */
  losses: string[];
  /** The report that the cluster would give with the new value. Absent if several settings change. */
  forecast?: Report;
}

/**
 * For how long a slider shows a value that was applied, while the reports catch up. The slider cannot simply wait until
 * a report has the value, because another user may have replaced it by then.
 */
const UNCONFIRMED_MS = 5_000;
export const SERVERS_PER_SHARD_MIN = 2;

export class Settings implements Adjuster {
  readonly isLive = true;
  readonly isAdjusting = false;
  /** Whether a change is under way, and why the last one has failed. */
  readonly attempt = new Attempt();
  proposal = $state.raw<Proposal | null>(null);
  /** Whether the proposal has been sent, and has no answer yet. */
  isApplying = $state(false);
  /** The changes that were sent, oldest first, and that the reports may not show yet. */
  #unconfirmed = $state.raw<Values[]>([]);

  constructor(
    private readonly cluster: Cluster,
    /** The keyspace that the generated clients should use. */
    private readonly keyspace: () => Keyspace,
  ) {}

  /** The sliders that this cluster has. */
  get sliders(): Slider[] {
    // A proposed value hides one that was sent, which hides the reported one. A slider without any value is left out.
    const { values } = withChanges(this.#current(), this.proposal?.values ?? {});
    const known = controls.sliders.filter(({ name }) => Number.isInteger(values[name]));
    return known.map((slider) => this.#fitToCluster(slider, values));
  }

  slide(name: string, value: number): void {
    const wanted = { [name]: value };
    if (this.cluster.gateway) void this.attempt.run(() => this.apply(withDependents(this.#current(), wanted)));
    else this.propose(wanted);
  }

  refuse(reason: string): void {
    this.attempt.error = reason;
  }

  /** Adds values to the proposal, shows what it would cause, and waits for `applyProposal` or `cancel`. */
  propose(added: Values): void {
    const current = this.#current();
    const wanted = { ...this.proposal?.wanted, ...added };
    const values = withoutNeedless(current, withDependents(current, wanted));
    const changes = Object.entries(values);
    if (changes.length === 0) return this.cancel();

    // Nodes can forecast only the change of a single setting. That forecast covers the quorums.
    const canForecast = changes.length === 1 && !('shards' in values);
    const after = withChanges(current, values).values;
    const losses = [lossByReplicas(this.cluster.shown!.topology, after['replicas']!)];
    if (!canForecast) losses.push(lossByQuorums(after));

    const proposal = { wanted, values, losses: losses.filter(Boolean) };
    this.proposal = proposal;

    void this.attempt.run(async () => {
      if (!canForecast) return;

      const [name, value] = changes[0]!;
      const forecast = await call<Report>(`v1/cluster?suppose=${name}:${value}`);
      // The user may have moved a slider again during the call.
      if (this.proposal === proposal) this.proposal = { ...proposal, forecast };
    });
  }

  cancel(): void {
    this.proposal = null;
    this.attempt.forget();
  }

  applyProposal(): void {
    const { proposal } = this;
    if (!proposal) return;

    void this.attempt.run(async () => {
      this.isApplying = true;
      try {
        await this.apply(proposal.values);
      } finally {
        this.isApplying = false;
      }
      if (this.proposal === proposal) this.proposal = null;
    });
  }

  /** Changes the cluster, and marks that in the charts. `node` is the node to ask; empty for any. */
  async apply(values: Values, node = ''): Promise<void> {
    this.#unconfirmed = [...this.#unconfirmed, values];
    const dropUnconfirmed = () => {
      this.#unconfirmed = this.#unconfirmed.filter((sent) => sent !== values);
    };

    try {
      await this.#send(values, node);
    } catch (error) {
      dropUnconfirmed();
      throw error;
    }
    setTimeout(dropUnconfirmed, UNCONFIRMED_MS);

    const changes = Object.entries(values).map(([name, value]) => describe(name, value));
    this.cluster.mark(changes.join(', '));
  }

  /** The settings of the moment that is shown. In the present, they include the changes that were just sent. */
  #current(): Configuration {
    const { shown, gateway, isLive } = this.cluster;
    if (!shown) return { values: {}, majorities: [] };

    const values: Values = { ...shown.topology.settings, shards: Math.max(shown.topology.causal.length, 1) };
    if (gateway && isLive) {
      values['latency'] = gateway.latency_ms;
      values['requests'] = gateway.load.per_second;
    }
    if (!isLive) return { values, majorities: [] };

    return this.#unconfirmed.reduce(withChanges, { values, majorities: shown.topology.majorities ?? [] });
  }

  /** A slider with the stops that fit this cluster, at its value. */
  #fitToCluster(slider: Slider, values: Values): Slider {
    const { name } = slider;
    const value = values[name]!;
    const members = this.cluster.shown!.topology.members.length;

    // A real network can do without added latency, and an operator may have chosen a value between two stops.
    const extraStops = name === 'latency' ? [0, value] : [value];
    const usualStops = slider.values.map(([stop]) => stop);
    const all = [...new Set([...usualStops, ...extraStops])].sort((one, other) => one - other);

    // The current value is always allowed. A quorum above the number of copies is shown, but refused.
    const highestOffered = Math.max(highestUsefulValue(name, members), value);
    const highestAccepted = QUORUMS.includes(name) ? Math.max(values['replicas']!, value) : Infinity;
    const offered = all.filter((stop) => stop <= highestOffered);
    const accepted = offered.filter((stop) => stop <= highestAccepted);

    return {
      ...slider,
      values: accepted.map((stop) => [stop, textOf(slider, stop)]),
      position: accepted.indexOf(value),
      refused_above: offered.length - accepted.length,
      obstacle: this.#obstacle(name, accepted.length),
    };
  }

  /** Why a slider with this many stops cannot be moved; empty if it can. */
  #obstacle(name: string, stops: number): string {
    if (this.cluster.file) return 'A saved report cannot be changed.';
    if (this.cluster.past) return 'The past cannot be changed. Press Live first.';
    if (name === 'shards' && stops < 2) return 'Each shard needs two servers. Add more of them first.';
    return '';
  }

  async #send(values: Values, node: string): Promise<void> {
    const { latency, requests, shards, ...settings } = values;
    if (latency !== undefined) await this.cluster.tellGateway({ latency });
    if (requests !== undefined)
      await this.cluster.tellGateway({ load: { per_second: requests, keyspace: this.keyspace() } });

    const typed = Object.entries(settings).map(([name, value]) => [name, typedValue(name, value)]);
    if (typed.length > 0) await call('v1/settings', 'PATCH', Object.fromEntries(typed), viaNodeHeader(node));

    // This comes last, so that no keys move if the nodes refuse the settings.
    if (shards !== undefined) await call('v1/reshard', 'POST', { shards });
  }
}

/** A slider with a value, such as "R = 2". */
export function describe(name: string, value: number): string {
  const slider = sliderNamed(name);
  return slider ? `${slider.label} = ${textOf(slider, value)}` : `${name} = ${value}`;
}

/** A value as the API and the commands take it: a switch becomes true or false. */
export function typedValue(name: string, value: number): number | boolean {
  // A slider's `values` are pairs of a stop and its label. A switch is a slider whose first label is "off".
  const isSwitch = sliderNamed(name)?.values[0]?.[1] === 'off';
  return isSwitch && value <= 1 ? value === 1 : value;
}

function sliderNamed(name: string): Slider | undefined {
  return controls.sliders.find((slider) => slider.name === name);
}

/** The label of a value. Between two stops, it is written in full, because the playground's units would round it. */
function textOf({ name, values }: Slider, value: number): string {
  const stop = values.find(([known]) => known === value);
  if (stop) return stop[1];

  const number = value.toLocaleString('en');
  if (name.endsWith('_ms') || name === 'latency') return `${number} ms`;
  if (name.endsWith('bytes_per_second')) return `${number} bytes/s`;
  return name.includes('bytes') ? `${number} bytes` : number;
}

/** The highest value that makes sense with this many members. */
function highestUsefulValue(name: string, members: number): number {
  if (name === 'shards') return members / SERVERS_PER_SHARD_MIN;
  return name === 'replicas' || QUORUMS.includes(name) ? members : Infinity;
}
