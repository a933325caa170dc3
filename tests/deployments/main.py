"""Runs what `deploy/`, `compose.yaml` and `scripts/` describe on real engines. `cargo xtask soak containers` calls this.

It uses only the engines that it is given, and removes what it has created.
"""

import argparse
import os
import secrets
import signal
import sys
from pathlib import Path

sys.dont_write_bytecode = True
ROOT = Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "tests/compat"))

from processes import Failure, output, run
from run import run_part

# The module and the function of each part, and the option that names its engine.
PARTS = {
    "image": ("on_docker", "image", "docker"),
    "compose": ("on_docker", "compose", "docker"),
    "scripts": ("on_docker", "scripts", "docker"),
    "systemd": ("on_docker", "systemd", "docker"),
    "chart": ("on_kubernetes", "chart", "kubernetes"),
}

ADVICE = {
    "docker": "name an engine that may run privileged containers, as in --docker unix:///var/run/docker.sock",
    "kubernetes": "name a context of kubectl and an image that its nodes can get, as in --kubernetes kind-kind --image kv:test",
}


def parse():
    parser = argparse.ArgumentParser(prog="cargo xtask soak containers")
    parser.add_argument("part", nargs="?", choices=PARTS)
    for option in ["--docker", "--kubernetes", "--image"]:
        parser.add_argument(option)
    options = parser.parse_args()
    options.root, options.name = ROOT, f"kv-test-{secrets.token_hex(4)}"
    return options


def check_engine(engine, options):
    """Ends the program with advice unless the engine was named, and answers."""
    given = getattr(options, engine)
    if not given or engine == "kubernetes" and not options.image:
        sys.exit(f"nothing was tested: {ADVICE[engine]}")
    commands = {
        "docker": [["docker", "--host", given, "info"], ["docker", "compose", "version"]],
        "kubernetes": [["kubectl", "--context", given, "get", "nodes"], ["helm", "version"]],
    }
    try:
        for command in commands[engine]:
            output(command)
    except (Failure, OSError) as error:
        sys.exit(f"nothing was tested: {error}\nInstall and start it, or {ADVICE[engine]}")


def main():
    options = parse()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    parts = {name: part for name, part in PARTS.items() if options.part in [None, name]}
    for engine in sorted({engine for *_, engine in parts.values()}):
        check_engine(engine, options)
    if options.docker:
        os.environ["DOCKER_HOST"] = options.docker
        os.environ.pop("DOCKER_CONTEXT", None)
    builds = not options.image
    try:
        if builds:
            options.image = options.name
            output(["docker", "build", "--tag", options.image, ROOT], timeout=7_200)
        failed = [name for name, part in parts.items() if not run_part(name, *part[:2], options)]
    except Failure as failure:
        sys.exit(str(failure))
    finally:
        if builds:
            run(["docker", "image", "rm", options.name])
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
