"""Runs other programs, waits for conditions, and leaves no process behind."""

import contextlib
import http.client
import json
import os
import random
import signal
import socket
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor


class Failure(Exception):
    """A check has failed, or cannot run."""


def check(condition, text):
    if not condition:
        raise Failure(text)


def say(text):
    print(f"    {text}", flush=True)


def environment(additions):
    """The environment of this process, without the variables that would configure a node or a client."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("KV_", "ETCD"))}
    return kept | {name: str(value) for name, value in (additions or {}).items()}


def run(command, env=None, timeout=300, **options):
    """Runs a command to its end, and returns its result, whether it has failed or not."""
    words = [str(word) for word in command]
    options.setdefault("input", "")
    try:
        return subprocess.run(words, env=environment(env), timeout=timeout, capture_output=True, text=True, **options)
    except subprocess.TimeoutExpired:
        raise Failure(f"`{' '.join(words)}` did not end within {timeout} s") from None


def output(command, **options):
    """The standard output of a command that must succeed."""
    result = run(command, **options)
    check(result.returncode == 0, f"`{' '.join(result.args)}` failed: {result.stdout[-2000:]}{result.stderr[-2000:]}")
    return result.stdout.strip()


def wait_for(what, condition, seconds=60):
    """Asks until `condition` returns something true, and returns that. An error counts as "not yet"."""
    deadline, last = time.monotonic() + seconds, "it never happened"
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (OSError, http.client.HTTPException, Failure) as error:
            last = error
        time.sleep(0.1)
    raise Failure(f"waited {seconds} s for {what}: {last}")


def side_by_side(work, items):
    with ThreadPoolExecutor(4) as pool:
        return list(pool.map(work, items))


def fetch(url, body=None, token=None, tls=None, method=None):
    """Sends a GET, or a POST if there is a body, unless it is given another method."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=60) as response:
        return response.read()


def fetch_json(*request):
    return json.loads(fetch(*request))


# Below the ports that the system gives to outgoing connections, so that a restarted node finds its own still free.
_PORTS = iter(random.sample(range(21000, 30000), 1000))


def is_free(port):
    with socket.socket() as probe, contextlib.suppress(OSError):
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind(("127.0.0.1", port))
        return True
    return False


def free_port():
    return next(filter(is_free, _PORTS))


class Processes:
    """Background processes by name. Each logs to NAME.log in the folder, and all are killed at the end."""

    def __init__(self, folder):
        self.folder = folder
        self.running = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for name in reversed(list(self.running)):
            self.kill(name)

    def start(self, name, command, env=None, cwd=None):
        with self.log(name).open("ab") as log:
            self.running[name] = subprocess.Popen(
                [str(word) for word in command],
                env=environment(env),
                cwd=cwd or self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        return self.running[name]

    def kill(self, name):
        """Kills a process and its group without warning."""
        process = self.running.pop(name)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def log(self, name):
        return self.folder / f"{name}.log"
