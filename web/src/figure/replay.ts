/**
 * Replays the recording in a link, and shows the moment at which the link should open.
 *
 * A link holds no pictures. It holds a script and the sender's moves, from which the simulator makes the same run again.
 */
import type { Words } from 'kv-wasm';
import type { Snapshot, Wanted } from '../source/source';
import { parseMode } from '../state/address';
import type { Demo } from '../state/demo';
import type { Figure } from './state.svelte';

/** A recording and the frame to show. Only a share link also says how the sender's screen was arranged. */
type SharedRun = Pick<Demo, 'recording' | 'from'> & Partial<Demo>;

/** Shows the moment that the sender saw, and waits there. A demo or an embedded run opens at its start. */
export async function replay(figure: Figure, demo: SharedRun): Promise<void> {
  const { run } = figure;
  const source = run.source!;
  const { recording, from: sharedFrame, view = null, part = { node: 0 }, choices = {}, inspected = null } = demo;
  const wanted = {
    overview: true,
    focus: view ? { ...part, view } : undefined,
    inspected: inspected ?? undefined,
  };

  // A recording that has just been loaded plays to its end.
  await source.call('load', recording);
  const end = await waitForSnapshot(figure, wanted, recording.length);

  // The sender's run becomes a part of the script, so that Start over returns to it.
  if (shouldWriteRunIntoScript(demo, end)) await source.call('keepRun', legacyWordsOf(demo, end.scene.text.title));

  await source.call('seek', sharedFrame);
  let snapshot = await waitForSnapshot(figure, wanted, recording.length);
  if (demo.hash !== snapshot.scene.hash) {
    figure.notice = 'This is not the run that was shared. Another release made the link, or it was changed on its way.';
  }

  const isEmbeddedRun = parseMode(location.search) === 'embed' && snapshot.overview?.is_recorded;
  const opensAtStart = hasCaptions(snapshot) || isEmbeddedRun;
  if (opensAtStart) {
    await source.call('open', recording.step);
    snapshot = await waitForSnapshot(figure, wanted, recording.length);
  }

  // A demo of a whole cluster needs the playground's charts and command line. Any other demo is a plain figure.
  const isWholeCluster = snapshot.scene.picture.servers[0]?.stats !== undefined;
  figure.isInPlayground = opensAtStart ? isWholeCluster : demo.hasDrawer === true;
  // The figure counts as changed by the reader, because it no longer shows just its own script.
  figure.changes = 1;
  // A reload in the middle of a demo then returns to its moment.
  figure.saver.noteChange();

  run.halt = 'waiting';
  run.inspected = opensAtStart ? null : inspected;
  run.choices = choices;
  run.show(snapshot);

  // The captions of a demo bring their own views, except in a link of release 0.5.
  const hasOwnViews = snapshot.overview?.captions.some((caption) => caption.view !== 'unchanged');
  if (opensAtStart && hasOwnViews) void run.update();
  else run.focus(view, part);
}

/** Waits until the worker has reached the moment that it was sent to, in a run of `length` frames. */
export async function waitForSnapshot(figure: Figure, wanted: Wanted, length: number): Promise<Snapshot> {
  const source = figure.run.source!;
  while (true) {
    const reached = await source.look(wanted);
    if (typeof reached !== 'number') return reached;
    figure.progress = reached / length;
  }
}

/** Whether the recorded run should be written into the script. `end` is the snapshot of its last moment. */
function shouldWriteRunIntoScript({ recording, title, captions }: SharedRun, end: Snapshot): boolean {
  const hasMoves = recording.inputs.length > 0 || recording.pins.length > 0 || Boolean(recording.twin);
  const hasWordsBesideScript = Boolean(title || captions?.length);
  const isPlainRun = hasMoves && !hasCaptions(end);
  return hasWordsBesideScript || isPlainRun;
}

function hasCaptions({ overview }: Snapshot): boolean {
  return Boolean(overview?.captions.length);
}

/** The title and the captions that a link of release 0.4 has beside its script. */
function legacyWordsOf({ title = '', captions = [] }: Partial<Demo>, scriptTitle: string): Words {
  const converted = captions.map(([frame, text]) => ({ frame, text }));
  return { title: title.trim() || scriptTitle, captions: converted.filter(({ text }) => text.trim()) };
}
