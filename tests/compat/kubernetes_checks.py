"""Uses a control plane of Kubernetes while the nodes of its store are killed in turn.

A second API server has no watch cache, so that its lists and watches go straight to the store.
"""

import base64
import json
import os
import urllib.error
from urllib.parse import quote

from control_plane import ControlPlane
from processes import check, say, wait_for

WIDGETS = "/apis/example.test/v1/namespaces/default/widgets"
EVENTS = "/api/v1/namespaces/default/events"
LOADS = "apiserver_watch_cache_initializations_total"
SECRETS = "/api/v1/namespaces/default/secrets"
PAGE = 7
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "metadata": {"name": "widgets.example.test"},
    "spec": {
        "group": "example.test",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


def status_of(call):
    try:
        call()
    except urllib.error.HTTPError as error:
        return error.code
    return 200


class Checks:
    def __init__(self, processes, store_kind):
        self.processes = processes
        self.plane = ControlPlane(processes, store_kind, ["--event-ttl=10s", "--etcd-compaction-interval=20s"])
        uncached = self.plane.start_server("apiserver-uncached", "--watch-cache=false")
        self.servers = {"cached": self.plane.url, "uncached": uncached}
        self.widgets, self.changes = [], []

    def watch_widgets(self):
        """Defines a custom resource and watches it on both servers. Returns the revision at which they begin."""
        self.plane.call("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
        for name, url in self.servers.items():
            listing = wait_for("the custom resource", lambda: self.plane.call(WIDGETS, url=url))
            revision = listing["metadata"]["resourceVersion"]
            watch = f"{WIDGETS}?watch=true&resourceVersion={revision}"
            self.processes.start(f"watch-{name}", self.plane.kubectl_command("--server", url, "get", "--raw", watch))
        return revision

    def create_widgets(self, count, size=100):
        for _ in range(count):
            name = f"w{len(self.changes):04}"
            widget = {"apiVersion": "example.test/v1", "kind": "Widget", "metadata": {"name": name}, "data": "x" * size}
            url = list(self.servers.values())[len(self.changes) % 2]
            # A conflict means that an earlier attempt with an unknown outcome has succeeded.
            wait_for(name, lambda: status_of(lambda: self.plane.call(WIDGETS, widget, url)) in [200, 409])
            self.widgets.append(name)
            self.changes.append(("ADDED", name))

    def change_and_delete_widget(self):
        name = self.widgets.pop()
        self.plane.kubectl("label", "widget", name, "changed=yes")
        self.plane.kubectl("delete", "widget", name, "--wait=false")
        self.changes += [("MODIFIED", name), ("DELETED", name)]

    def survive_kill(self, node, replicas):
        """Kills a node in the middle of a paged list, which must still show the state at its beginning."""
        url, expected = self.servers["uncached"], list(self.widgets)
        page = self.plane.call(f"{WIDGETS}?limit={PAGE}", url=url)
        check(page["metadata"].get("remainingItemCount") == len(expected) - PAGE, f"wrong count: {page['metadata']}")
        self.processes.kill(node)
        self.create_widgets(5)
        self.change_and_delete_widget()
        listed = names(page)
        while token := page["metadata"].get("continue"):
            page = self.plane.call(f"{WIDGETS}?limit={PAGE}&continue={quote(token)}", url=url)
            listed += names(page)
        check(listed == expected, f"the pages have {listed} instead of {expected}")
        self.plane.kubectl("scale", "deployment", "web", f"--replicas={replicas}")
        self.plane.wait_for_pods(replicas)
        self.check_lists()
        self.plane.store.start(node)
        say(f"deployments, custom resources and paged lists work without {node}")

    def check_lists(self):
        for name, url in self.servers.items():
            listed = names(self.plane.call(WIDGETS, url=url))
            check(listed == self.widgets, f"the {name} server lists {listed} instead of {self.widgets}")

    def check_watches(self):
        for name in self.servers:

            def complete():
                lines = self.processes.log(f"watch-{name}").read_text().split("\n")[:-1]
                return len(lines) >= len(self.changes) and lines

            events = [json.loads(line) for line in wait_for(f"all events on the {name} server", complete)]
            seen = [(event["type"], event["object"]["metadata"].get("name")) for event in events]
            check(seen == self.changes, f"the watch on the {name} server saw {seen} instead of {self.changes}")
        say(f"both watches saw all {len(self.changes)} changes, once and in order")

    def restart_with_large_secrets(self):
        """A server that starts lists all objects in pages of 10,000, whatever their size."""
        for name in ["watch-cached", "watch-uncached", "apiserver-uncached"]:
            self.processes.kill(name)
        for number in range(400):
            data = {"release": base64.b64encode(os.urandom(750_000)).decode()}
            self.plane.call(SECRETS, {"metadata": {"name": f"s{number}"}, "data": data})
        self.processes.kill("apiserver")
        url = self.plane.start_server("apiserver")
        left = self.plane.call(f"{SECRETS}?limit=1", url=url)["metadata"].get("remainingItemCount")
        check(left == 399, f"{left} secrets follow the first instead of 399")
        say("the API server becomes ready again with 300 MB of secrets")

    def metric(self, name):
        """The values of a metric of the server with the cache, by their labels."""
        lines = [
            line.rsplit(" ", 1) for line in self.plane.text("/metrics").splitlines() if line.startswith(name + "{")
        ]
        return {labels.removeprefix(name): float(value) for labels, value in lines}

    def check_caches(self, loads_before):
        loads = self.metric(LOADS)
        reloaded = [labels for labels, count in loads.items() if count > loads_before.get(labels, 1)]
        check(loads and not reloaded, f"of {len(loads)} caches, these were loaded again: {reloaded}")
        reads = self.metric("apiserver_watch_cache_consistent_read_total")
        served = sum(count for labels, count in reads.items() if 'fallback="false"' in labels and "true" in labels)
        check(served, f"the cache has served no consistent list: {reads}")
        say(
            f"none of {len(loads)} caches was loaded again; they served {served:.0f} of {sum(reads.values()):.0f} lists"
        )


def names(listing):
    return [item["metadata"]["name"] for item in listing["items"]]


def run(processes, options):
    checks = Checks(processes, options.store)
    plane = checks.plane
    first_revision = checks.watch_widgets()
    plane.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    plane.wait_for_pods(3)
    checks.create_widgets(20)
    plane.call(EVENTS, {"metadata": {"name": "brief"}, "involvedObject": {"namespace": "default"}})
    check("brief" in names(plane.call(EVENTS)), "a new event is not listed")
    # A resource may have more than one cache, so not every count begins at 1.
    loads, leader = checks.metric(LOADS), plane.store.leader()
    for turn, node in enumerate(sorted(plane.store.names, key=lambda name: name != leader)):
        checks.survive_kill(node, replicas=5 + 2 * turn)
    # Together, these exceed the usual limit of gRPC for one message.
    checks.create_widgets(5, size=1_000_000)
    checks.check_lists()
    checks.check_watches()
    wait_for("an event to expire", lambda: "brief" not in names(plane.call(EVENTS)))
    old = f"{WIDGETS}?resourceVersion={first_revision}&resourceVersionMatch=Exact"
    wait_for("a compaction", lambda: status_of(lambda: plane.call(old, url=checks.servers["uncached"])) == 410, 120)
    say("events expire, and a list at a compacted revision is refused")
    checks.check_caches(loads)
    ended = [name for name, process in processes.running.items() if process.poll() is not None]
    check(not ended, f"these have ended by themselves: {ended}")
    checks.restart_with_large_secrets()
