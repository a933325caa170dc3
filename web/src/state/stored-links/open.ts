/**
 * For tests: opens a link with the steps of `figure/open.ts`, but without a browser, and says what it contains.
 *
 * The result leaves out hashes and times, which a release may change.
 */
import { readFileSync } from 'node:fs';
import * as core from 'kv-wasm';
import { emptySolution, unpackSolution, type Submitted } from '../../challenges/solution';
import { parseAddress } from '../address';
import { entryNamed } from '../course';
import { unpackDemo } from '../demo';
import { unpack } from '../link-encoding';

const READS = ['eventual', 'causal', 'strong'].map((keyspace) => `kv get cart --keyspace ${keyspace} --addr n1`);

export async function contentsOf(fragment: string): Promise<object> {
  const address = parseAddress(fragment);
  switch (address.kind) {
    case 'figure':
      return shareLink(address.name, address.packed);
    case 'own':
    case 'write':
      return lesson(await unpack(address.packed));
    case 'challenge':
    case 'grade':
      return game(emptySolution(await unpack(address.packed), 'Ann'));
    case 'solution':
      return game(await unpackSolution(address));
    case 'run':
      return lesson(core.draft_lesson(address.run));
    case 'play':
      return lesson(core.playground_script(address.tab.name, address.servers ?? 0, address.seed));
    case 'scene':
      return lesson(core.one_key_script(Number(address.scene), address.seed));
    case 'text':
      throw new Error('the link names no run');
  }
}

export function builtInText(name: string, kind: 'lesson' | 'challenge' = 'lesson'): string {
  const lessons = new URL('../../../lessons/', import.meta.url);
  return readFileSync(new URL(entryNamed(name, kind).path, lessons), 'utf8');
}

/** Plays the script of the present step to its end. */
export function playScript(simulation: core.Simulation): void {
  simulation.play_script();
  while (simulation.scene().text.phase === 'playing') simulation.play(1_000, Infinity);
}

/** Gives each command, and plays for a while after it. */
export function give(simulation: core.Simulation, commands: string[]): void {
  for (const command of commands) {
    simulation.act(command);
    for (let frame = 0; frame < 200; frame += 1) simulation.play(1, Infinity);
  }
}

async function shareLink(name: string, packed: string): Promise<object> {
  const { recording, view, hasDrawer } = await unpackDemo(packed);
  // A share link leaves its script out if that is the built-in one.
  recording.source ||= builtInText(name);
  const simulation = core.Simulation.load(recording);
  simulation.work(Infinity);

  const { step, pins, twin = null, inputs } = simulation.recording();
  const servers = serversOf(simulation);
  // Reads show that the writes of a run were played, and not only listed.
  if (hasDrawer) give(simulation, READS);
  const { captions, printed } = simulation.overview();
  return {
    servers,
    step,
    pins,
    twin,
    view,
    hasDrawer,
    commands: inputs.map(({ command }) => command),
    captions: captions.map(({ text }) => text),
    output: printed.filter(({ kind }) => kind === 'output').map(({ text }) => text),
  };
}

/** Plays all steps of a lesson, which fails if one of its claims is no longer true. */
function lesson(script: string): object {
  const simulation = new core.Simulation(script, 0);
  const steps = [];
  for (let step = 0; step < simulation.scene().text.steps; step += 1) {
    simulation.open(step);
    simulation.rehearse();
    playScript(simulation);

    const { text, without = null } = simulation.scene();
    const { question, choices, happened = null, takeaway } = text;
    steps.push({ question, choices, happened, takeaway, without, servers: serversOf(simulation) });
  }
  return { steps };
}

function game(solution: Submitted): object {
  const { goal, made, status } = core.Simulation.challenge(solution, 'as_written').board();
  return { student: solution.student, hints: solution.hints, goal, moves: made.length, status };
}

function serversOf(simulation: core.Simulation): string[] {
  return simulation.scene().picture.servers.map(({ name, state }) => `${name} ${state}`);
}
