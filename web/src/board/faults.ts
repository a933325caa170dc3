/** The faults that the user injects into nodes and links, and their repair. */
import { NodeFlag } from '../sim/frame';
import type { Ends } from '../sim/protocol';
import { nodeName } from '../state/format';
import { leaderOf } from '../state/raft';
import { nodesDown } from '../state/story';
import type { Playback } from './playback.svelte';
import type { Selection } from './selection.svelte';
import type { Toast } from './toast.svelte';

/** The directions of a link: both, from its first to its second node, or back. */
export type Direction = 'both' | 'forward' | 'backward';

/** Carries out commands. Returns whether the core accepted them. */
type Perform = (...commands: string[]) => Promise<boolean>;

export class Faults {
  private readonly playback: Playback;
  private readonly selection: Selection;
  private readonly toast: Toast;
  private readonly act: Perform;

  constructor(playback: Playback, selection: Selection, toast: Toast, act: Perform) {
    this.playback = playback;
    this.selection = selection;
    this.toast = toast;
    this.act = act;
  }

  /** Crashes a node that is up, or restarts one that is down. */
  async toggleNode(node: number): Promise<void> {
    const { frame } = this.playback.session;
    if (frame === null) return;
    await this.act(`${nodesDown(frame).includes(node) ? 'restart' : 'crash'} ${nodeName(node)}`);
  }

  /** Suspends the process of a node, or resumes it. */
  async toggleSuspended(node: number): Promise<void> {
    const flags = this.playback.session.frame?.nodes.flags[node] ?? 0;
    await this.act(`${(flags & NodeFlag.paused) !== 0 ? 'resume' : 'pause'} ${nodeName(node)}`);
  }

  /** Crashes the leader of the metadata group. Returns whether that worked. */
  async killLeader(): Promise<boolean> {
    const { frame } = this.playback.session;
    const leader = frame && leaderOf(frame);
    if (leader === null) {
      this.toast.show('The metadata group has no leader right now. Wait for an election.');
      return false;
    }
    return this.act(`crash ${nodeName(leader)}`);
  }

  /** Cuts a link or, if it is cut in any direction, reconnects it. `oneWay` means only the direction from `from`. */
  async toggleLink(from: number, to: number, oneWay: boolean): Promise<void> {
    const { frame } = this.playback.session;
    if (frame === null) return;
    this.selection.selectLink(from, to);
    const directions = oneWay ? [[from, to] as const] : [[from, to] as const, [to, from] as const];
    const cut = directions.filter(([a, b]) => frame.isCut(a, b));
    const commands =
      cut.length > 0
        ? cut.map(([a, b]) => `reconnect ${nodeName(a)} ${nodeName(b)}`)
        : directions.map(([a, b]) => `cut ${nodeName(a)} ${nodeName(b)}`);
    await this.act(...commands);
  }

  /** Cuts or reconnects each direction of a link as requested. */
  async setLink({ from, to }: Ends, cutForward: boolean, cutBackward: boolean): Promise<void> {
    const { frame } = this.playback.session;
    if (frame === null) return;
    const commands: string[] = [];
    for (const [a, b, cut] of [
      [from, to, cutForward],
      [to, from, cutBackward],
    ] as const) {
      if (frame.isCut(a, b) !== cut) commands.push(`${cut ? 'cut' : 'reconnect'} ${nodeName(a)} ${nodeName(b)}`);
    }
    await this.act(...commands);
  }

  /** Gives a link its own latency or loss, such as `lose=0.02`. Returns why the core refused, or null. */
  async changeLink(link: Ends, direction: Direction, change: string): Promise<string | null> {
    const directions = directionsOf(link, direction);
    const commands = directions.map(({ from, to }) => `link ${nodeName(from)} ${nodeName(to)} ${change}`);
    return (await this.act(...commands)) ? null : this.toast.text;
  }

  /** Lets a link use the latency and loss of the network again. */
  async resetLink(link: Ends, direction: Direction): Promise<void> {
    const { frame } = this.playback.session;
    const own = directionsOf(link, direction).filter(({ from, to }) => frame?.hasOwnSettings(from, to));
    await this.act(...own.map(({ from, to }) => `unlink ${nodeName(from)} ${nodeName(to)}`));
  }

  /** Splits the network into these nodes and all others. */
  async partition(side: readonly number[]): Promise<void> {
    const nodes = Array.from({ length: this.playback.session.frame?.nodes.count ?? 0 }, (_, node) => node);
    const group = (isOnSide: boolean) =>
      nodes
        .filter((node) => side.includes(node) === isOnSide)
        .map(nodeName)
        .join('-');
    if (await this.act(`partition ${group(true)} ${group(false)}`)) this.selection.side = [];
  }
}

function directionsOf({ from, to }: Ends, direction: Direction) {
  const both = [
    { from, to, side: 'forward' },
    { from: to, to: from, side: 'backward' },
  ] as const;
  return both.filter(({ side }) => direction === 'both' || direction === side);
}
