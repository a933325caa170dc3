/**
 * The state of the page, divided by noun, and the actions that concern several parts of it.
 *
 * Every panel gets the board and uses the parts that it needs, such as `board.playback`.
 */
import type { DifferenceObject, FailingRun, RunConfig } from 'kv-wasm';
import { defaultConfig } from '../state/config';
import { flightsOf, type Flight } from '../state/flights';
import { formatClock } from '../state/format';
import { prelude } from '../state/prelude';
import { runText, shareUrl } from '../state/share-link';
import { Address } from './address';
import { Faults } from './faults';
import { Monitor } from './monitor.svelte';
import { Panels } from './panels.svelte';
import { Playback } from './playback.svelte';
import { SearchControl } from './search.svelte';
import { Selection } from './selection.svelte';
import { Settings } from './settings';
import { Sharing } from './sharing.svelte';
import { Toast } from './toast.svelte';
import { Twin } from './twin.svelte';
import { Verdicts } from './verdicts.svelte';
import { Why } from './why.svelte';

/** How often the panels are refreshed, in milliseconds. */
const REFRESH_MS = 100;
/** How long before its first fault a failing run is shown, in simulated microseconds. */
const LEAD_IN_US = 1_000_000;

export class Board {
  readonly toast = new Toast();
  readonly panels = new Panels();
  readonly playback = new Playback(this.toast);
  readonly selection: Selection = new Selection(() => void this.monitor.refresh());
  readonly monitor: Monitor = new Monitor(this.playback, this.selection);
  readonly settings = new Settings(this.playback, this.selection, this.monitor);
  readonly faults = new Faults(this.playback, this.selection, this.toast, (...commands) => this.act(...commands));
  readonly verdicts = new Verdicts(this.playback);
  readonly search = new SearchControl(this.playback, this.settings);
  readonly sharing = new Sharing(this.playback, this.toast);
  readonly why = new Why(this.playback, this.selection, this.panels, this.toast);
  readonly twin = new Twin(this.playback, this.monitor);

  /** Moves the keyboard focus to a node. The stage sets this function. */
  focusNode: (node: number) => void = () => {};

  private readonly address = new Address(this.playback.session);
  private refreshedAtMs = 0;
  /** The failing run that is playing towards its violation. */
  private watched: FailingRun | null = null;

  /** Opens the run in the URL, or starts a new one. */
  async enter(): Promise<void> {
    const text = runText(location.hash);
    if (text === null) return this.begin(defaultConfig());
    this.address.reset();
    if (await this.address.handOver(text)) return;
    this.sharing.status = { kind: 'replaying', text: 'Replaying the run in this link…' };
    const status = await this.playback.session.open(text);
    if (status === null) return;
    this.reset();
    if (status.kind === 'broken' && this.playback.halt === null) await this.begin(defaultConfig());
    this.sharing.status = this.playback.halt === null ? status : null;
  }

  /** Starts a new run and plays it. */
  async begin(config: RunConfig): Promise<void> {
    this.sharing.status = null;
    const { session } = this.playback;
    const begun = session.begin(config, prelude);
    const { run } = session;
    const error = await begun;
    // A link that was opened in the meantime must stay paused at its end.
    if (run !== session.run) return;
    if (error !== null && this.playback.halt === null) this.toast.show(error);
    if (error === null) session.play(true);
    this.reset();
  }

  /** Starts a new run, from which Back returns to this one. */
  async beginAnother(config: RunConfig): Promise<void> {
    await this.address.leaveFor('#lab');
    await this.begin(config);
  }

  /** Plays a run that a search has found, from shortly before its first fault up to its violation. */
  async watch(found: FailingRun): Promise<void> {
    this.search.isOpen = false;
    await this.address.leaveFor(shareUrl('', found.link));
    await this.enter();
    if (this.sharing.status?.kind === 'same') this.sharing.status = null;
    this.selection.key = found.why?.key ?? null;
    await this.playback.session.seek(0, found.fault_us - LEAD_IN_US);
    this.watched = found;
    this.playback.session.play(true);
  }

  /** Moves the run on. Must be called in every animation frame. */
  pump(nowMs: number): void {
    this.playback.session.pump(nowMs);
    this.stopAtViolation();
    if (nowMs - this.refreshedAtMs < REFRESH_MS) return;
    this.refreshedAtMs = nowMs;
    this.playback.refresh();
    this.why.refresh();
    void this.monitor.refresh();
    void this.verdicts.refresh(nowMs);
    void this.address.refresh();
  }

  /** Carries out commands at the current moment. Returns whether the core accepted them, and shows an error if not. */
  async act(...commands: string[]): Promise<boolean> {
    const { session } = this.playback;
    const branches = session.tracks.all.length;
    this.why.dismiss();
    const error = await session.act(...commands);
    if (error !== null && this.playback.halt === null) this.toast.show(error);
    const { all } = session.tracks;
    if (all.length > branches && branches > 0) {
      const start = formatClock(all.at(-1)?.from ?? 0);
      this.toast.show(`Branch ${all.length} starts at ${start}. The previous branch keeps its own track.`);
    }
    void this.monitor.refresh();
    return error === null;
  }

  /** Shows a node in the inspector. */
  inspect(node: number): void {
    this.panels.tab = 'inspector';
    this.selection.selectNode(node);
  }

  /** Goes to a request that got another answer in the twin. */
  showDifference({ key, at_us }: DifferenceObject): void {
    this.panels.tab = 'twin';
    this.selection.key = key;
    this.playback.seek(at_us);
  }

  /** Crashes the leader of the metadata group and shows the Raft log. */
  async killLeader(): Promise<void> {
    if (await this.faults.killLeader()) this.panels.tab = 'raft';
  }

  /** The messages in flight that the stage shows, in the order of their arrival. */
  flights(): Flight[] {
    const { frame, clock } = this.playback;
    return frame === null ? [] : flightsOf(frame, clock.view, this.selection.hidden);
  }

  /** Pauses and selects the next message in the list. The first time, selects one from the middle. */
  async selectNextMessage(): Promise<void> {
    await this.playback.session.pause();
    const flights = this.flights();
    const current = flights.findIndex(({ number }) => number === this.selection.message);
    const next = flights[current < 0 ? flights.length >> 1 : (current + 1) % flights.length];
    if (next === undefined) return this.toast.show('No message is in flight right now.');
    this.selection.message = next.number;
    this.selection.focusMessage = true;
  }

  private stopAtViolation(): void {
    const { watched } = this;
    const { clock, tracks } = this.playback.session;
    if (watched === null || tracks.shown !== 0 || clock.view < watched.at_us) return;
    this.watched = null;
    this.playback.seek(watched.at_us);
    if (watched.why) void this.why.show(watched.why);
  }

  /** Clears everything that belongs to the previous run. */
  private reset(): void {
    this.monitor.reset();
    this.selection.reset(this.playback.session.frame?.nodes.count ?? 0);
    this.verdicts.reset();
    this.why.dismiss();
    this.address.reset();
    this.twin.change = null;
    this.watched = null;
    this.playback.refresh();
    void this.monitor.refresh();
  }
}
