/** The user's clients: discs beside the ring that say what they were told, with a cable to the node that they asked. */
import type { Device, OperationLine, WhyObject } from 'kv-wasm';
import { shortened } from '../state/format';
import { angleOf, nodePoint, polar, toward, xy, type Plan, type Point } from './geometry';
import { make, onPress, set, write } from './svg';

export interface DeviceHandlers {
  /** The user clicked the disc of a device. */
  onDevice(name: string): void;
  /** The user asked why a device got its answer. */
  onWhy(operation: number): void;
}

/** The room beside the ring that a device needs for its full size, in pixels. */
const ROOM = 130;
/** Up to this many nodes are so far apart that a cable can reach one from the side. */
const FEW_NODES = 6;

export class Devices {
  readonly root = make('svg', { class: 'devices', role: 'group', 'aria-label': 'Your devices' });
  private readonly discs: Disc[] = [];

  constructor(private readonly handlers: DeviceHandlers) {}

  update(plan: Plan, nodes: number, devices: readonly Device[], why: WhyObject | null): void {
    set(this.root, { viewBox: `0 0 ${plan.width} ${plan.height}` });
    devices.forEach((device, index) => {
      const disc = (this.discs[index] ??= new Disc(this.root, device.name, index === 0 ? 1 : -1, this.handlers));
      disc.show(plan, nodes, device, why?.clients.includes(device.client) ?? false);
    });
  }
}

class Disc {
  private readonly group = make('g');
  private readonly cable = make('path', { class: 'cable' });
  private readonly circle = make('circle');
  private readonly name = make('text', { class: 'name', 'text-anchor': 'middle', dy: '0.33em' });
  private readonly told = make('text', { class: 'told' });
  private readonly asked = make('text', { class: 'asked' });
  private readonly why = make('text', { class: 'why', role: 'button', tabindex: 0 });
  private operation = 0;

  /** `side` is 1 for the right of the ring, and -1 for its left. */
  constructor(
    parent: Element,
    name: string,
    private readonly side: 1 | -1,
    handlers: DeviceHandlers,
  ) {
    const body = make('g', { role: 'button', tabindex: 0, 'aria-label': `Use the ${name}` }, this.circle, this.name);
    write(this.name, name);
    write(this.why, 'Why?');
    onPress(body, () => handlers.onDevice(name));
    onPress(this.why, () => handlers.onWhy(this.operation));
    set(this.group, { 'data-device': name });
    this.group.append(this.cable, body, this.told, this.asked, this.why);
    parent.append(this.group);
  }

  show(plan: Plan, nodes: number, { latest, has_seen }: Device, lit: boolean): void {
    const { side } = this;
    // Without room beside the ring, the device is in a corner above it, and its words are next to it.
    const isBeside = plan.centre.x - plan.ringOuter >= ROOM;
    const r = isBeside ? 34 : 24;
    const at = isBeside
      ? { x: plan.centre.x + side * (plan.ringOuter + ROOM / 2), y: plan.centre.y - 0.72 * plan.ringOuter }
      : { x: plan.centre.x + side * (plan.centre.x - r - 4), y: Math.max(r + 4, plan.centre.y - plan.ringOuter - 30) };
    const words = isBeside ? { x: at.x, y: at.y + r + 24 } : { x: at.x - side * (r + 7), y: at.y - 4 };
    const isWrong = latest?.outcome !== undefined && latest.finding !== 'fine';
    this.operation = latest?.number ?? 0;
    set(this.group, {
      class: `device${isWrong ? ' wrong' : ''}${lit ? ' lit' : ''}`,
      'text-anchor': isBeside ? 'middle' : side > 0 ? 'end' : 'start',
      'font-size': isBeside ? 14 : 12,
    });
    set(this.circle, { cx: at.x, cy: at.y, r });
    set(this.name, { ...at, 'font-size': isBeside ? 16 : 12 });
    set(this.told, { ...words, 'font-size': isBeside ? 19 : 15 });
    set(this.asked, { ...words, dy: '1.4em' });
    set(this.why, {
      x: at.x,
      y: at.y + r + (isBeside ? 66 : 17),
      'text-anchor': 'middle',
      display: isWrong ? 'inline' : 'none',
    });
    set(this.cable, { d: latest ? cablePath(plan, at, latest.node, nodes) : '' });
    write(this.told, latest ? toldText(latest) : '');
    const hasContext = latest?.key.keyspace === 'causal' && has_seen.length > 0;
    write(this.asked, shortened(hasContext ? `has seen ${has_seen.join(', ')}` : (latest?.text ?? ''), 22));
  }
}

function toldText({ answer = '', finding }: OperationLine): string {
  if (finding === 'waiting') return '…';
  if (finding === 'refused' || finding === 'unknown') return `${answer} ✕`;
  return `“${shortened(answer, 13)}”${finding === 'fine' ? '' : finding === 'old' ? ' ✕' : ', late'}`;
}

/** A cable is straight if it reaches its node from outside. Otherwise it runs around the ring, past the others. */
function cablePath(plan: Plan, device: Point, node: number, nodes: number): string {
  const radius = plan.ringOuter + 9;
  const [from, to] = [Math.atan2(device.y - plan.centre.y, device.x - plan.centre.x), angleOf(node / nodes)];
  const target = nodePoint(plan, node, nodes);
  const isNear =
    Math.cos(to - Math.atan2(device.y - target.y, device.x - target.x)) > (nodes <= FEW_NODES ? -0.1 : 0.6);
  if (isNear) return `M${xy(device)}L${xy(toward(target, device, plan.disc))}`;
  const turn = polar(plan, to, radius);
  const arc = `A${radius} ${radius} 0 0 ${Math.sin(to - from) > 0 ? 1 : 0} ${xy(turn)}`;
  return `M${xy(device)}L${xy(polar(plan, from, radius))}${arc}L${xy(toward(target, turn, plan.disc))}`;
}
