/**
 * The one cluster that a client uses, whatever its addresses lead to.
 *
 * A response names its cluster in the header `KV-Cluster`. The client keeps the first name, and sends it with each
 * request. A node of another cluster refuses such a request, and the client passes over that node.
 *
 * A restore from a backup, or a merge, puts another cluster at the same addresses. The client *follows* to that cluster
 * if no address leads to the old one, most lead to the new one, and one of those has led to the old one. A mere failure
 * of nodes never meets the last condition, and one emptied node of several never meets the second.
 */

export const CLUSTER_HEADER = 'kv-cluster';

/** What a client knows about the clusters at its addresses. */
export class OwnCluster {
  #id: string | undefined;
  /** The cluster that each address has named in its latest response, or undefined if there was none. */
  readonly #named: Map<string, string | undefined>;
  /** The addresses at which the own cluster has answered. */
  readonly #used = new Set<string>();

  constructor(addresses: readonly string[]) {
    this.#named = new Map(addresses.map((address) => [address, undefined]));
  }

  get id(): string | undefined {
    return this.#id;
  }

  /** Notes which cluster an address has just named, if any. Returns false if that is not the client's own. */
  note(address: string, named: string | undefined): boolean {
    this.#named.set(address, named);
    if (named === undefined) return true;

    this.#id ??= named;
    if (this.#id !== named) return false;
    this.#used.add(address);
    return true;
  }

  /** Follows to a cluster that has replaced the own one, if there is one. Call it after all nodes have failed. */
  followReplacement(): void {
    const clusters = [...this.#named.values()];
    if (clusters.includes(this.#id)) return;

    for (const address of this.#used) {
      const cluster = this.#named.get(address);
      const count = clusters.filter((other) => other === cluster).length;
      if (cluster !== undefined && 2 * count > clusters.length) {
        this.#id = cluster;
        this.#used.clear();
        return;
      }
    }
  }
}
