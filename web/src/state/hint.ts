/** The hint below the stage: what a click would do. */
import type { Frame } from '../sim/frame';
import type { Hover } from '../stage/stage';
import { nodeName } from './format';
import { nodesDown } from './story';

/** The hint for what the pointer is on. */
export function hint(hover: Hover | null, frame: Frame | null): string {
  if (hover === null || frame === null) {
    return 'Click a node to crash it, or a link to cut it. Pause to catch a message.';
  }
  if (hover.kind === 'message') return 'Click this message to drop or delay it.';
  if (hover.kind === 'node') {
    const action = nodesDown(frame).includes(hover.node) ? 'restart' : 'crash';
    return `Click to ${action} ${nodeName(hover.node)}. The small i only inspects it.`;
  }
  const { from, to } = hover;
  const link = `${nodeName(from)} – ${nodeName(to)}`;
  return frame.isCut(from, to) || frame.isCut(to, from)
    ? `Click to reconnect ${link}.`
    : `Click to cut ${link}. Shift-click to cut only one direction.`;
}
