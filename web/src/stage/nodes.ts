/**
 * The nodes: each is a disc that crashes or restarts its node when clicked, with a small button that opens the
 * inspector.
 *
 * Shapes and words show the state of a node, never a hue. The outline is solid for a node that is up, dashed for a
 * suspected one, and dotted for one that is suspended or down. The leader of the metadata group has a double outline.
 * A solid triangle marks a candidate, and a hollow one a pre-candidate. Nodes that are cut off from most others are
 * shaded. Candidates have their term below the disc.
 *
 * The owners of the selected key show their value as a chip, or a number if they are down or too small for that.
 */
import type { KeyObject, WhyObject } from 'kv-wasm';
import { NodeFlag, Role, type Frame } from '../sim/frame';
import { count, nodeName } from '../state/format';
import { roleOf } from '../state/raft';
import { sidesOf } from '../state/sides';
import { Chip, valueOf } from './chip';
import { Envelopes, envelopesOf } from './envelopes';
import { isNamed, LINKS_UP_TO, nodePoint, toward, type Plan } from './geometry';
import { make, onPress, set, write } from './svg';

export interface NodeHandlers {
  /** The user clicked the disc of a node. */
  onNode(node: number): void;
  /** The user clicked the inspector's button of a node. */
  onInspect(node: number): void;
  /** The pointer or the keyboard focus has reached a node, or has left it. */
  onHover(hover: { node: number } | null): void;
}

/** What the user has selected. */
export interface SelectedNodes {
  /** The node in the inspector. */
  readonly node: number | null;
  /** The nodes for one side of a partition that the user is preparing. */
  readonly side: readonly number[];
  readonly key: KeyObject | null;
  /** The explanation whose chain lights up. */
  readonly why: WhyObject | null;
}

/** The number of different shades for the sides of a partition. */
const SHADES = 3;

export type NodeState = 'up' | 'down' | 'suspected' | 'halted' | 'paused';

/** The state of a node. Whether other nodes suspect it matters only while it is up. */
export function nodeState(frame: Frame, node: number): NodeState {
  const flags = frame.nodes.flags[node] ?? 0;
  if ((flags & NodeFlag.halted) !== 0) return 'halted';
  if ((flags & NodeFlag.up) === 0) return 'down';
  if ((flags & NodeFlag.paused) !== 0) return 'paused';
  return (frame.nodes.suspectedBy[node] ?? 0) > 0 ? 'suspected' : 'up';
}

interface Parts {
  group: SVGGElement;
  body: SVGGElement;
  hit: SVGCircleElement;
  halo: SVGCircleElement;
  disc: SVGCircleElement;
  inner: SVGCircleElement;
  mark: SVGPathElement;
  name: SVGTextElement;
  note: SVGTextElement;
  info: SVGGElement;
  rank: SVGGElement;
  rankText: SVGTextElement;
  term: SVGTextElement;
  envelopes: Envelopes;
  chip: Chip;
}

export class Nodes {
  readonly root = make('svg', { class: 'nodes', role: 'group', 'aria-label': 'Nodes' });
  private parts: Parts[] = [];
  private plan: Plan | null = null;

  constructor(private readonly handlers: NodeHandlers) {}

  /** Places the discs for a new size of the stage or a new number of nodes. */
  place(plan: Plan, nodes: number): void {
    this.plan = plan;
    set(this.root, { viewBox: `0 0 ${plan.width} ${plan.height}`, class: plan.labelled ? 'nodes' : 'nodes small' });
    while (this.parts.length > nodes) this.parts.pop()!.group.remove();
    while (this.parts.length < nodes) this.add(this.parts.length);
    this.parts.forEach((parts, node) => {
      place(parts, plan, nodePoint(plan, node, nodes));
      set(parts.name, { visibility: isNamed(plan, node, nodes) ? 'inherit' : 'hidden' });
    });
  }

  /** Shows the state of all nodes. */
  update(frame: Frame, selected: SelectedNodes): void {
    const sides = sidesOf(frame);
    this.parts.forEach((parts, node) => {
      if (node < frame.nodes.count) this.show(parts, frame, node, selected, sideOf(sides, node, selected));
    });
  }

  focus(node: number): void {
    this.parts[node]?.body.focus();
  }

  private show(parts: Parts, frame: Frame, node: number, selected: SelectedNodes, side: number): void {
    const state = nodeState(frame, node);
    const flags = frame.nodes.flags[node]!;
    const leads = (flags & NodeFlag.leader) !== 0;
    const inElection = isInElection(frame, node);
    const owners = selected.key?.owners ?? [];
    const rank = owners.findIndex((owner) => owner.node === node);
    // The states of copies are older than the frame, so they may be those of a node that has crashed since.
    const isRunning = state !== 'down' && state !== 'halted';
    const copy = isRunning ? owners[rank]?.copy : undefined;
    const value = isRunning ? valueOf(selected.key, node) : null;
    const remark = remarkOf(frame, node, state);
    const note = remark ?? count(frame.nodes.keys[node]!, 'key');
    const isUp = (flags & NodeFlag.up) !== 0;
    const classes = ['node', state];
    if (leads) classes.push('leader');
    if (inElection) classes.push(roleOf(frame, node));
    if ((flags & NodeFlag.behind) !== 0) classes.push('behind');
    if (selected.node === node) classes.push('selected');
    if (rank >= 0) classes.push('replica');
    if (selected.why?.nodes.includes(node)) classes.push('lit');
    if (side > 0) classes.push('cut-off', `side-${1 + ((side - 1) % SHADES)}`);
    set(parts.group, { class: classes.join(' '), 'data-state': state, 'data-side': side, 'data-copy': copy ?? '' });
    const leading = leads ? `, leads in term ${frame.nodes.term[node]}` : '';
    const cutOff = side > 0 && selected.side.length === 0 ? ', cut off from most others' : '';
    // What the disc shows comes first, so that people who see it can also say it.
    const copyText = copy ? `${value?.text}, ${copy} copy of the key, ` : '';
    const label = `${nodeName(node)}, ${copyText}${note}${leading}${cutOff}. ${isUp ? 'Crash it' : 'Restart it'}`;
    set(parts.body, { 'aria-label': label });
    set(parts.mark, { visibility: inElection ? 'visible' : 'hidden' });
    const { labelled, disc } = this.plan!;
    const hasChip = labelled && value !== null;
    parts.chip.show(hasChip ? value : null, disc);
    set(parts.name, { dy: hasChip ? '-0.6em' : labelled ? '0.05em' : '0.35em' });
    write(parts.note, labelled && !hasChip ? note : '');
    set(parts.rank, { visibility: rank >= 0 && !(value && this.plan?.labelled) ? 'visible' : 'hidden' });
    write(parts.rankText, String(rank + 1));
    // The chip takes the place of the note. A note that matters moves below the disc.
    const moved = hasChip && remark !== null ? [remark] : [];
    const term = labelled && inElection ? [`term ${frame.nodes.term[node]}`] : [];
    write(parts.term, [...moved, ...term].join(', '));
    const hasRoom = this.plan?.labelled && frame.nodes.count <= LINKS_UP_TO;
    parts.envelopes.show(hasRoom ? envelopesOf(frame, node) : []);
  }

  private add(node: number): void {
    const parts = build(node);
    this.parts.push(parts);
    this.root.append(parts.group);
    onPress(parts.body, () => this.handlers.onNode(node));
    onPress(parts.info, () => this.handlers.onInspect(node));
    const hover = () => this.handlers.onHover({ node });
    const leave = () => this.handlers.onHover(null);
    parts.group.addEventListener('pointerenter', hover);
    parts.group.addEventListener('pointerleave', leave);
    // These listeners are not on the group, because the Tab key stops at SVG elements that listen for the focus.
    for (const button of [parts.body, parts.info]) {
      button.addEventListener('focus', hover);
      button.addEventListener('blur', leave);
    }
  }
}

/** The side of a node: in the partition that the user is preparing, or else in the current one. */
function sideOf(sides: readonly number[] | null, node: number, { side }: SelectedNodes): number {
  if (side.length > 0) return side.includes(node) ? 1 : 0;
  return sides?.[node] ?? 0;
}

/** What a disc says in place of its number of keys, if anything. */
function remarkOf(frame: Frame, node: number, state: NodeState): string | null {
  if (state === 'paused') return 'suspended';
  if ((frame.nodes.flags[node]! & NodeFlag.damaged) !== 0) return 'damaged';
  if (state === 'down' || state === 'halted') return state;
  if (state === 'suspected' && !isInElection(frame, node)) return `${frame.nodes.suspectedBy[node]!} suspect`;
  if ((frame.nodes.flags[node]! & NodeFlag.full) !== 0) return 'disk full';
  // "pre-candidate" would be wider than the disc.
  if (isInElection(frame, node)) return frame.nodes.role[node] === Role.candidate ? 'candidate' : 'pre-vote';
  if ((frame.nodes.flags[node]! & NodeFlag.leader) !== 0) return 'leader';
  return null;
}

/** Whether a running node is a candidate or a pre-candidate. */
function isInElection(frame: Frame, node: number): boolean {
  const role = frame.nodes.role[node];
  return nodeState(frame, node) !== 'paused' && (role === Role.candidate || role === Role.preCandidate);
}

function build(node: number): Parts {
  const text = (name: string) => make('text', { class: name, 'text-anchor': 'middle' });
  const name = text('name');
  write(name, nodeName(node));
  const note = text('note');
  const circle = (name: string) => make('circle', { class: name });
  const [hit, halo, disc, inner] = [circle('hit'), circle('halo'), circle('disc'), circle('inner')];
  const mark = make('path', { class: 'mark', visibility: 'hidden' });
  const chip = new Chip();
  const body = make(
    'g',
    { class: 'body', role: 'button', tabindex: 0 },
    hit,
    halo,
    disc,
    inner,
    mark,
    name,
    // Separates the name from the note for screen readers.
    document.createTextNode(' '),
    note,
    chip.root,
  );
  const letter = text('letter');
  write(letter, 'i');
  const info = make(
    'g',
    { class: 'info', role: 'button', tabindex: 0, 'aria-label': `Inspect ${nodeName(node)}` },
    make('circle', { class: 'touch', r: 16 }),
    make('circle', { class: 'plate', r: 9.5 }),
    letter,
  );
  set(letter, { dy: '0.35em' });
  const rankText = text('order');
  set(rankText, { dy: '0.36em' });
  const rank = make(
    'g',
    { class: 'rank', visibility: 'hidden', 'aria-hidden': 'true' },
    make('circle', { r: 10 }),
    rankText,
  );
  const term = make('text', { class: 'term', 'text-anchor': 'middle', 'aria-hidden': 'true' });
  const envelopes = new Envelopes();
  const group = make('g', { class: 'node down', 'data-node': node }, body, info, rank, term, envelopes.root);
  return { group, body, hit, halo, disc, inner, mark, name, note, info, rank, rankText, term, envelopes, chip };
}

function place(parts: Parts, plan: Plan, { x, y }: { x: number; y: number }): void {
  const r = plan.disc;
  // If the disc is too small for the name, the name is next to it, towards the middle of the ring.
  const isInside = plan.nameEvery === 1;
  const middle = { x: plan.centre.x - x, y: plan.centre.y - y };
  const offset = isInside ? { x: 0, y: 0 } : toward({ x: 0, y: 0 }, middle, r + 12);
  set(parts.group, { transform: `translate(${x.toFixed(2)} ${y.toFixed(2)})` });
  set(parts.hit, { r: plan.hitRadius.toFixed(1) });
  set(parts.halo, { r: r + 7 });
  set(parts.disc, { r });
  set(parts.inner, { r: Math.max(1, r - 4) });
  set(parts.mark, { d: `M0 ${(-r - 9).toFixed(1)}l8 13h-16Z` });
  set(parts.name, {
    // Names are wider than high, so they need more distance to the side.
    x: (1.5 * offset.x).toFixed(1),
    y: offset.y.toFixed(1),
    'font-size': isInside ? Math.max(8, Math.min(13, r * 0.5), r * 0.38) : 11,
  });
  set(parts.note, { 'font-size': Math.max(8.5, Math.min(14, r * 0.28)), dy: Math.max(11, r * 0.44) });
  set(parts.info, {
    transform: `translate(${(r * 0.8).toFixed(1)} ${(-r * 0.8).toFixed(1)})`,
    visibility: plan.labelled ? 'visible' : 'hidden',
  });
  set(parts.term, { y: (r + 18).toFixed(1) });
  set(parts.rank, { transform: `translate(${(-r * 0.8).toFixed(1)} ${(-r * 0.8).toFixed(1)})` });
  parts.envelopes.place(plan, { x, y });
}
