"""The ways to install kv and its clients. Each public function is a part of `main.py`."""

import shutil
import sys
from pathlib import Path

from home import Home
from processes import check

ROOT = Path(__file__).resolve().parents[2]
# The nodes that the examples name. The tests replace them with nodes on free ports.
USUAL_ADDRESSES = ["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"]
PROGRAM_BYTES_MAX = 45_000_000


def program(processes, options):
    home = Home(processes, options)
    kv = _unpack_program(home)
    check(kv.stat().st_size <= PROGRAM_BYTES_MAX, f"the program has {kv.stat().st_size} bytes")
    _store_a_key(home, kv)


def program_from_crate(processes, options):
    home = Home(processes, options)
    crate = home.unpack("kv-native-*.crate")
    home.run("cargo", "install", "--debug", "--path", crate, *_patches(home, "kv-client", "kv-core", "kv-sim"))
    shutil.rmtree(crate)
    _store_a_key(home, home.folder / ".cargo/bin/kv")


def program_from_git(processes, options):
    home = Home(processes, options)
    home.run(*_command_in_manual("cargo install --git URL", options), "--debug")
    shutil.rmtree(home.folder / ".cargo/git")
    _store_a_key(home, home.folder / ".cargo/bin/kv")


def library_crates(processes, options):
    home = Home(processes, options)
    home.run("cargo", "init", "--vcs=none", "app")
    patches = _patches(home, "kv-client", "kv-core", "kv-sim")
    home.run("cargo", "add", *patches, "--path", home.unpack("kv-client-*.crate"), within="app")
    _use_rust_client(home, home.unpack("kv-client-*.crate"), patches)

    examples = [("kv-core", "storage", "after the power failure"), ("kv-sim", "check_history", "the fifth violates")]
    for name, example, sentence in examples:
        crate = home.unpack(f"{name}-*.crate")
        home.run("cargo", "add", *patches, "--path", crate, within="app")
        shutil.copy(crate / f"examples/{example}.rs", home.folder / "app/src/main.rs")
        printed = home.run("cargo", "run", *patches, within="app")
        check(sentence in printed, f"the example of {name} printed {printed}")


def rust_from_git(processes, options):
    home = Home(processes, options)
    home.run("cargo", "init", "--vcs=none", "app")
    home.run(*_command_in_manual("cargo add --git URL", options), within="app")
    _use_rust_client(home, ROOT / "clients/rust", [])


def wheel(processes, options):
    home = Home(processes, options)
    _use_python_client(home, ["pip", "install", home.package("*.whl")])


def python_from_git(processes, options):
    _use_python_client(Home(processes, options), _command_in_manual("pip install 'git+URL", options))


def npm_archive(processes, options):
    home = Home(processes, options)
    home.run("npm", "install", "--prefix", ".", home.package("kv-client-*.tgz"))

    example = _first_example(home.folder / "node_modules/kv-client", "js")
    (home.folder / "example.mjs").write_text(example)
    _expect(home.run("node", "example.mjs"), "milk")


def _store_a_key(home, kv):
    """Runs the commands with curl from the README, and compares the answer of the last one."""
    lines = _first_example(ROOT, "console", home.play(kv)).splitlines()
    answers = [home.run("sh", "-c", line.removeprefix("$ ")) for line in lines if line.startswith("$ ")]
    _expect(answers[-1], lines[-1])


def _use_python_client(home, install):
    home.run(sys.executable, "-m", "venv", "environment")
    python = home.folder / "environment/bin/python"
    home.run(python, "-m", *install)

    example = _first_example(ROOT / "clients/python", "python", home.play(_unpack_program(home)))
    _expect(home.run(python, "-c", example), "b'milk'")


def _use_rust_client(home, crate, patches):
    example = _first_example(crate, "rust", home.play(_unpack_program(home)))
    (home.folder / "app/src/main.rs").write_text(example)
    _expect(home.run("cargo", "run", *patches, within="app"), 'Some(b"milk")')
    home.processes.kill("play")


def _unpack_program(home):
    home.run("tar", "-xzf", home.package("kv-*.tar.gz"))
    return home.folder / "kv"


def _patches(home, *names):
    """Options that let Cargo take these crates from their archives, because the registry does not have them yet."""
    return [f"--config=patch.crates-io.{name}.path='{home.unpack(f'{name}-*.crate')}'" for name in names]


def _command_in_manual(beginning, options):
    """The words of a command in the page on installing, with the URL of this repository."""
    lines = (ROOT / "docs/install.md").read_text().splitlines()
    command = next(line for line in lines if line.startswith(beginning))
    return command.split("  #")[0].replace("'", "").replace("URL", options.url).split()


def _first_example(folder, language, addresses=USUAL_ADDRESSES):
    """The first block of code in this language in the README of a folder, for nodes with these addresses."""
    code = (folder / "README.md").read_text().split(f"```{language}\n")[1].split("```")[0]
    for usual, actual in zip(USUAL_ADDRESSES, addresses, strict=True):
        code = code.replace(usual, actual)
    return code


def _expect(printed, expected):
    check(printed == expected, f"the example printed {printed!r} instead of {expected!r}")
