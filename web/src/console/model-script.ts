/**
 * Writes the script of a simulated cluster with the layout, the settings and the outages of a real one, so that an
 * operator can rehearse a change. `docs/lessons.md` describes the commands of scripts.
 *
 * The simulator names its nodes n1, n2 and so on. The names of real members, zones and settings come from a report,
 * and are not trusted.
 */
import type { Diagnosis, Problem, Topology } from 'kv-wasm';
import type { Moment } from './recording';

/** The name in the simulation of the member with this index. */
const simulatedName = (member: number) => `n${member + 1}`;
/** Replaces all special characters, so that a name cannot become a command or markup. */
const sanitized = (name: string) => name.replace(/[^\w.-]/g, '_');

/** The commands that cause the problems which the simulator can imitate. */
const OUTAGES: Partial<Record<Problem, (name: string) => string>> = {
  silent: (name) => `crash ${name}`,
  stopping: (name) => `crash ${name}`,
  disk_hangs: (name) => `slow ${name} 60s`,
  disk_full: (name) => `fault ${name} full`,
  clock_wrong: (name) => `fault ${name} ahead`,
};

export function modelOf({ topology, diagnosis }: Moment): string {
  const { members, owners, strong, causal, settings } = topology;
  const chosenSettings = Object.entries(settings).map(([name, value]) => `${sanitized(name)}=${Number(value)}`);
  const ring = owners.map(([firstOwner = 0]) => simulatedName(firstOwner)).join();
  const renamed = renamedMembers(topology);
  const outages = outageCommands(diagnosis);

  // The client connects to the first member that answers, or else to the first of all.
  const firstAnswering = diagnosis.members.findIndex(({ presence }) => presence === 'answers');
  const clientMember = Math.max(0, firstAnswering);

  return `title A model of your cluster
cluster nodes=${members.length} partitions=${owners.length} shards=${strong.length} latency=5ms clients=20 keys=200 ${chosenSettings.join(' ')}
hurry until settled
arrange members="${weightsAndZones(topology)}" ring="${ring}" strong="${shardList(strong)}" causal="${shardList(causal)}"
hurry until ready and settled
show cart
with elections hints suspicions
clients phone@${simulatedName(clientMember)}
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

/** Each member as `WEIGHT:ZONE`. A zone whose name has special characters is named after its first member's number. */
function weightsAndZones({ members }: Topology): string {
  const described = members.map(({ weight, zone }) => {
    if (zone === sanitized(zone)) return `${weight}:${zone}`;

    const firstInZone = members.findIndex((member) => member.zone === zone);
    return `${weight}:zone.${firstInZone + 1}`;
  });
  return described.join();
}

/** The replicas of each shard, such as `n1-n2,n3-n4`. */
function shardList(shards: number[][]): string {
  return shards.map((replicas) => replicas.map(simulatedName).join('-')).join();
}

/** A phrase such as "n1 is alpha" for each member that has another name in the simulation. */
function renamedMembers({ members }: Topology): string[] {
  const phrases: string[] = [];
  for (const [index, { name }] of members.entries()) {
    if (name !== simulatedName(index)) phrases.push(`${simulatedName(index)} is ${sanitized(name)}`);
  }
  return phrases;
}

/** The commands that break the members and the links that are broken in the real cluster. */
function outageCommands({ findings, cuts }: Diagnosis): string[] {
  const commands: string[] = [];
  for (const { problem, members } of findings) {
    commands.push(...members.flatMap((member) => OUTAGES[problem]?.(simulatedName(member)) ?? []));
  }
  for (const ends of cuts) commands.push(`toggle ${ends.map(simulatedName).join(' ')}`);
  return commands;
}
