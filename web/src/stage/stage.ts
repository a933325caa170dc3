/**
 * The stage: nodes and links are interactive SVG elements, and messages are drawn on a canvas between them.
 *
 * `draw` must be called in every animation frame. The SVG elements change only with a new frame of the simulation, but
 * the canvas whenever time moves. Does not depend on Svelte.
 */
import type { Device } from 'kv-wasm';
import './stage.css';
import type { Frame } from '../sim/frame';
import type { Clock } from '../state/clock';
import { Devices, type DeviceHandlers } from './devices';
import type { Family } from './families';
import { LINKS_UP_TO, planStage, type Plan } from './geometry';
import { Links, type LinkHandlers } from './links';
import { Messages, type Palette, type Scene } from './messages';
import { Nodes, nodeState, type NodeHandlers, type SelectedNodes } from './nodes';

/** What the pointer or the keyboard focus is on. */
export type Hover = { kind: 'node'; node: number } | { kind: 'link'; from: number; to: number } | { kind: 'message' };

export interface StageHandlers
  extends Pick<NodeHandlers, 'onNode' | 'onInspect'>, Pick<LinkHandlers, 'onLink'>, DeviceHandlers {
  /** The user clicked a message. This is possible only while the run is paused. */
  onMessage(number: number): void;
  onHover(hover: Hover | null): void;
}

/** What the user has selected, for the stage to show. */
export interface StageSelection extends SelectedNodes {
  readonly devices: readonly Device[];
  readonly hidden: ReadonlySet<Family>;
  /** The number of the selected message. */
  readonly message: number | null;
}

export class Stage {
  private readonly nodes: Nodes;
  private readonly links: Links;
  private readonly devices: Devices;
  private readonly messages: Messages;
  private readonly reducedMotion = window.matchMedia('(prefers-reduced-motion: reduce)');
  private readonly darkScheme = window.matchMedia('(prefers-color-scheme: dark)');
  private readonly observers: { disconnect(): void }[];
  private plan: Plan | null = null;
  private count = 0;
  /** What the SVG elements show. */
  private shown: { frame: Frame; selection: StageSelection } | null = null;
  /** The previous frame, in which a node that has crashed was still up. */
  private previous: Frame | null = null;
  private hoveredNode: number | null = null;
  private isOnMessage = false;
  /** What the canvas shows. */
  private drawn: { frame: Frame; scene: Scene; playing: boolean } | null = null;

  constructor(
    private readonly host: HTMLElement,
    private readonly handlers: StageHandlers,
  ) {
    this.messages = new Messages(readPalette(host));
    this.nodes = new Nodes({
      ...handlers,
      onHover: (hover) => {
        this.hoveredNode = hover?.node ?? null;
        this.shown = null;
        handlers.onHover(hover && { kind: 'node', ...hover });
      },
    });
    this.links = new Links({ ...handlers, onHover: (hover) => handlers.onHover(hover && { kind: 'link', ...hover }) });
    this.devices = new Devices(handlers);
    // The nodes come first in the tab order. CSS puts them on top.
    host.append(this.nodes.root, this.devices.root, this.links.root, this.messages.canvas);
    const size = new ResizeObserver(() => this.place());
    size.observe(host);
    const theme = new MutationObserver(() => this.repaint());
    theme.observe(document.documentElement, { attributeFilter: ['data-theme'] });
    const onScheme = () => this.repaint();
    this.darkScheme.addEventListener('change', onScheme);
    // Messages are above links, so a click that hits a message must not reach the link below it.
    host.addEventListener('click', this.onClick, { capture: true });
    host.addEventListener('pointermove', this.onPointerMove);
    const scheme = { disconnect: () => this.darkScheme.removeEventListener('change', onScheme) };
    this.observers = [size, theme, scheme];
  }

  /** Draws the moment of the clock. */
  draw(
    frame: Frame,
    { view, speed, playing }: Clock,
    selection: StageSelection,
    nowMs: number,
    words?: Scene['words'],
  ): void {
    if (frame.nodes.count !== this.count) {
      this.count = frame.nodes.count;
      this.place();
    }
    if (this.plan === null) return;
    // A large cluster has so many elements that they are updated only with the selection, ten times a second.
    const isDue = this.count <= LINKS_UP_TO && this.shown?.frame !== frame;
    if (this.shown?.selection !== selection) {
      this.devices.update(this.plan, this.count, selection.devices, selection.why);
      this.host.classList.toggle('explaining', selection.why !== null);
    }
    if (isDue || this.shown?.selection !== selection) {
      this.showCrashes(frame, nowMs);
      this.nodes.update(frame, selection);
      this.links.update(frame, this.hoveredNode, selection);
      this.shown = { frame, selection };
    }
    const { hidden, message: selected } = selection;
    // While the run is paused, the canvas rarely changes.
    const { drawn } = this;
    const isSame =
      drawn?.frame === frame
      && drawn.playing === playing
      && drawn.scene.view === view
      && drawn.scene.speed === speed
      && drawn.scene.hidden === hidden
      && drawn.scene.selected === selected;
    if (isSame && !this.messages.isAnimating) return;
    const scene = { view, speed, reducedMotion: this.reducedMotion.matches, hidden, selected, nowMs, words };
    this.messages.draw(frame, scene);
    this.drawn = { frame, scene, playing };
  }

  focusNode(node: number): void {
    this.nodes.focus(node);
  }

  destroy(): void {
    for (const observer of this.observers) observer.disconnect();
    this.host.removeEventListener('click', this.onClick, { capture: true });
    this.host.removeEventListener('pointermove', this.onPointerMove);
    this.host.replaceChildren();
  }

  private readonly onClick = (event: MouseEvent): void => {
    const number = this.messageAt(event);
    if (number === null) return;
    event.stopPropagation();
    this.handlers.onMessage(number);
  };

  private readonly onPointerMove = (event: MouseEvent): void => {
    const isOnMessage = this.messageAt(event) !== null;
    if (isOnMessage === this.isOnMessage) return;
    this.isOnMessage = isOnMessage;
    this.host.classList.toggle('on-message', isOnMessage);
    this.handlers.onHover(isOnMessage ? { kind: 'message' } : null);
  };

  /** The message under the pointer while the run is paused. Nodes are above messages. */
  private messageAt(event: MouseEvent): number | null {
    const { drawn } = this;
    if (drawn === null || drawn.playing || (event.target as Element).closest('.node, .device') !== null) return null;
    const box = this.host.getBoundingClientRect();
    const point = { x: event.clientX - box.left, y: event.clientY - box.top };
    return this.messages.messageAt(drawn.frame, drawn.scene, point);
  }

  private showCrashes(frame: Frame, nowMs: number): void {
    const previous = this.previous;
    this.previous = frame;
    if (previous === null || previous.nodes.count !== frame.nodes.count) return;
    for (let node = 0; node < frame.nodes.count; node += 1) {
      const hasCrashed = nodeState(frame, node) === 'down' && nodeState(previous, node) !== 'down';
      if (hasCrashed) this.messages.showCrash(node, nowMs);
    }
  }

  private place(): void {
    const { clientWidth, clientHeight } = this.host;
    if (clientWidth === 0 || clientHeight === 0 || this.count === 0) return;
    this.plan = planStage(clientWidth, clientHeight, this.count);
    this.nodes.place(this.plan, this.count);
    this.links.place(this.plan, this.count);
    this.messages.place(this.plan, this.count);
    this.shown = null;
    this.drawn = null;
  }

  private repaint(): void {
    this.drawn = null;
    this.messages.palette = readPalette(this.host);
  }
}

/** The colours of the current theme. */
function readPalette(host: HTMLElement): Palette {
  // A variable holds the colours of both themes. Only a property resolves it to one.
  const colour = (name: string) => {
    host.style.caretColor = `var(${name})`;
    return getComputedStyle(host).caretColor;
  };
  return {
    families: {
      client: colour('--client'),
      replication: colour('--replication'),
      gossip: colour('--gossip'),
      membership: colour('--membership'),
      handoff: colour('--handoff'),
      raft: colour('--raft'),
    },
    background: colour('--background'),
    ink: colour('--ink'),
    muted: colour('--muted'),
  };
}
