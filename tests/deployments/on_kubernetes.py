"""Follows docs/kubernetes.md under load, in a namespace of its own. The cluster needs eleven volumes of its default class."""

import json
import re
import shlex

from load import SCRIPT, Load
from processes import check, output, run, say, wait_for

# Every node of Kubernetes has this label, so the test need not add one.
ZONE_LABEL = "kubernetes.io/os"


class Release:
    def __init__(self, folder, options):
        self.folder, self.image, self.chart = folder, options.image, options.root / "deploy/helm"
        page = (options.root / "docs/kubernetes.md").read_text()
        blocks = re.findall(r"```\n(.*?)```", page, re.DOTALL)
        self.blocks = dict(zip(["install", "user", "update", "scale", "backup", "restore"], blocks, strict=True))
        self.kubectl_words = ["kubectl", "--context", options.kubernetes, "--namespace", options.name]
        self.helm_words = ["helm", "--kube-context", options.kubernetes, "--namespace", options.name]
        self.values = {"backup.claim": "backups", "zoneLabel": ZONE_LABEL}
        self.values |= {"storage.size": "1Gi", "resources.requests.cpu": "50m", "resources.requests.memory": "128Mi"}

    def kubectl(self, *words, **options):
        return output([*self.kubectl_words, *words], **options)

    def create(self, kind, name, spec):
        self.kubectl("create", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}))

    def shell(self, script, values={}):
        """A command that runs a script like those of the page. `helm` also sets these values, and installs with ours."""
        options = lambda values: shlex.join(f"--set={name}={value}" for name, value in values.items())
        helm = f'command {shlex.join(self.helm_words)} "$@"'
        tools = f"""
            cd {shlex.quote(str(self.folder))}
            kubectl() {{ command {shlex.join(self.kubectl_words)} "$@"; }}
            helm() {{ if [ "$1" = install ]; then {helm} {options(self.values)}; else {helm} {options(values)}; fi; }}
        """
        script = script.replace("IMAGE", self.image).replace("deploy/helm", shlex.quote(str(self.chart)))
        return ["bash", "-eo", "pipefail", "-c", tools + script]

    def follow(self, script):
        return output(self.shell(script), timeout=1_300)

    def scaling_to(self, nodes):
        return self.blocks["scale"].replace("nodes=5", f"nodes={nodes}")

    def admin(self, *words):
        return self.kubectl("exec", "kv-1", "-c", "kv", "--", "kv-admin", *words)

    def pods(self):
        """The id of each node's pod, and whether it is ready."""
        pods = json.loads(self.kubectl("get", "pods", "-l", "app.kubernetes.io/name=kv", "-o", "json"))["items"]

        def is_ready(pod):
            if "deletionTimestamp" in pod["metadata"]:
                return False
            conditions = pod["status"].get("conditions", [])
            return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)

        return {pod["metadata"]["name"]: (pod["metadata"]["uid"], is_ready(pod)) for pod in pods}

    def wait_until_ready(self, nodes):
        wait_for(f"{nodes} ready pods", lambda: [ready for _, ready in self.pods().values()] == [True] * nodes, 300)

    def delete_pods(self, *names):
        """Waits until these pods have ended. `kubectl delete` alone may wait for ever if new ones take their names at once."""
        deleted = {uid for name, (uid, _) in self.pods().items() if name in names}
        self.kubectl("delete", "pods", *names, "--wait=false")
        wait_for("the deleted pods to end", lambda: all(uid not in deleted for uid, _ in self.pods().values()), 300)

    def evict(self, pod):
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        path = f"/api/v1/namespaces/{self.kubectl_words[-1]}/pods/{pod}/eviction"
        return run([*self.kubectl_words, "create", "--raw", path, "-f", "-"], input=eviction).returncode == 0

    def signal(self, pod, name):
        self.kubectl("exec", pod, "-c", "kv", "--", "sh", "-c", f"kill -{name} $(pidof kv)")

    def logs(self):
        names = run([*self.kubectl_words, "get", "pods", "-o", "name"]).stdout.split()
        commands = [["get", "all,pvc,events"], *(["logs", "--all-containers", "--prefix", "--tail=200", name] for name in names)]
        return "".join(run([*self.kubectl_words, *command]).stdout for command in commands)


def start_load(release):
    """A client with the token of the page's user. It reaches the nodes through their service."""
    release.follow(release.blocks["user"])
    release.admin("auth", "role", "load", "--write", "strong/load/", "--write", "eventual/load/")
    release.admin("auth", "user", "app", "--role", "app", "--role", "load")
    variables = {"KV_ADDR": "https://kv:7101", "KV_CA_FILE": "/mnt/ca.crt", "KV_TOKEN_FILE": "/mnt/token"}
    sources = [{"secret": {"name": "app"}}, {"secret": {"name": "kv-ca"}}]
    container = {
        "name": "load",
        "image": release.image,
        "command": ["sh", "-c", SCRIPT.replace("$", "$$")],
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": "access", "mountPath": "/mnt"}],
    }
    volumes = [{"name": "access", "projected": {"sources": sources}}]
    release.create("Pod", "load", {"containers": [container], "volumes": volumes, "enableServiceLinks": False})
    release.kubectl("wait", "--for=condition=Ready", "pod/load", "--timeout=120s")
    return Load(lambda: release.kubectl("logs", "load"), release.admin)


def break_pods(release, load):
    with load.during("kv-0 is killed", failures_max=10):
        release.signal("kv-0", "KILL")
        release.wait_until_ready(3)
        load.wait_until_healthy(3)
    with load.during("kv-2 is evicted, and kv-0 may not follow", failures_max=2):
        wait_for("an eviction", lambda: release.evict("kv-2"))
        check(not release.evict("kv-0"), "two pods are evicted at once")
        release.wait_until_ready(3)
    with load.during("kv-0 loses its volume", failures_max=2):
        release.kubectl("delete", "pvc", "data-kv-0", "--wait=false")
        release.delete_pods("kv-0")
        release.wait_until_ready(3)
        load.wait_until_healthy(3)


def update_while_a_pod_is_ill(processes, release, load):
    release.signal("kv-0", "STOP")
    wait_for("kv-0 not to be ready", lambda: not release.pods()["kv-0"][1])
    load.wait()
    with load.during("all pods are updated while kv-0 hangs", failures_max=2):
        before, helm = release.pods(), processes.start("helm", release.shell(release.blocks["update"], {"env.KV_LOG": "info"}))

        def has_ended():
            nonlocal fewest
            fewest = min(fewest, sum(ready for _, ready in release.pods().values()))
            return helm.poll() is not None

        fewest = 2
        wait_for("the upgrade", has_ended, 700)
        check(helm.returncode == 0, processes.log("helm").read_text())
        release.wait_until_ready(3)
        check(all(uid != before[name][0] for name, (uid, _) in release.pods().items()), "a pod was not replaced")
        first = next(line for line in processes.log("helm").read_text().splitlines() if "replacing" in line)
        check(first == "replacing kv-0", f"the update began with {first}")
        say(f"Kubernetes counted at least {fewest} pods as ready")


def roll_back_a_bad_update(release, load):
    with load.during("an update to pods that cannot start is rolled back", failures_max=2):
        before = release.pods()
        # The second attempt must not take the first one's broken pod as done.
        for _ in range(2):
            helm = run(release.shell(release.blocks["update"].replace("30m", "45s"), {"env.KV_THREADS": "many"}))
            check(helm.returncode != 0, "the update succeeded")
            untouched = before.items() & release.pods().items()
            check(len(untouched) == 2, f"the update left {len(untouched)} pods alone")
        history = json.loads(output([*release.helm_words, "history", "kv", "-o", "json"]))
        output([*release.helm_words, "rollback", "kv", history[-3]["revision"]])
        release.wait_until_ready(3)


def refuse_to_shrink(release, load):
    """The last of four members hangs, so it cannot hand its data over."""
    release.signal("kv-3", "STOP")
    wait_for("kv-3 not to be ready", lambda: not release.pods()["kv-3"][1])
    helm = run(release.shell(release.scaling_to(3)), timeout=700)
    check(helm.returncode != 0, "the cluster shrank without the data of kv-3")
    check("so all pods stay" in release.kubectl("logs", "job/kv-shrink"), "the job does not say why it failed")
    check("deletionTimestamp" not in release.kubectl("get", "pvc", "data-kv-3", "-o", "json"), "the claim is deleted")
    check("kv-3" in release.kubectl("get", "pods", "-l", "kv/serves=true"), "kv-3 stays out of the service")
    release.signal("kv-3", "CONT")
    release.wait_until_ready(4)
    load.wait_until_healthy(4)
    say("the cluster refuses to go to 3 nodes while kv-3 hangs")


def scale(release, load):
    for nodes in [5, 3, 4]:
        with load.during(f"the cluster goes to {nodes} nodes", failures_max=0):
            release.follow(release.scaling_to(nodes))
            release.wait_until_ready(nodes)
            load.wait_until_healthy(nodes)


def back_up_and_restore(release, load):
    saved = load.writes()
    release.kubectl("create", "job", "--from=cronjob/kv-backup", "backup")
    release.kubectl("wait", "--for=condition=Complete", "job/backup", "--timeout=240s")
    release.follow(release.blocks["backup"] + "kubectl exec -i kv-0 -- kv backup --verify - < latest.backup")
    release.kubectl("delete", "pod/load", "job/backup")
    *reinstall, send = release.blocks["restore"].splitlines()
    release.follow("\n".join(reinstall))
    wait_for("kv-0 to wait for a backup", lambda: "reading a backup" in release.kubectl("logs", "kv-0", "-c", "kv"), 180)
    release.kubectl("wait", "--for=condition=Ready", "pod/kv-backups", "--timeout=120s")
    release.follow(f"kubectl exec kv-backups -- sh -c 'cat $(ls -d kv-* | tail -1)' > latest.backup\n{send}")
    release.wait_until_ready(3)
    load.check_kept(saved)
    release.delete_pods(*release.pods())
    release.wait_until_ready(3)
    load.check_kept(saved)
    say(f"the scheduled backup restores {len(saved)} writes, and they outlast the deletion of all pods")


def chart(processes, options):
    release = Release(processes.folder, options)
    release.kubectl("create", "namespace", options.name)
    try:
        release.create("PersistentVolumeClaim", "backups", {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
        check("3 members" in release.follow(release.blocks["install"]), "the status does not show the members")
        release.wait_until_ready(3)
        check("linux" in release.admin("members"), "the members have no zone")
        load = start_load(release)
        break_pods(release, load)
        update_while_a_pod_is_ill(processes, release, load)
        roll_back_a_bad_update(release, load)
        scale(release, load)
        refuse_to_shrink(release, load)
        back_up_and_restore(release, load)
    finally:
        processes.log("kubernetes").write_text(release.logs())
        run([*release.helm_words, "uninstall", "kv"])
        run([*release.kubectl_words, "delete", "namespace", options.name])
