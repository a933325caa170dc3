/** Writes the script of a simulated cluster with the layout, the settings and the outages of a real one. */
import type { Problem } from 'kv-wasm';
import type { Moment } from './recording';

const node = (member: number) => `n${member + 1}`;
/** Names must not become commands, or markup. */
const plain = (name: string) => name.replace(/[^\w.-]/g, '_');

const OUTAGES: Partial<Record<Problem, (node: string) => string>> = {
  silent: (node) => `crash ${node}`,
  stopping: (node) => `crash ${node}`,
  disk_hangs: (node) => `slow ${node} 60s`,
  disk_full: (node) => `fault ${node} full`,
  clock_wrong: (node) => `fault ${node} ahead`,
};

export function modelOf({ topology, diagnosis }: Moment): string {
  const { members, owners, strong, causal, settings } = topology;
  const zones = members.map(({ zone }) =>
    zone === plain(zone) ? zone : `zone.${members.findIndex((it) => it.zone === zone) + 1}`,
  );
  const shards = (all: number[][]) => all.map((replicas) => replicas.map(node).join('-')).join();
  const renamed = members.flatMap(({ name }, index) =>
    name === node(index) ? [] : [`${node(index)} is ${plain(name)}`],
  );
  const outages = [
    ...diagnosis.findings.flatMap(({ problem, members }) =>
      members.flatMap((it) => OUTAGES[problem]?.(node(it)) ?? []),
    ),
    ...diagnosis.cuts.map((ends) => `toggle ${ends.map(node).join(' ')}`),
  ];
  const home = Math.max(
    0,
    diagnosis.members.findIndex(({ presence }) => presence === 'answers'),
  );
  const chosen = Object.entries(settings).map(([name, value]) => `${plain(name)}=${Number(value)}`);
  return `title A model of your cluster
cluster nodes=${members.length} partitions=${owners.length} shards=${strong.length} latency=5ms clients=20 keys=200 ${chosen.join(' ')}
hurry until settled
arrange members="${members.map(({ weight }, index) => `${weight}:${zones[index]}`).join()}" ring="${owners.map(([first = 0]) => node(first)).join()}" strong="${shards(strong)}" causal="${shards(causal)}"
hurry until ready and settled
show cart
with elections hints suspicions
clients phone@${node(home)}
say This is **a model, not a replay**. Its members own the same partitions and shards as yours, and have the same settings. It has none of your keys, and its own timing.
${renamed.length > 0 ? `say Here, ${renamed.join(', ')}.` : ''}
do ${outages.length > 0 ? 'Apply the outages' : 'Start some clients'}
${outages.join('\n')}
workload per_second=10
run 2s
take Press Next to rehearse a change. In the playground, Checks shows what the console would.

sliders replicas read_quorum write_quorum latency loss
lab
`;
}
