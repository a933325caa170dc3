/** What happens in a new run before it is shown: the cluster forms, and only then do its clients begin. */
import type { Simulator } from '../sim/client';
import { decodeFrame } from '../sim/frame';
import type { Update } from '../sim/protocol';

/** The key that the stage shows at first. Generated clients never use it. */
export const FIRST_KEY = 'cart';

const SECOND_US = 1_000_000;
/** Clients begin at the earliest and at the latest after this many simulated seconds. */
const [EARLIEST, LATEST] = [6, 60];
/** How many seconds the clients work before the run is shown. */
const WARM_UP = 3;
const COMMANDS = ['workload per_second=3', `put n1 ${FIRST_KEY} milk as=1000`];

/** Plays the prelude. It depends only on the run, never on the speed of the machine. */
export async function prelude(simulator: Simulator): Promise<Update> {
  const playTo = (seconds: number) => simulator.call('advance', seconds * SECOND_US, Infinity);
  let seconds = EARLIEST;
  while (!areAllMembers(await playTo(seconds)) && seconds < LATEST) seconds += 1;
  for (const command of COMMANDS) await simulator.call('act', command);
  return playTo(seconds + WARM_UP);
}

function areAllMembers({ frame, kinds }: Update): boolean {
  const { nodes, epoch } = decodeFrame(frame, kinds);
  return epoch > 0 && nodes.epoch.every((known) => known === epoch);
}
