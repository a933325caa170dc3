/** Opens what an address names. Each run has its own worker, so a damaged or hostile link harms nothing else. */
import type { Core } from 'kv-wasm';
import { Game } from '../challenges/game.svelte';
import { forPlayers, unpackSolution, unplayed, type Submitted } from '../challenges/solution';
import { Simulated } from '../source/simulated';
import type { Opening } from '../source/source';
import { handOver, type RunAddress } from '../state/address';
import { entryNamed, entryWith, HOME, textOf } from '../state/course';
import { unpackDemo, type Demo } from '../state/demo';
import { messageOf } from '../state/format';
import { unpack } from '../state/link-encoding';
import { SERVERS_MAX, TABS } from '../state/tabs';
import { Figure } from './state.svelte';

/** The name that chooses the variants of homework. */
let student = '';

/** Returns a figure at once, which has no scene until it has loaded. If that fails, it says why, and starts over. */
export function open(address: RunAddress): Figure {
  const figure = new Figure();
  load(figure, address).catch(async (error) => {
    if (figure.run.source === null) return;
    const isOwn = address.kind === 'figure' && address.name === 'own';
    const isPlayground = address.kind === 'play' || address.kind === 'scene' || isOwn;
    const newCluster = { kind: 'play', tab: TABS[0]!, servers: null, seed: '' } as const;
    const step = address.kind === 'figure' && figure.entry ? address.step : 0;
    const start = { kind: 'figure', name: figure.entry?.name ?? HOME, step, build: '', packed: '' } as const;
    figure.notice = `${messageOf(error)} ${figure.entry ? 'This is the figure at its start' : 'This is a new cluster instead'}.`;
    await load(figure, isPlayground ? newCluster : start).catch((error) => {
      [figure.notice, figure.run.failure] = ['', messageOf(error)];
    });
  });
  return figure;
}

/** Opens a figure whose first scene is known, so that it can be drawn and used while the core is still loading. */
export function openDrawn({ name, step }: RunAddress & { kind: 'figure' }, { script, snapshot }: Opening): Figure {
  const figure = new Figure();
  figure.entry = entryNamed(name);
  figure.run.attach(new Simulated());
  start(figure, script, step).catch((error) => (figure.run.failure = messageOf(error)));
  figure.run.isWorking = true;
  figure.run.show(snapshot);
  return figure;
}

async function load(figure: Figure, address: RunAddress): Promise<void> {
  const source = new Simulated();
  figure.run.attach(source);
  if ('build' in address && (await handOver(address))) return;
  switch (address.kind) {
    case 'challenge': {
      const text = await (address.packed ? unpack(address.packed) : textOf(entryNamed(address.name, 'challenge')));
      return play(figure, unplayed(text, student));
    }
    case 'solution':
      return play(figure, await unpackSolution(address));
    case 'own':
      return start(figure, await unpack(address.packed), address.step);
    case 'play': {
      const { tab, servers, seed } = address;
      figure.isInPlayground = true;
      return start(figure, await source.call('playground', tab.name, servers ?? tab.servers, seed));
    }
    case 'scene':
      figure.isInPlayground = true;
      if (/^\D/.test(address.scene)) return start(figure, await textOf((figure.entry = entryNamed(address.scene))));
      return start(
        figure,
        await source.call('oneKey', Math.min(parseInt(address.scene) || 5, SERVERS_MAX), address.seed),
      );
    case 'figure': {
      const entry = (figure.entry = address.name === 'own' ? undefined : entryNamed(address.name));
      const script = entry ? await textOf(entry) : '';
      if (entry && !address.build && !address.packed)
        return start(figure, script, Math.min(address.step, entry.steps - 1));
      const demo = await unpackDemo(address.packed);
      if (entry) demo.recording.source = script;
      return replay(figure, demo);
    }
    case 'run': {
      const { hash } = await source.call('origin', address.run);
      return replay(figure, { ...(await source.call('record', address.run)), hash });
    }
  }
}

async function start(figure: Figure, script: string, step = 0): Promise<void> {
  await figure.run.source?.call('start', (figure.script = script), step);
  await figure.run.update();
}

/** Shows the moment that the sender saw, and waits there. */
async function replay(figure: Figure, demo: Pick<Demo, 'recording' | 'from'> & Partial<Demo>): Promise<void> {
  const { run } = figure;
  const { recording, from, view = null, part = { node: 0 }, inspected = null } = demo;
  const wanted = {
    overview: true,
    focus: view ? { ...part, view } : undefined,
    inspected: inspected ?? undefined,
  };
  const reach = async () => {
    for (;;) {
      const reached = await run.source!.look(wanted);
      if (typeof reached !== 'number') return reached;
      figure.progress = reached / recording.length;
    }
  };
  await run.source?.call('load', recording);
  await reach();
  await run.source?.call('seek', from);
  const snapshot = await reach();
  [figure.script, figure.title, figure.captions] = [recording.source, demo.title ?? '', demo.captions ?? []];
  [figure.isInPlayground, figure.changes] = [demo.hasDrawer === true, 1];
  [run.halt, run.inspected] = ['waiting', inspected];
  run.show(snapshot);
  run.focus(view, part);
  if (demo.hash !== snapshot.scene.hash)
    figure.notice = 'This is not the run that was shared. Another release made the link, or it was changed on its way.';
}

/** Plays the moves of a challenge. A game whose simulator has stopped opens again, and then `waits`. */
export async function play(
  figure: Figure,
  solution: Submitted,
  core: Core = 'as_written',
  waits = false,
): Promise<void> {
  const [source, script] = [new Simulated(), forPlayers(solution.source)];
  figure.run.attach(source);
  const entry = await entryWith((text) => forPlayers(text) === script);
  const { board, build } = await source.call('challenge', solution, core);
  const game: Game = new Game({ ...solution, build }, board, core, source, figure.run, {
    changed: () => ([figure.notice, figure.changes] = ['', figure.changes + 1]),
    crashed: async (reason) => {
      await play(figure, game.solution, core, true);
      figure.notice = `${board.attacks[1] > 0 ? 'The attacks have ended.' : 'That move was taken back.'} ${reason}`;
    },
  });
  [figure.script, figure.entry, figure.game] = [script, entry, game];
  if (solution.build && solution.build !== build)
    figure.notice = 'Another release made this link, so its moves may have another effect here.';
  await figure.run.update();
  if (solution.moves.length === 0 || waits) return;
  if (board.attacks[1] > 0) void game.attack();
  else if (core === 'correct') game.rewind();
}

/** Starts a challenge again, as the variant of this student. Later challenges get the same name. */
export function playAs(figure: Figure, name: string): Promise<void> {
  return play(figure, unplayed(figure.script, (student = name)));
}
