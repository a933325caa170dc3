/** Works out which settings must be sent for the values that the user wants, and which ones follow by themselves. */

/** Values by the names of their sliders. A switch is 0 or 1. */
export type Values = Record<string, number>;

/** The settings of a cluster. */
export interface Configuration {
  values: Values;
  /** The quorums that nobody has set. Each is a majority of the copies, however many those are. */
  majorities: string[];
}

export const QUORUMS = ['read_quorum', 'write_quorum'];
/** Nodes require `clock_threshold` to exceed `replicas` by this much. */
const SPARE_CLOCK_PAIRS = 2;

/** The settings after these changes. */
export function withChanges({ values, majorities }: Configuration, changes: Values): Configuration {
  const changed = { ...values, ...changes };
  const unset = majorities.filter((quorum) => !(quorum in changes));
  for (const quorum of unset) changed[quorum] = Math.floor(changed['replicas']! / 2) + 1;

  return { values: changed, majorities: unset };
}

/**
 * The wanted values, with the changes that they need. Nodes refuse a number of copies that other settings do not fit.
 * For example, going down to one copy also lowers a quorum that was set to 2.
 */
export function withDependents(current: Configuration, wanted: Values): Values {
  const replicas = wanted['replicas'];
  if (replicas === undefined) return wanted;

  const { values } = withChanges(current, wanted);
  const changes = { ...wanted };
  for (const quorum of QUORUMS) {
    if (values[quorum]! > replicas) changes[quorum] = replicas;
  }

  const thresholdMin = replicas + SPARE_CLOCK_PAIRS;
  if (values['clock_threshold']! < thresholdMin) changes['clock_threshold'] = thresholdMin;
  return changes;
}

/** Leaves out each value that the cluster would have anyway. */
export function withoutNeedless(current: Configuration, changes: Values): Values {
  const isNeeded = ([name, value]: [string, number]) => {
    const others = { ...changes };
    delete others[name];
    return withChanges(current, others).values[name] !== value;
  };
  return Object.fromEntries(Object.entries(changes).filter(isNeeded));
}
