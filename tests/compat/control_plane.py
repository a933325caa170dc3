"""A control plane of Kubernetes on three nodes. It runs no containers, because it has no kubelet."""

import json
import secrets
import signal
import ssl
import urllib.error

import tools
from processes import check, fetch, fetch_json, free_port, output, say, wait_for
from stores import Kv, kv_program

USER = "kubernetes"


def make_certificates(folder):
    """Writes an authority, and certificates from it for the servers and for the user."""
    request = [tools.program("openssl", "install it"), "req", "-x509", "-nodes", "-days", "30"]
    request += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
    authority = ["-subj", "/CN=authority", "-addext", "keyUsage=keyCertSign"]
    output([*request, *authority, "-keyout", "ca.key", "-out", "ca.pem"], cwd=folder)
    request += ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    for name, extension in [("server", "subjectAltName=IP:127.0.0.1"), (USER, "extendedKeyUsage=clientAuth")]:
        files = ["-keyout", f"{name}.key", "-out", f"{name}.pem"]
        output([*request, "-subj", f"/CN={name}", "-addext", extension, *files], cwd=folder)


def start_secured_kv(processes):
    """Three nodes that serve only their users. The API server is one of them, by its certificate."""
    folder = processes.folder
    output([kv_program(), "secret", "cluster.secret"], cwd=folder)
    tls = ["--tls-cert", "server.pem", "--tls-key", "server.key", "--tls-client-ca", "ca.pem"]
    store = Kv(processes, 3, options=["--secret-file", "cluster.secret", *tls])
    store.kv("auth", "role", USER, "--read", "strong/", "--write", "strong/")
    store.kv("auth", "user", USER, "--role", USER)
    password = secrets.token_hex(16)
    store.kv("auth", "user", "admin", "--role", "root", "--password", input=password)
    store.kv("auth", "login", "admin", folder / "admin.token", input=password)
    store.kv("auth", "enable", "--token-file", folder / "admin.token")
    try:
        store.call(store.names[0], "kv/range", {"key": "AA=="})
    except urllib.error.HTTPError as refusal:
        check(refusal.code == 400, f"a client without a certificate got status {refusal.code}")
    else:
        check(False, "the store serves a client without a certificate")
    store.token = (folder / "admin.token").read_text().strip()
    return store


class ControlPlane:
    """The store, an API server with its usual watch cache, the controller manager and the scheduler."""

    def __init__(self, processes, store_kind, server_options=()):
        self.processes, self.programs, self.token = processes, tools.kubernetes(), secrets.token_hex(16)
        folder = processes.folder
        make_certificates(folder)
        output(["openssl", "genrsa", "-out", "accounts.key", "2048"], cwd=folder)
        (folder / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        self.tls = ssl.create_default_context(cafile=folder / "ca.pem")
        self.server_options = list(server_options)
        if store_kind is Kv:
            self.store = start_secured_kv(processes)
            urls = [url.replace("http:", "https:") for url in self.store.urls]
            self.server_options += ["--etcd-cafile=ca.pem", f"--etcd-certfile={USER}.pem", f"--etcd-keyfile={USER}.key"]
        else:
            self.store = store_kind(processes, 3)
            urls = self.store.urls
        self.server_options.append(f"--etcd-servers={','.join(urls)}")
        self.url = self.start_server("apiserver")
        self.config = self.write_config()
        common = [f"--kubeconfig={self.config}", "--secure-port=0"]
        # Without a kubelet, the controller for the life cycle of nodes would mark every node as unreachable.
        manager = ["--controllers=*,-nodelifecycle", "--flex-volume-plugin-dir=plugins"]
        processes.start("controller-manager", [self.programs / "kube-controller-manager", *common, *manager])
        processes.start("scheduler", [self.programs / "kube-scheduler", *common])
        capacity = {"cpu": "64", "memory": "64Gi", "pods": "1000"}
        self.call("/api/v1/nodes", {"metadata": {"name": "imaginary"}, "status": {"capacity": capacity}})

    def start_server(self, name, *options):
        """Starts an API server, and returns its URL when it is ready."""
        port = free_port()
        settings = {
            "bind-address": "127.0.0.1",
            "advertise-address": "127.0.0.1",
            "secure-port": port,
            "tls-cert-file": "server.pem",
            "tls-private-key-file": "server.key",
            "token-auth-file": "tokens.csv",
            "authorization-mode": "RBAC",
            "endpoint-reconciler-type": "none",
            "disable-admission-plugins": "TaintNodesByCondition",
            "service-cluster-ip-range": "10.96.0.0/24",
            "service-account-issuer": "https://localhost",
            "service-account-key-file": "accounts.key",
            "service-account-signing-key-file": "accounts.key",
        }
        flags = [f"--{key}={value}" for key, value in settings.items()]
        self.processes.start(name, [self.programs / "kube-apiserver", *flags, *self.server_options, *options])
        url = f"https://127.0.0.1:{port}"
        wait_for(f"{name} to be ready", lambda: self.text("/readyz", url) == "ok", 120)
        return url

    def write_config(self):
        cluster = {"server": self.url, "certificate-authority": "ca.pem"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "kv", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "kv", "context": {"cluster": "kv", "user": "admin"}}],
            "current-context": "kv",
        }
        (path := self.processes.folder / "kubeconfig").write_text(json.dumps(config))
        return path

    def call(self, path, body=None, url=None):
        return fetch_json((url or self.url) + path, body, self.token, self.tls)

    def text(self, path, url=None):
        return fetch((url or self.url) + path, None, self.token, self.tls).decode()

    def kubectl_command(self, *words):
        cache = self.processes.folder / "kubectl-cache"
        return [self.programs / "kubectl", f"--kubeconfig={self.config}", f"--cache-dir={cache}", *words]

    def kubectl(self, *words):
        return output(self.kubectl_command(*words))

    def wait_for_pods(self, count):
        """Waits until the controllers have created this many pods, and the scheduler has placed them."""

        def are_placed():
            pods = self.call("/api/v1/namespaces/default/pods")["items"]
            return len(pods) == count and all("nodeName" in pod["spec"] for pod in pods)

        wait_for(f"{count} scheduled pods", are_placed, 120)


def example(processes, options):
    plane = ControlPlane(processes, options.store)
    plane.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3")
    plane.wait_for_pods(3)
    say("Kubernetes is ready. Pods are scheduled, but do not run, because there is no kubelet. In another terminal:\n")
    say(f'export KUBECONFIG={plane.config} PATH="{plane.programs}:$PATH"')
    say("kubectl get pods -o wide")
    say(f"kill -9 {processes.running[plane.store.leader()].pid}    # the node that leads")
    say("kubectl scale deployment web --replicas=5\n")
    say("Ctrl-C stops everything and removes the data.")
    signal.pause()
