/**
 * Turns an address of the page into a running figure: a simulated cluster that the reader can watch and change.
 *
 * An address (see `state/address.ts`) names one of three things:
 * - A script, the text that sets up and drives a cluster. It is built in, made for a tab of the playground, or packed
 *   into the link. `startScript` runs it.
 * - A recording, which is a script with somebody's moves. `replay.ts` plays it again.
 * - A challenge, a puzzle in which the reader must break or configure a cluster. `openChallenge` makes a `Game` of it.
 *
 * If the visitor has saved work for the address, that opens in its place: see `saved/keeper.svelte.ts`.
 *
 * Each run has its own worker, its `source`, so a damaged or hostile link harms nothing else.
 */
import type { Core } from 'kv-wasm';
import { Game } from '../challenges/game.svelte';
import { keyOf } from '../challenges/names';
import { withoutSpoilers, unpackSolution, emptySolution, type Submitted } from '../challenges/solution';
import type { Keeper } from '../saved/keeper.svelte';
import { Simulated } from '../source/simulated';
import { Crashed, type Opening } from '../source/source';
import { isHomework, openInEarlierRelease, type RunAddress } from '../state/address';
import { ENTRIES, entryNamed, entryWith, HOME, textOf, TextsNotLoaded } from '../state/course';
import { unpackDemo } from '../state/demo';
import { messageOf } from '../state/format';
import { unpack } from '../state/link-encoding';
import { SERVERS_MAX, tabAddress, TABS } from '../state/tabs';
import { replay, waitForSnapshot } from './replay';
import { PAGE_BUILD, type SavedFigure, type SavedRun } from './saver';
import { Figure } from './state.svelte';

type FigureAddress = RunAddress & { kind: 'figure' };
type SceneAddress = RunAddress & { kind: 'scene' };

/** The line with which a script asks to show a whole cluster. */
const WITH_CLUSTER = /^with .*\bcluster\b/m;
/** The number of servers in the scene of a single key, if the address gives none. */
const DEFAULT_SERVERS = 5;

/** The student's name, which chooses the variant of each challenge that is given as homework. */
let student = '';

/**
 * Returns a figure at once, which has no scene until it has loaded. If loading fails, the figure says why, and shows
 * a fresh run instead.
 */
export function open(address: RunAddress, keeper: Keeper): Figure {
  const figure = new Figure(keeper);
  keeper.place = placeOf(address, keeper.fragment);
  void loadOrFallBack(figure, address);
  return figure;
}

/** Each tab of the playground has a place, and so has each challenge for each student. */
function placeOf(address: RunAddress, fragment: string): string {
  if (address.kind === 'play') return tabAddress(address.tab);
  return address.kind === 'challenge' ? placeOfChallenge(fragment) : '';
}

function placeOfChallenge(fragment: string): string {
  // Until a student has given a name, homework must not show what somebody else has done.
  if (isHomework() && !student) return '';
  return `${fragment} ${keyOf(student)}`;
}

/** Opens a figure whose first scene is known, so that it can be drawn and used while the core is still loading. */
export function openWithFirstScene(
  { name, step }: FigureAddress,
  { script, snapshot }: Opening,
  keeper: Keeper,
): Figure {
  const figure = new Figure(keeper);
  figure.entry = entryNamed(name);
  figure.run.attach(new Simulated());
  void startOrShowFailure(figure, script, step);

  figure.run.isWorking = true;
  figure.run.show(snapshot);
  return figure;
}

async function loadOrFallBack(figure: Figure, address: RunAddress): Promise<void> {
  // The worker starts while the saved work is looked up.
  figure.run.attach(new Simulated());
  figure.isInPlayground = address.kind === 'play';

  try {
    const isResumed = await resume(figure, { isNewCluster: address.kind === 'play' && address.servers !== null });
    if (!isResumed) await load(figure, address);
  } catch (error) {
    // Closing a figure detaches its worker. Nobody sees that figure any more, so it needs no fallback.
    const wasClosed = figure.run.source === null;
    if (!wasClosed) await fallBack(figure, address, error);
  }
}

/** Tells the reader why an address could not be opened, and loads a fresh run in its place. */
async function fallBack(figure: Figure, failed: RunAddress, reason: unknown): Promise<void> {
  figure.saver.keeper.release();
  const fallback = fallbackFor(figure, failed);
  const explanation = figure.entry ? 'This is the figure at its start.' : 'This is a new cluster instead.';
  figure.notice = `${messageOf(reason)} ${explanation}`;

  try {
    figure.run.attach(new Simulated());
    await load(figure, fallback);
  } catch (error) {
    figure.notice = '';
    figure.run.failure = messageOf(error);
  }
}

/** What to open in place of an address that has failed: a new cluster, or a built-in figure at its start. */
function fallbackFor({ entry }: Figure, failed: RunAddress): RunAddress {
  const hasOwnScript = failed.kind === 'figure' && failed.name === 'own';
  if (failed.kind === 'play' || failed.kind === 'scene' || hasOwnScript) {
    return { kind: 'play', tab: TABS[0]!, servers: null, seed: '' };
  }

  // If the built-in script exists, only the recording in the link is given up, and the step is kept.
  const step = failed.kind === 'figure' && entry ? failed.step : 0;
  return { kind: 'figure', name: entry?.name ?? HOME, step, build: '', packed: '' };
}

/** Opens the visitor's saved work for the figure's address. Returns false if there is none. */
async function resume(figure: Figure, { isNewCluster = false } = {}): Promise<boolean> {
  const { keeper } = figure.saver;

  function isOwnPlace(place: string): boolean {
    if (isNewCluster) return false;
    // The link to the playground names no tab, and continues the one that was used last.
    return keeper.fragment === '#play' ? place.startsWith('#play/') : place === keeper.place;
  }

  // A part of the page that could not be loaded says nothing about the work.
  function isDamage(error: unknown): boolean {
    const isClosed = figure.run.source === null;
    return !(isClosed || error instanceof Crashed || error instanceof TextsNotLoaded);
  }

  return keeper.resume<SavedFigure>((saved) => restore(figure, saved), { isOwnPlace, isDamage });
}

async function restore(figure: Figure, saved: SavedFigure): Promise<void> {
  if (figure.run.source === null) return;

  if ('solution' in saved) {
    await openChallenge(figure, saved.solution);
    // A solution without a place has come in a link, perhaps from somebody else.
    if (figure.saver.keeper.place) student = saved.solution.student;
  } else {
    await restoreRun(figure, saved);
  }
  figure.saver.noteChange();
}

/** Shows the saved picture, if there is one, while the worker plays the run again. */
async function restoreRun(figure: Figure, saved: SavedRun): Promise<void> {
  const { run, saver } = figure;
  const { tape, picture, hash } = saved;
  await run.source!.call('resume', tape);

  figure.script = saved.script;
  figure.entry = ENTRIES.find(({ name, kind }) => name === saved.name && kind !== 'challenge');
  figure.isInPlayground = saved.isInPlayground;
  figure.isAuthor = saved.isAuthor;
  figure.captionDraft = saved.captionDraft;
  figure.framesToRestore = tape.branches[tape.branch]!.length;
  figure.changes = 1;
  saver.moves = saved.moves;

  // Another build may draw other pictures, and play other runs.
  const isSameBuild = saved.pageBuild === PAGE_BUILD;
  run.isWorking = true;
  run.show((isSameBuild && picture) || (await waitForSnapshot(figure, { overview: true }, figure.framesToRestore)));
  if (run.scene?.hash !== hash) {
    figure.notice = 'Another release saved this run. Your moves are the same, but their effects may differ.';
  }

  run.halt = saved.halt;
  run.speed = saved.speed;
  run.choices = saved.choices;
  run.inspected = saved.inspected;
  run.focus(saved.view, saved.viewSubject);
}

/** Loads what the address names into the figure's worker. Does nothing if the figure has been closed. */
async function load(figure: Figure, address: RunAddress): Promise<void> {
  const { source } = figure.run;
  if (source === null) return;

  // A share link names the build that made it. If this site keeps that as an earlier release, the link opens there.
  if ('build' in address) {
    const isLeavingPage = await openInEarlierRelease(address);
    if (isLeavingPage) return;
  }

  switch (address.kind) {
    case 'challenge':
      return loadChallenge(figure, address);
    case 'solution':
      return openChallenge(figure, await unpackSolution(address));
    case 'own':
      return loadOwnScript(figure, address);
    case 'play':
      return loadTab(figure, source, address);
    case 'scene':
      return loadScene(figure, source, address);
    case 'figure':
      return loadFigure(figure, address);
    case 'run':
      return loadReplayLink(figure, source, address.run);
  }
}

async function loadChallenge(figure: Figure, { name, packed }: RunAddress & { kind: 'challenge' }): Promise<void> {
  const text = packed ? await unpack(packed) : await textOf(entryNamed(name, 'challenge'));
  return openChallenge(figure, emptySolution(text, student));
}

/** Loads a script that is packed into the address. */
async function loadOwnScript(figure: Figure, { packed, step }: RunAddress & { kind: 'own' }): Promise<void> {
  const script = await unpack(packed);
  figure.isInPlayground = WITH_CLUSTER.test(script);
  return startScript(figure, script, step);
}

/** Loads a tab of the playground. */
async function loadTab(figure: Figure, source: Simulated, address: RunAddress & { kind: 'play' }): Promise<void> {
  const { tab, servers, seed } = address;
  figure.isInPlayground = true;

  const script = await source.call('playground', tab.name, servers ?? tab.servers, seed);
  return startScript(figure, script);
}

/** Loads another scene into the playground: a built-in script by its name, or a single key on a number of servers. */
async function loadScene(figure: Figure, source: Simulated, { scene, seed }: SceneAddress): Promise<void> {
  figure.isInPlayground = true;

  // A scene that begins with a digit is a number of servers.
  const isScriptName = /^\D/.test(scene);
  if (isScriptName) {
    const entry = entryNamed(scene);
    figure.entry = entry;
    return startScript(figure, await textOf(entry));
  }

  const servers = Math.min(parseInt(scene) || DEFAULT_SERVERS, SERVERS_MAX);
  const script = await source.call('oneKey', servers, seed);
  return startScript(figure, script);
}

/** Loads a step of a built-in script, or the recording in a share link. */
async function loadFigure(figure: Figure, address: FigureAddress): Promise<void> {
  // The name `own` stands for a script that is not built in.
  const entry = address.name === 'own' ? undefined : entryNamed(address.name);
  figure.entry = entry;
  const builtInScript = entry ? await textOf(entry) : '';

  const isShareLink = Boolean(address.build || address.packed);
  if (entry && !isShareLink) {
    const step = Math.min(address.step, entry.steps - 1);
    return startScript(figure, builtInScript, step);
  }

  // A share link leaves its script out if that is the built-in one.
  const demo = await unpackDemo(address.packed);
  demo.recording.source ||= builtInScript;
  figure.script = builtInScript || demo.recording.source;
  return replay(figure, demo);
}

/** Loads a run in the format that `kv replay` reads. */
async function loadReplayLink(figure: Figure, source: Simulated, run: string): Promise<void> {
  const { hash } = await source.call('origin', run);
  const { recording, from } = await source.call('record', run);
  figure.script = recording.source;
  return replay(figure, { recording, from, hash });
}

/** Starts a script at a step, and shows its first scene. Does nothing if the figure has been closed. */
async function startScript(figure: Figure, script: string, step = 0): Promise<void> {
  const { source } = figure.run;
  if (source === null) return;

  figure.script = script;
  await source.call('start', script, step);
  await figure.run.update();
}

async function startOrShowFailure(figure: Figure, script: string, step: number): Promise<void> {
  try {
    await startScript(figure, script, step);
  } catch (error) {
    figure.run.failure = messageOf(error);
  }
}

/**
 * Opens a challenge in a new worker, and plays the moves of a solution.
 *
 * A challenge may switch off a rule of the protocol. With the `core` named `correct`, that rule is back on.
 *
 * In some challenges, the player chooses settings instead of making moves. The simulator then runs "attacks", which
 * those settings must survive.
 *
 * If the simulator crashes, the game is opened again with `isAfterCrash`, and then waits for the player.
 */
export async function openChallenge(
  figure: Figure,
  solution: Submitted,
  { core = 'as_written', isAfterCrash = false }: { core?: Core; isAfterCrash?: boolean } = {},
): Promise<void> {
  const source = new Simulated();
  const script = withoutSpoilers(solution.source);
  figure.run.attach(source);

  // A solution has the text of its challenge, but no name. So a built-in challenge is recognized by that text.
  const entry = await entryWith((text) => withoutSpoilers(text) === script);
  const { board, build } = await source.call('challenge', solution, core);
  const [, totalAttacks] = board.attacks;
  const hasAttacks = totalAttacks > 0;

  const game: Game = new Game({ ...solution, build }, board, core, source, figure.run, {
    changed: () => {
      // The settings in a link are attacked at once, which is no work of the one who looks at them.
      const { moves, hints } = game.solution;
      const isAsOpened = String(moves) === String(solution.moves) && hints === solution.hints;
      if (!isAsOpened || figure.saver.isActive) figure.noteChange();
    },
    crashed: async (reason) => {
      await openChallenge(figure, game.solution, { core, isAfterCrash: true });
      const consequence = hasAttacks ? 'The attacks have ended.' : 'That move was taken back.';
      figure.notice = `${consequence} ${reason}`;
    },
  });
  figure.script = script;
  figure.entry = entry;
  figure.game = game;

  if (solution.build && solution.build !== build) {
    figure.notice = 'Another release made this link, so its moves may have another effect here.';
  }
  await figure.run.update();

  // Settings that have already been chosen are attacked at once. A replay with the rule back on starts by itself too.
  if (solution.moves.length === 0 || isAfterCrash) return;
  if (hasAttacks) void game.attack();
  else if (core === 'correct') game.rewind();
}

/** Opens the challenge in the variant of this student, as they have left it. Later challenges use the same name. */
export async function openChallengeAs(figure: Figure, name: string): Promise<void> {
  const { keeper } = figure.saver;
  const { script } = figure;
  student = name;
  keeper.release();
  keeper.place = placeOfChallenge(keeper.fragment);

  const isResumed = await resume(figure);
  if (isResumed) return;

  await openChallenge(figure, emptySolution(script, name));
  figure.saver.noteChange();
}
