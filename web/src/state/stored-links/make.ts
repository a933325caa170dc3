/** For tests: makes one link of each kind, with the steps that the page and the JavaScript client take for it. */
import * as core from 'kv-wasm';
import { emptySolution, packSolution, withoutSpoilers } from '../../challenges/solution';
import { figureAddress } from '../address';
import { packDemo } from '../demo';
import { pack } from '../link-encoding';
import { builtInText, give, playScript } from './open';

const LESSON = `title Two copies are not enough
cluster nodes=3 write_quorum=3
clients phone@n1
show cart
sliders write_quorum
put n1 cart milk
until agree and quiet

say A write needs **all three** servers.
ask n3 fails. What does the phone say about a write?
- Saved | told phone saved
= An error | told phone error
do Crash n3
crash n3
run 1s
phone: put n1 cart eggs
until quiet
take One failure stops all writes. | slider write_quorum 3

restart n3
run 5s
without write_quorum
say This step uses the older name of a rule.
lab
`;

/** The fragments of the links, by what they are. */
export async function makeLinks(): Promise<Record<string, string>> {
  const challenge = builtInText('stale-read', 'challenge');
  const oneKey = new core.Simulation(core.one_key_script(5, '2a'), 0);
  give(oneKey, ['put n1 cart eggs', 'crash n2', 'cut n1 n3']);

  return {
    'a lesson': `#own=${await pack(LESSON)}/1`,
    'a lesson in the editor': `#write=${await pack(LESSON)}`,
    'a run in a built-in lesson': await inBuiltInLesson(),
    'a run with a twin': await withTwin(),
    'a demo': await demo(),
    'a run in the tab Ring': await inPlayground('ring', 'ring'),
    'a run in the tab Causal': await inPlayground('causal', 'versions'),
    'a run in the tab Raft': await inPlayground('raft', 'log'),
    'a run of the JavaScript client': await ofClient(),
    'a run for kv replay': `#run=${oneKey.link()}`,
    'a tab with a seed': '#play/raft/3/5eed',
    'a scene with a seed': '#scene/3/2a',
    'a scene of the Lab': '#lab/3/2a',
    'a challenge': `#challenge=${await pack(withoutSpoilers(challenge))}`,
    'a challenge on the grading page': `#grade=${await pack(challenge)}`,
    'a solution': await packSolution({
      ...emptySolution(challenge),
      build: core.build(),
      moves: ['cut n1 n3', 'write phone', 'read laptop'],
      hints: 2,
    }),
  };
}

/** What **Share** copies. `name` is that of a built-in script, which the link then leaves out. */
async function share(
  simulation: core.Simulation,
  { name = 'own', view = null, hasDrawer = false }: { name?: string; view?: core.View | null; hasDrawer?: boolean },
): Promise<string> {
  const { frame, hash } = simulation.scene();
  const recording = simulation.recording();
  if (name !== 'own') recording.source = '';

  const demo = { recording, from: frame, hash, hasDrawer, view, part: { node: 0 }, choices: {}, inspected: null };
  return `${figureAddress(name, recording.step)}/${core.build()}.${await packDemo(demo)}`;
}

async function inBuiltInLesson(): Promise<string> {
  const simulation = new core.Simulation(builtInText('stale'), 0);
  simulation.pin('read_quorum', 2);
  simulation.work(Infinity);
  playScript(simulation);
  give(simulation, ['crash n2']);
  return share(simulation, { name: 'stale', view: 'space_time' });
}

async function withTwin(): Promise<string> {
  const simulation = new core.Simulation(LESSON, 0);
  simulation.set_twin('write_quorum', 2);
  simulation.work(Infinity);
  playScript(simulation);
  return share(simulation, {});
}

async function demo(): Promise<string> {
  const simulation = new core.Simulation(core.one_key_script(3, '7'), 0);
  give(simulation, ['crash n3', 'put n1 cart tea']);
  const captions = [
    { frame: 0, text: 'All is **well**.' },
    { frame: simulation.frame(), text: 'n3 has missed the write.' },
  ];
  simulation.keep_run({ title: 'A missed write', captions });
  simulation.work(Infinity);
  return share(simulation, { view: 'versions' });
}

async function inPlayground(tab: string, view: core.View): Promise<string> {
  const simulation = new core.Simulation(core.playground_script(tab, 4, '5eed'), 0);
  give(simulation, ['kv put cart green', 'kv settings read_repair false', 'kv get cart', 'crash n4']);
  return share(simulation, { view, hasDrawer: true });
}

async function ofClient(): Promise<string> {
  const built = new URL('../../../../clients/javascript/dist/node.js', import.meta.url);
  const { simulate } = await import(/* @vite-ignore */ built.href);
  const cluster = await simulate({ nodes: 3, seed: 7 });
  const client = cluster.client();

  const watch = await client.strong().watch('');
  for (const keyspace of [client.eventual(), client.causal(), client.strong()]) {
    await keyspace.put('cart', 'milk');
    await keyspace.put('gone', 'soon');
    await keyspace.delete('gone');
    await keyspace.get('cart');
    for await (const record of keyspace.scan('')) await keyspace.get(record.key);
  }
  await client.eventual().put('session', 'ann', { lifetimeMs: 3_600_000 });
  await client.eventual().update('cart', (values: string[]) => `${values},eggs`);
  await client.strong().update('cart', (value: string) => `${value},tea`);
  await watch.close();
  cluster.crash('n2');
  await cluster.sleep(1_000);

  const link = await cluster.link();
  cluster.close();
  return new URL(link).hash;
}
