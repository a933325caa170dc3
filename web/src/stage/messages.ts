/**
 * The messages in flight, drawn on a canvas in every animation frame.
 *
 * Each message moves along its chord. A lost one stops, turns into a small x and fades. Client requests come from
 * outside the ring, and their answers go back. Above 4x, only some messages are drawn, and the width of a chord shows
 * how many messages it carries. With reduced motion, each message is shown as its whole chord instead.
 */
import { MessageFlag, Outcome, type Frame } from '../sim/frame';
import { EVERY_MESSAGE_UP_TO } from '../state/clock';
import { electionShare } from '../state/raft';
import { lookOf, type Family, type Shape } from './families';
import {
  along,
  angleOf,
  chord,
  LINKS_UP_TO,
  nodePoint,
  polar,
  stopShare,
  toward,
  type Chord,
  type Plan,
  type Point,
} from './geometry';
import { drawWords, type Word } from './words';

export interface Palette {
  readonly families: Readonly<Record<Family, string>>;
  readonly background: string;
  readonly ink: string;
  readonly muted: string;
}

/** What the drawing depends on besides the frame. */
export interface Scene {
  /** The simulated time, in microseconds. */
  readonly view: number;
  readonly speed: number;
  readonly reducedMotion: boolean;
  readonly hidden: ReadonlySet<Family>;
  /** The number of the selected message. */
  readonly selected: number | null;
  /** The words on messages, by their numbers. */
  readonly words: ReadonlyMap<number, string> | undefined;
  /** The real time, for effects that are not part of the simulation. */
  readonly nowMs: number;
}

/** How long the request of a client and its answer are drawn as moving, in simulated microseconds. */
const CLIENT_FLIGHT_US = 220_000;
/** At high speeds, one of this many messages is drawn. */
const SAMPLE = 4;
/** At high speeds, the traffic of this many links is drawn. */
const BUSIEST = 20;
/** The radius of the clickable area around the dot of a message, in pixels. */
const HIT_RADIUS = 8;
/** How long the circle around a crashed node grows, in milliseconds of real time. */
const SHOCKWAVE_MS = 650;

export class Messages {
  readonly canvas = document.createElement('canvas');
  private readonly pen: CanvasRenderingContext2D;
  private plan: Plan | null = null;
  private nodes = 0;
  private chords = new Map<number, Chord>();
  private shockwaves: { node: number; startedAtMs: number }[] = [];
  /** Where the selected message was last. If the user drops it, it stops there. */
  private last: { number: number; share: number } | null = null;

  constructor(public palette: Palette) {
    const pen = this.canvas.getContext('2d');
    if (pen === null) throw new Error('this browser cannot draw on a canvas');
    this.pen = pen;
    this.canvas.setAttribute('aria-hidden', 'true');
  }

  place(plan: Plan, nodes: number): void {
    this.plan = plan;
    this.nodes = nodes;
    this.chords.clear();
    const sharp = Math.min(window.devicePixelRatio || 1, 3);
    this.canvas.width = Math.round(plan.width * sharp);
    this.canvas.height = Math.round(plan.height * sharp);
    this.pen.setTransform(sharp, 0, 0, sharp, 0, 0);
  }

  /** Whether something moves even while the run is paused. */
  get isAnimating(): boolean {
    return this.shockwaves.length > 0;
  }

  /** Marks a crash: a growing circle around the node. */
  showCrash(node: number, nowMs: number): void {
    this.shockwaves.push({ node, startedAtMs: nowMs });
  }

  /** The number of the message whose dot is at a point; null if there is none. */
  messageAt(frame: Frame, scene: Scene, point: Point): number | null {
    let best: { number: number; distance: number } | null = null;
    for (let i = 0; i < frame.messages.count; i += 1) {
      const flight = this.flight(frame, scene, i);
      if (flight === null || flight.share > flight.style.stop) continue;
      const { x, y } = dotOf(flight);
      const distance = Math.hypot(x - point.x, y - point.y);
      if (distance <= (best?.distance ?? HIT_RADIUS)) best = { number: flight.number, distance };
    }
    return best?.number ?? null;
  }

  draw(frame: Frame, scene: Scene): void {
    const { plan, pen } = this;
    if (plan === null) return;
    pen.clearRect(0, 0, plan.width, plan.height);
    pen.lineCap = 'round';
    pen.lineJoin = 'round';
    this.drawTimers(frame, scene);
    if (scene.reducedMotion) this.shockwaves = [];
    this.drawShockwaves(scene);
    if (scene.speed > EVERY_MESSAGE_UP_TO) this.drawTraffic(frame, scene);
    this.drawMessages(frame, scene);
    if (!scene.hidden.has('client')) this.drawClients(frame, scene);
    pen.globalAlpha = 1;
  }

  private drawMessages(frame: Frame, scene: Scene): void {
    const words: Word[] = [];
    for (let i = 0; i < frame.messages.count; i += 1) {
      const flight = this.flight(frame, scene, i);
      if (flight === null) continue;
      this.drawMessage(flight.path, flight.share, flight.style);
      const text = scene.words?.get(flight.number);
      if (text && flight.share < flight.style.stop)
        words.push({ text, dot: dotOf(flight), colour: flight.style.colour });
      if (flight.number === scene.selected) this.drawSelection(flight);
    }
    drawWords(this.pen, this.plan!, this.nodes, words, this.palette.background);
  }

  /** Where a message is and how it looks; null if it is not drawn. */
  private flight(frame: Frame, scene: Scene, i: number): Flight | null {
    const { messages } = frame;
    const look = lookOf(frame.kinds[messages.kind[i]!]);
    const number = messages.number[i]!;
    const isSelected = number === scene.selected;
    if (!isSelected && scene.hidden.has(look.family)) return null;
    if (!isSelected && scene.speed > EVERY_MESSAGE_UP_TO && number % SAMPLE !== 0) return null;
    const sent = messages.sent[i]!;
    const share = (scene.view - sent) / Math.max(1, messages.arrives[i]! - sent);
    if (share < 0 || share > 1) return null;
    const [from, to] = [messages.from[i]!, messages.to[i]!];
    const lost = (messages.flags[i]! & MessageFlag.lost) !== 0;
    if (isSelected && !lost) this.last = { number, share };
    const lostAt = this.last?.number === number ? this.last.share : stopShare(number, frame.isCut(from, to));
    const style = {
      colour: this.palette.families[look.family],
      shape: look.shape,
      hollow: look.reply,
      small: look.family === 'gossip' || look.shape === 'dot',
      stop: lost ? lostAt : 2,
      reducedMotion: scene.reducedMotion,
    };
    return { number, path: this.chordOf(from, to), share, style };
  }

  private drawSelection(flight: Flight): void {
    const { pen } = this;
    const at = dotOf(flight);
    pen.globalAlpha = 1;
    pen.strokeStyle = this.palette.ink;
    pen.lineWidth = 2;
    pen.beginPath();
    pen.arc(at.x, at.y, HIT_RADIUS + 3, 0, 2 * Math.PI);
    pen.stroke();
  }

  private drawMessage(path: Chord, share: number, style: Style): void {
    const { pen } = this;
    pen.strokeStyle = style.colour;
    if (share >= style.stop) {
      pen.globalAlpha = 1 - (share - style.stop) / (1 - style.stop);
      this.drawCross(along(path, style.stop), 4.5, style.colour);
      return;
    }
    if (style.reducedMotion) {
      pen.globalAlpha = 0.5;
      pen.lineWidth = style.small ? 1 : 1.75;
      pen.beginPath();
      pen.moveTo(path.from.x, path.from.y);
      pen.quadraticCurveTo(path.bend.x, path.bend.y, path.to.x, path.to.y);
      pen.stroke();
      pen.globalAlpha = 1;
      this.drawShape(along(path, Math.min(0.5, style.stop)), style);
      return;
    }
    if (!style.small && this.nodes <= LINKS_UP_TO) this.drawTrail(path, share);
    // Fade in at the sender and out at the receiver.
    pen.globalAlpha = Math.min(1, share * 12, (1 - share) * 12 + 0.25);
    this.drawShape(along(path, share), style);
  }

  private drawTrail(path: Chord, share: number): void {
    const { pen } = this;
    const pieces = 8;
    const length = Math.min(share, 0.2);
    pen.lineWidth = 2.5;
    // Round ends would overlap, and the overlaps would be visible.
    pen.lineCap = 'butt';
    for (let i = 0; i < pieces; i += 1) {
      const [a, b] = [along(path, share - (length * (i + 1)) / pieces), along(path, share - (length * i) / pieces)];
      pen.globalAlpha = 0.42 * (1 - i / pieces) ** 1.6;
      pen.beginPath();
      pen.moveTo(a.x, a.y);
      pen.lineTo(b.x, b.y);
      pen.stroke();
    }
    pen.lineCap = 'round';
  }

  private drawShape(at: Point, { colour, shape, hollow, small }: ShapeStyle): void {
    const { pen } = this;
    const r = shape === 'dot' ? 2.8 : small ? 3.8 : 5.8;
    tracePath(pen, at, shape, r);
    pen.lineWidth = shape === 'dot' ? 1.25 : 2;
    pen.fillStyle = hollow ? this.palette.background : colour;
    pen.strokeStyle = hollow ? colour : this.palette.background;
    if (!hollow) pen.lineWidth = 1.25;
    pen.fill();
    if (shape !== 'dot' || hollow) pen.stroke();
  }

  private drawCross(at: Point, r: number, colour: string): void {
    const { pen } = this;
    pen.strokeStyle = colour;
    pen.lineWidth = 2;
    pen.beginPath();
    pen.moveTo(at.x - r, at.y - r);
    pen.lineTo(at.x + r, at.y + r);
    pen.moveTo(at.x + r, at.y - r);
    pen.lineTo(at.x - r, at.y + r);
    pen.stroke();
  }

  private drawClients(frame: Frame, scene: Scene): void {
    const { pen } = this;
    const plan = this.plan!;
    const colour = this.palette.families.client;
    const { operations } = frame;
    for (let i = 0; i < operations.count; i += 1) {
      const [called, answered, number] = [operations.called[i]!, operations.answered[i]!, operations.number[i]!];
      const { outer, inner } = clientPath(plan, operations.node[i]!, this.nodes, number);
      if (scene.view < called) continue;
      const isOpen = answered < 0 || scene.view < answered;
      const elapsed = isOpen ? scene.view - called : scene.view - answered;
      const share = elapsed / CLIENT_FLIGHT_US;
      if (!isOpen && share > 1.6) continue;
      pen.globalAlpha = isOpen ? 0.55 : Math.max(0, 0.55 * (1 - share));
      pen.strokeStyle = colour;
      pen.lineWidth = 1.25;
      pen.setLineDash([2, 4]);
      drawLine(pen, outer, inner);
      pen.setLineDash([]);
      pen.globalAlpha = isOpen ? 1 : Math.max(0, Math.min(1, 1.6 - share));
      this.drawShape(outer, { colour, shape: 'diamond', hollow: true, small: false });
      if (isOpen && share < 1) {
        const at = between(outer, inner, scene.reducedMotion ? 0.5 : share);
        this.drawShape(at, { colour, shape: 'diamond', hollow: false, small: true });
      }
      if (!isOpen) {
        const at = between(inner, outer, scene.reducedMotion ? 1 : Math.min(1, share));
        this.drawAnswer(at, operations.outcome[i] === Outcome.done, colour);
      }
    }
  }

  private drawAnswer(at: Point, done: boolean, colour: string): void {
    const { pen } = this;
    tracePath(pen, at, 'circle', 6.5);
    pen.fillStyle = this.palette.background;
    pen.strokeStyle = colour;
    pen.lineWidth = 1.75;
    pen.fill();
    pen.stroke();
    if (!done) {
      this.drawCross(at, 2.6, colour);
      return;
    }
    pen.beginPath();
    pen.moveTo(at.x - 3, at.y + 0.2);
    pen.lineTo(at.x - 0.8, at.y + 2.5);
    pen.lineTo(at.x + 3.1, at.y - 2.4);
    pen.stroke();
  }

  /** Draws an arc around each node that shrinks until the node starts an election. Leaders have none. */
  private drawTimers(frame: Frame, scene: Scene): void {
    const { pen, palette } = this;
    const plan = this.plan!;
    pen.strokeStyle = palette.muted;
    pen.lineWidth = 2;
    for (let i = 0; i < frame.nodes.count; i += 1) {
      const share = electionShare(frame, i, scene.view, scene.reducedMotion);
      if (share <= 0) continue;
      const at = nodePoint(plan, i, this.nodes);
      pen.globalAlpha = 0.6;
      pen.beginPath();
      pen.arc(at.x, at.y, plan.disc + 4.5, -Math.PI / 2, -Math.PI / 2 + share * 2 * Math.PI);
      pen.stroke();
    }
  }

  private drawShockwaves(scene: Scene): void {
    const { pen, palette } = this;
    const plan = this.plan!;
    this.shockwaves = this.shockwaves.filter(({ startedAtMs }) => scene.nowMs - startedAtMs < SHOCKWAVE_MS);
    for (const { node, startedAtMs } of this.shockwaves) {
      const share = (scene.nowMs - startedAtMs) / SHOCKWAVE_MS;
      const at = nodePoint(plan, node, this.nodes);
      pen.strokeStyle = palette.ink;
      pen.globalAlpha = 0.5 * (1 - share) ** 2;
      pen.lineWidth = 3 * (1 - share) + 0.5;
      pen.beginPath();
      pen.arc(at.x, at.y, plan.disc * (1 + 1.4 * (1 - (1 - share) ** 3)), 0, 2 * Math.PI);
      pen.stroke();
    }
  }

  /** Shows how many messages each link carries by the width of its chord. */
  private drawTraffic(frame: Frame, scene: Scene): void {
    const { pen, palette } = this;
    const { messages } = frame;
    const counts = new Map<number, number>();
    for (let i = 0; i < messages.count; i += 1) {
      if (scene.hidden.has(lookOf(frame.kinds[messages.kind[i]!]).family)) continue;
      const link = messages.from[i]! * this.nodes + messages.to[i]!;
      counts.set(link, (counts.get(link) ?? 0) + 1);
    }
    pen.strokeStyle = palette.families.replication;
    pen.globalAlpha = 0.28;
    for (const [link, count] of [...counts].sort(([, a], [, b]) => b - a).slice(0, BUSIEST)) {
      const { from, bend, to } = this.chordOf(Math.floor(link / this.nodes), link % this.nodes);
      pen.lineWidth = 1 + Math.log2(1 + count) * 1.8;
      pen.beginPath();
      pen.moveTo(from.x, from.y);
      pen.quadraticCurveTo(bend.x, bend.y, to.x, to.y);
      pen.stroke();
    }
  }

  private chordOf(from: number, to: number): Chord {
    const link = from * this.nodes + to;
    let path = this.chords.get(link);
    if (path === undefined) {
      path = chord(this.plan!, from, to, this.nodes);
      this.chords.set(link, path);
    }
    return path;
  }
}

/** A message in flight. */
interface Flight {
  readonly number: number;
  readonly path: Chord;
  /** How much of the path the message has covered, from 0 to 1. */
  readonly share: number;
  readonly style: Style;
}

/** Where the dot of a message is drawn. */
function dotOf({ path, share, style }: Flight): Point {
  return along(path, Math.min(style.reducedMotion ? 0.5 : share, style.stop));
}

interface ShapeStyle {
  readonly colour: string;
  readonly shape: Shape;
  readonly hollow: boolean;
  readonly small: boolean;
}

interface Style extends ShapeStyle {
  /** The position on its path at which a lost message stops; greater than 1 if the message arrives. */
  readonly stop: number;
  readonly reducedMotion: boolean;
}

/** The place of a client outside the ring, and the point where its request reaches the node. */
function clientPath(plan: Plan, node: number, nodes: number, number: number): { outer: Point; inner: Point } {
  const angle = angleOf(node / nodes) + (((number % 3) - 1) * 16) / plan.ringOuter;
  const outer = polar(plan, angle, plan.ringOuter + 14);
  const at = nodePoint(plan, node, nodes);
  return { outer, inner: toward(at, outer, plan.disc + 2) };
}

/** The point between `a` (0) and `b` (1). */
function between(a: Point, b: Point, share: number): Point {
  return { x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share };
}

function drawLine(pen: CanvasRenderingContext2D, a: Point, b: Point): void {
  pen.beginPath();
  pen.moveTo(a.x, a.y);
  pen.lineTo(b.x, b.y);
  pen.stroke();
}

function tracePath(pen: CanvasRenderingContext2D, { x, y }: Point, shape: Shape, r: number): void {
  pen.beginPath();
  if (shape === 'square') pen.roundRect(x - r * 0.88, y - r * 0.88, r * 1.76, r * 1.76, 1.5);
  else if (shape === 'triangle' || shape === 'diamond') {
    const corners = shape === 'triangle' ? 3 : 4;
    for (let i = 0; i < corners; i += 1) {
      const angle = (i / corners) * 2 * Math.PI - Math.PI / 2;
      const reach = shape === 'triangle' ? r * 1.25 : r * 1.15;
      pen.lineTo(x + reach * Math.cos(angle), y + reach * Math.sin(angle));
    }
    pen.closePath();
  } else pen.arc(x, y, r, 0, 2 * Math.PI);
}
