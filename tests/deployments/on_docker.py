"""The image, `compose.yaml`, the scripts of the causal keyspace and the systemd units, on a Docker engine."""

import contextlib
import json
import re

from load import SCRIPT, Load
from processes import check, output, run, say, wait_for


def docker(*words, **options):
    return output(["docker", *words], **options)


def later(cleanup, *words):
    cleanup.callback(run, ["docker", *words])


def health(container):
    return docker("inspect", "--format", "{{.State.Health.Status}}", container)


def image(_, options):
    name = options.name
    check(docker("run", "--rm", options.image, "--version").startswith("kv "), "the image does not name its release")
    with contextlib.ExitStack() as cleanup:
        later(cleanup, "volume", "rm", name)
        later(cleanup, "rm", "--force", name)
        for command in [["put", "greeting", "hello"], ["get", "greeting"]]:
            run(["docker", "rm", "--force", name])
            docker("run", "--detach", "--name", name, "--volume", f"{name}:/data", options.image)
            wait_for("a healthy container", lambda: health(name) == "healthy")
            value = docker("run", "--rm", "--network", f"container:{name}", options.image, *command)
        check(value == "hello" and docker("exec", name, "id", "-u") != "0", "the key is lost, or the node runs as root")
    say("a node without a name keeps its volume in a new container")
    play(options)


def play(options):
    """Follows docs/install.md. Its ports are fixed, so they must be free."""
    words = re.search(r"^docker run (.*) kv play$", (options.root / "docs/install.md").read_text(), re.MULTILINE)[1].split()
    curl = lambda *words: output(["curl", "-sf", "--noproxy", "*", *words])
    with contextlib.ExitStack() as cleanup:
        later(cleanup, "rm", "--force", "--volumes", options.name)
        docker("run", "--detach", "--name", options.name, *words, options.image, "play")
        wait_for("the page", lambda: "<html" in curl("127.0.0.1:7700"))
        wait_for("a write", lambda: curl("-X", "PUT", "-d", "hello", "127.0.0.1:7101/v1/strong/keys/greeting"))
        wait_for("the value at another node", lambda: curl("127.0.0.1:7103/v1/strong/keys/greeting") == "hello")
    say("kv play serves its page and its nodes from a container")


class Compose:
    """The project of compose.yaml with TLS and users, on ports that the engine chooses."""

    NODES = ["a", "b", "c"]

    def __init__(self, folder, options):
        self.name, self.image = options.name, options.image
        self.files = [options.root / "compose.yaml", folder / "secure.yaml"]
        self.describe(restores=False)

    def describe(self, restores):
        def node(name):
            own = f"/secret/init/{name}/etc"
            variables = {"KV_TLS_CERT": f"{own}/node.pem", "KV_TLS_KEY": f"{own}/node.key"}
            variables |= {"KV_ADMIN_PASSWORD_FILE": f"{own}/admin.password"} if name == "a" else {}
            variables |= {"KV_RESTORE": "/secret/backup"} if restores else {}
            return f"  {name}: {{ image: {self.image}, ports: !reset [], environment: {json.dumps(variables)} }}\n"

        others = f"  secret: {{ image: {self.image} }}\n  proxy: {{ image: {self.image}, ports: !reset [] }}\n"
        self.files[1].write_text("services:\n" + others + "".join(map(node, self.NODES)))

    def words(self, *words):
        return ["compose", "--project-name", self.name, *(word for file in self.files for word in ["--file", file]), *words]

    def up(self):
        docker(*self.words("up", "--detach", "--no-build", *self.NODES))
        for node in self.NODES:
            wait_for(f"{node} to be healthy", lambda: health(self.container(node)) == "healthy", 120)

    def container(self, node):
        return docker(*self.words("ps", "--all", "--quiet", node))

    def client(self, script, *options):
        """Runs a script in a new container that has the files of `kv init`."""
        place = ["--network", f"{self.name}_default", "--volume", f"{self.name}_secret:/secret", "--no-healthcheck"]
        script = f". /secret/init/client.env\n{script}"
        return docker("run", *(options or ["--rm"]), *place, "--entrypoint", "sh", self.image, "-c", script)

    def lose_volumes(self, *nodes):
        docker(*self.words("rm", "--stop", "--force", *nodes))
        docker("volume", "rm", *(f"{self.name}_{node}-data" for node in nodes))


def compose(processes, options):
    project, writer, squatter = Compose(processes.folder, options), f"{options.name}-load", f"{options.name}-squatter"
    address = lambda: docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", project.container("b"))
    with contextlib.ExitStack() as cleanup:
        later(cleanup, *project.words("--profile", "proxy", "down", "--volumes"))
        later(cleanup, "rm", "--force", "--volumes", writer, squatter)
        cleanup.callback(lambda: processes.log("compose").write_text(run(["docker", *project.words("logs")]).stdout))
        docker(*project.words("run", "--rm", "secret", "init", "/secret/init", *project.NODES))
        project.up()
        project.client('kv auth login admin "$KV_TOKEN_FILE" </secret/init/admin.password')
        project.client(SCRIPT, "--detach", "--name", writer)
        load = Load(lambda: docker("logs", writer), lambda *words: project.client("kv " + " ".join(words)))
        with load.during("b is killed, and returns at a new address", failures_max=2):
            before = address()
            docker("kill", project.container("b"))
            project.client("sleep infinity", "--detach", "--name", squatter)
            project.up()
            check(address() != before, "b has its old address")
            load.wait_until_healthy(3)
        with load.during("a loses its volume", failures_max=2):
            project.lose_volumes("a")
            project.up()
            load.wait_until_healthy(3)
        docker(*project.words("up", "--detach", "--no-build", "proxy"))
        wait_for("the proxy to answer to its name", lambda: project.client("curl -sf http://proxy:8080/metrics"))
        project.client(f"curl -sf http://{project.name}-proxy-1:8080/metrics")
        saved = load.writes()
        project.client("kv backup - >/secret/backup")
        docker("kill", writer)
        docker("kill", project.container("b"), project.container("c"))
        wait_for("a to be unhealthy without a majority", lambda: health(project.container("a")) == "unhealthy")
        project.lose_volumes(*project.NODES)
        project.describe(restores=True)
        project.up()
        load.check_kept(saved)
        say(f"a backup restores {len(saved)} writes, and the users")


def scripts(_, options):
    """Follows docs/causal.md. Its names are fixed, so they must be free."""
    for kind in ["image", "network"]:
        check(run(["docker", kind, "inspect", "kv-causal"]).returncode, f"the {kind} kv-causal exists; run scripts/clean.sh")
    place = {"cwd": options.root, "env": {"ENGINE": "docker", "no_proxy": "*"}, "timeout": 7_200}

    def call(port, method, path, body=None):
        data = ["--data", json.dumps(body), "--header", "Content-Type: application/json"] if body else []
        return json.loads(output(["curl", "-sf", "--request", method, *data, f"localhost:{port}/{path}"], **place))

    try:
        output(["scripts/build.sh"], **place)
        write = {"value": "kept", "causal-metadata": ""}
        written = wait_for("a write", lambda: call(8082, "PUT", "key-value-store/x", write))
        known = {"causal-metadata": written["causal-metadata"]}
        for port in range(8082, 8088):
            wait_for(f"the value at {port}", lambda: call(port, "GET", "key-value-store/x", known)["value"] == "kept")
        wait_for("a healthy container", lambda: health("kv-causal-2") == "healthy")
        docker("kill", "kv-causal-2")
        wait_for("the value without its node", lambda: call(8083, "GET", "key-value-store/x", known)["value"] == "kept")
    finally:
        output(["scripts/clean.sh"], **place)
    check(run(["docker", "network", "inspect", "kv-causal"]).returncode, "the network is left")
    say("six containers serve a causal write, also after a kill")


SYSTEMD_IMAGE = """
FROM {image}
USER root
RUN test -x /lib/systemd/systemd || (apt-get update && apt-get install --yes --no-install-recommends systemd)
RUN userdel kv && mv /usr/local/bin/kv /opt/kv && rm /usr/local/bin/kv-*
HEALTHCHECK NONE
ENV container=docker
ENTRYPOINT ["/lib/systemd/systemd"]
"""

# They stand in for the real ones on the machine of the operator, which is a container, too.
SSH = """
ssh() { local host=${1#root@}; shift; docker exec -i -w /root "$NAME-$host" sh -c "$*"; }
scp() { operator tar -chC "$(dirname "$2")" "$(basename "$2")" | ssh "${3%:}" tar -x; }
operator() { docker exec -i -w "$PWD" -e KV_ADDR -e KV_CA_FILE -e KV_TOKEN_FILE -u "$(id -u)" "$NAME-operator" "$@"; }
kv() { operator /opt/kv "$@"; }
curl() { operator curl "$@"; }
"""


def systemd(processes, options):
    """Follows docs/three-hosts.md on containers that run systemd. The engine must be on this machine."""
    name, folder = options.name, processes.folder
    page = (options.root / "docs/three-hosts.md").read_text().replace("192.168.1.", "host")
    hosts = [f"host{number}" for number in [1, 2, 3, 4]]
    shell = lambda script: output(["bash", "-ec", f"exec 2>&1\n{SSH}{script}"], cwd=folder, env={"NAME": name}, timeout=900)
    with contextlib.ExitStack() as cleanup:
        later(cleanup, "image", "rm", f"{name}-systemd")
        later(cleanup, "network", "rm", name)
        later(cleanup, "rm", "--force", "--volumes", *(f"{name}-{role}" for role in [*hosts, "operator"]))
        docker("build", "--tag", f"{name}-systemd", "-", input=SYSTEMD_IMAGE.format(image=options.image), timeout=900)
        docker("network", "create", name)
        start = lambda host, *words: docker("run", "--detach", "--name", f"{name}-{host}", "--network", name, *words)
        start("operator", "--volume", f"{folder}:{folder}", "--entrypoint", "sleep", f"{name}-systemd", "infinity")
        for host in hosts:
            own = ["--hostname", host, "--network-alias", host, "--cgroupns", "private", "--tmpfs", "/run"]
            rights = ["--cap-add", "SYS_ADMIN", *(f"--security-opt={module}=unconfined" for module in ["seccomp", "apparmor"])]
            boot = "mount -o remount,rw /sys/fs/cgroup/systemd || mount -o remount,rw /sys/fs/cgroup; exec /lib/systemd/systemd"
            start(host, *own, *rights, "--entrypoint", "sh", f"{name}-systemd", "-c", boot)
            wait_for(f"systemd on {host}", lambda: shell(f"ssh root@{host} systemctl list-units"))
        blocks = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
        printed = shell("".join(blocks))
        check("\nworld" in printed, printed)
        wait_for("a healthy cluster", lambda: "All 3 members are healthy" in shell(". cluster/client.env; kv status"))
        shell("ssh root@host1 systemctl is-active kv-backup.timer")
        shell("ssh root@host2 systemctl kill --kill-who main --signal KILL kv; . cluster/client.env; kv ready --wait 60")
        say("the page leads to three healthy hosts with a backup, and systemd restarts a killed node")
        shell("ssh root@host3 'systemctl stop kv && rm -r /var/lib/kv/node'\n" + blocks[0])
        wait_for("a healthy cluster", lambda: "All 3 members are healthy" in shell(". cluster/client.env; kv status"))
        say("repeating the set-up brings back a host that has lost its disk")
        docker("kill", f"{name}-host1")
        shell("rm -r cluster/host1\n" + blocks[0].replace("host1 host2 host3", "host2 host3 host4"))
        shell(". cluster/client.env; kv members remove host1 --force")
        wait_for("a healthy cluster", lambda: "All 3 members are healthy" in shell(". cluster/client.env; kv status"))
        shell("ssh root@host2 systemctl start kv-backup")
        say("a fourth host replaces the first, and the second takes over the backups")
        shell(". cluster/client.env; kv put --keyspace strong app/hello later")
        shell("hosts='host2 host3 host4'\n" + re.findall(r"```bash\n(.*?)```", page, re.DOTALL)[0])
        value = shell(". cluster/client.env; kv ready --wait 120 2>/dev/null; kv get --keyspace strong app/hello")
        check(value == "world", f"after the restore, the value is {value}")
        say("the page's steps restore the first backup")
