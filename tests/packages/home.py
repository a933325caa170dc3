"""An empty home folder, in which a user installs and runs things."""

import os
import re
import shutil
import tarfile
from pathlib import Path

from processes import check, fetch, free_port, is_free, output, wait_for

# The files in which a user may have chosen mirrors of the registries.
REGISTRY_SETTINGS = [".npmrc", ".cargo/config.toml", ".config/pip/pip.conf"]
INSTALL_SECONDS = 3600
NODES = 3


class Home:
    def __init__(self, processes, options):
        self.processes = processes
        self.packages = options.packages
        self.folder = processes.folder
        self.variables = {
            "HOME": self.folder,
            "XDG_CACHE_HOME": self.folder / ".cache",
            "CARGO_HOME": self.folder / ".cargo",
            "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", Path.home() / ".rustup"),
            "CARGO_TARGET_DIR": options.build_folder,
            "CARGO_INCREMENTAL": 0,
            # As in the workspace, so that all parts can share their compiled dependencies.
            "CARGO_PROFILE_DEV_DEBUG": "false",
            "CARGO_PROFILE_DEV_LTO": "off",
            "CARGO_PROFILE_DEV_BUILD_OVERRIDE_DEBUG_ASSERTIONS": "false",
        }

        for name in REGISTRY_SETTINGS:
            if (Path.home() / name).exists():
                (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(Path.home() / name, self.folder / name)

    def run(self, *command, within="."):
        return output(command, env=self.variables, cwd=self.folder / within, timeout=INSTALL_SECONDS)

    def package(self, pattern):
        found = list(self.packages.glob(pattern))
        check(len(found) == 1, f"{len(found)} packages match {pattern}")
        return found[0]

    def unpack(self, pattern):
        """Returns the folder that an archive of a crate contains."""
        archive = self.package(pattern)
        with tarfile.open(archive) as files:
            files.extractall(self.folder, filter="data")
        return self.folder / archive.stem

    def play(self, kv):
        """Runs `kv play`, and checks that it serves the page and both consoles. Returns the addresses of the nodes."""
        page, console, first_node = free_port(), free_port(), free_port()
        while not all(is_free(first_node + index) for index in range(NODES)):
            first_node = free_port()
        addresses = [f"127.0.0.1:{first_node + index}" for index in range(NODES)]

        command = [kv, "play", "--port", page, "--console", console, "--nodes", first_node]
        self.processes.start("play", command, env=self.variables)
        wait_for("kv play", lambda: "kv is running" in self.processes.log("play").read_text())

        files = fetch(f"http://127.0.0.1:{page}/service-worker.js").decode()
        simulator = re.search(r"assets/[\w-]+\.wasm", files)[0]
        self.run("curl", "--fail", "--compressed", "--output", "simulator", f"http://127.0.0.1:{page}/{simulator}")
        check((self.folder / "simulator").read_bytes().startswith(b"\0asm"), "the page has no simulator")
        check(b"#play" in fetch(f"http://127.0.0.1:{page}/"), "the page has no playground")
        for url in [f"http://127.0.0.1:{console}/console/", f"http://{addresses[0]}/console/"]:
            check(b"<title>kv console" in fetch(url), f"{url} has no console")
        return addresses
