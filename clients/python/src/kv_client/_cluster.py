"""The one cluster that a client uses, whatever its addresses lead to.

A response names its cluster in the header `KV-Cluster`. The client keeps the first name, and sends it with each
request. A node of another cluster refuses such a request, and the client passes over that node.

A restore from a backup, or a merge, puts another cluster at the same addresses. The client *follows* to that cluster
if no address leads to the old one, most lead to the new one, and one of those has led to the old one. A mere failure
of nodes never meets the last condition, and one emptied node of several never meets the second.
"""

from ._wire import Address

CLUSTER_HEADER = "kv-cluster"


class OwnCluster:
    """What a client knows about the clusters at its addresses. Forked children and copies inherit it.

    Each change is one atomic step, so there is no mutex that a signal handler or a fork could leave locked.
    """

    def __init__(self, addresses: list[Address]) -> None:
        # The header for requests, once the cluster is known. `setdefault` lets the first of racing threads win.
        self._header: dict[str, str] = {}
        # The cluster that each address has named in its latest response, or `None` if there was none.
        self._named: dict[Address, str | None] = dict.fromkeys(addresses)
        # The latest cluster that each address has named while the client used that cluster.
        self._used: dict[Address, str | None] = dict.fromkeys(addresses)

    @property
    def id(self) -> str | None:
        return self._header.get(CLUSTER_HEADER)

    def note(self, address: Address, named: str | None) -> bool:
        """Notes which cluster an address has just named, if any. Returns false if that is not the client's own."""
        self._named[address] = named
        if named is None:
            return True
        if self._header.setdefault(CLUSTER_HEADER, named) != named:
            return False
        self._used[address] = named
        return True

    def follow_replacement(self) -> None:
        """Follows to a cluster that has replaced the own one, if there is one. Call it after all nodes have failed."""
        own = self.id
        named = self._named.copy()
        clusters = list(named.values())
        if own is None or own in clusters:
            return

        for address, cluster in named.items():
            if cluster is not None and self._used[address] == own and 2 * clusters.count(cluster) > len(clusters):
                self._header[CLUSTER_HEADER] = cluster
                return
