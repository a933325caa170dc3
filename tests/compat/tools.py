"""Installs the programs that test kv into the cache folder of `cargo xtask`.

As in xtask/src/setup/cache.rs, an entry is built under a temporary name and renamed when it is complete. The
packages of the system are never changed.
"""

import hashlib
import os
import shutil
import sys
from pathlib import Path

from processes import Failure, output

HERE = Path(__file__).resolve().parent
ETCD = "3.5.16"
KUBERNETES = "1.34"
POSTGRESQL = "17"
REDIS = "8.8"
NODE_ETCD3 = "1.1.2"
# Further programs that use etcd, by their packages in conda-forge. It has no later Terraform that supports etcd.
USERS = {"seaweedfs": "4.18", "minio-server": "2025.01.20", "terraform": "0.13", "vault": "1.21"}


def entry(name, make):
    """The path of a cache entry. If it is missing, `make` builds it in an empty folder."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kv"
    if not (cache / name).is_dir():
        print(f"    install {name} into {cache}", flush=True)
        partial = cache / f".{name}.{os.getpid()}"
        partial.mkdir(parents=True)
        try:
            make(partial)
            try:
                partial.rename(cache / name)
            except OSError:
                # If two runs build the same entry at once, the first rename wins.
                if not (cache / name).is_dir():
                    raise
        finally:
            shutil.rmtree(partial, ignore_errors=True)
    return cache / name


def program(name, advice):
    """A program that has to be on the PATH."""
    if not (path := shutil.which(name)):
        raise Failure(f"`{name}` is not on the PATH; {advice}")
    return path


def unpack_debian(folder, suite, packages, with_dependencies=False):
    """Unpacks packages of a Debian release, from the mirror that this system uses."""
    apt = program("apt-get", "this part needs Debian")
    mirrors = output([apt, "indextargets", "--no-release-info", "--format", "$(REPO_URI)"]).split()
    mirror = next((url for url in mirrors if url.rstrip("/").endswith("/debian")), None)
    if not mirror:
        raise Failure("apt knows no mirror of Debian; this part needs Debian")
    state = folder / "apt"
    for name in ["lists/partial", "archives/partial", "parts"]:
        (state / name).mkdir(parents=True)
    keys = "/usr/share/keyrings/debian-archive-keyring.gpg"
    (state / "sources.list").write_text(f"deb [signed-by={keys}] {mirror} {suite} main\n")
    (state / "status").touch()
    settings = {
        "Dir::Etc::sourcelist": state / "sources.list",
        "Dir::Etc::sourceparts": state / "parts",
        "Dir::State::lists": state / "lists",
        "Dir::State::status": state / "status",
        "Dir::Cache": state,
        "Debug::NoLocking": "true",
    }
    apt = [apt, "-qq", *(f"-o{name}={value}" for name, value in settings.items())]
    output([*apt, "update"])
    fetch = ["install", "-y", "--download-only", "--no-install-recommends"]
    output([*apt, *(fetch if with_dependencies else ["download"]), *packages], cwd=state / "archives")
    for archive in (state / "archives").glob("*.deb"):
        output(["dpkg", "-x", archive, folder])
    shutil.rmtree(state)


def etcd():
    """The folder with `etcd` and `etcdctl`."""

    def make(folder):
        unpack_debian(folder, "trixie", ["etcd-server", "etcd-client"])
        if ETCD not in (version := output([folder / "usr/bin/etcd", "--version"])):
            raise Failure(f"Debian 13 no longer has etcd {ETCD}, but {version}")

    return entry(f"etcd-{ETCD}", make) / "usr/bin"


def newest_etcd():
    """The folder with `etcd` and `etcdctl` of Debian's unstable release, which the benchmarks compare kv with."""
    packages = ["etcd-server", "etcd-client"]
    return entry("etcd-unstable", lambda folder: unpack_debian(folder, "sid", packages)) / "usr/bin"


def etcd_tests():
    """The program with the end-to-end tests of etcd 3.4, the last release whose tests Debian packages."""

    def make(folder):
        root = folder / "root"
        unpack_debian(root, "bookworm", ["golang-1.19-go", "golang-etcd-server-dev"], with_dependencies=True)
        sources = root / "usr/share/gocode"
        go = {"GO111MODULE": "off", "CGO_ENABLED": "0", "GOPATH": sources, "GOCACHE": root / "cache"}
        command = [root / "usr/lib/go-1.19/bin/go", "test", "-c", "-vet=off", "-o", folder / "e2e"]
        output([*command, "go.etcd.io/etcd/tests/e2e"], env=go, timeout=1800)
        shutil.copytree(sources / "src/go.etcd.io/etcd/integration/fixtures", folder / "fixtures")
        shutil.rmtree(root)

    return entry("etcd-e2e-3.4", make)


def conda(name, packages):
    """The folder with the programs of some packages of conda-forge."""

    def make(folder):
        mamba = program("micromamba", f"install it, because {name} comes from conda-forge")
        # Packages contain their own path, which changes when the entry is complete.
        paths = ["--prefix", folder / "conda", "--relocate-prefix", folder.parent / name / "conda"]
        create = [mamba, "create", "--yes", "--quiet", *paths, "--override-channels", "-c", "conda-forge"]
        output([*create, *packages], env={"MAMBA_ROOT_PREFIX": folder / "mamba"}, timeout=1800)
        shutil.rmtree(folder / "mamba", ignore_errors=True)

    return entry(name, make) / "conda/bin"


def kubernetes():
    """The folder with the control plane of Kubernetes and `kubectl`."""
    packages = [f"kubernetes-{part}={KUBERNETES}" for part in ["server", "client"]]
    return conda(f"kubernetes-{KUBERNETES}", packages)


def postgres():
    """The folder with the programs of PostgreSQL."""
    return conda(f"postgresql-{POSTGRESQL}", [f"postgresql={POSTGRESQL}"])


def redis():
    """The folder with `redis-server`."""
    return conda(f"redis-{REDIS}", [f"redis-server={REDIS}"])


def user_of_etcd(package):
    """The folder with the programs of one of `USERS`."""
    return conda(f"{package}-{USERS[package]}", [f"{package}={USERS[package]}"])


def node_etcd3():
    """The folder of modules in which Node.js finds the library `etcd3`."""

    def make(folder):
        npm = program("npm", "install Node.js")
        output([npm, "install", "--ignore-scripts", "--prefix", folder, f"etcd3@{NODE_ETCD3}"], timeout=900)

    return entry(f"node-etcd3-{NODE_ETCD3}", make) / "node_modules"


def python(name):
    """The interpreter of an environment with the packages in requirements/NAME.txt."""
    packages = HERE / "requirements" / f"{name}.txt"
    digest = hashlib.sha256(sys.version.encode() + packages.read_bytes()).hexdigest()[:16]

    def make(folder):
        output([sys.executable, "-m", "venv", "--symlinks", folder])
        output([folder / "bin/python3", "-m", "pip", "install", "--no-compile", "-r", packages], timeout=900)

    return entry(f"python-{name}-{digest}", make) / "bin/python3"


def import_from(name):
    """Lets this process import the packages of an environment."""
    sys.path.insert(1, output([python(name), "-c", "import sysconfig; print(sysconfig.get_path('platlib'))"]))


def python_sources(name, version):
    """The sources of a Python package, which include its tests."""

    def make(folder):
        download = [python(name), "-m", "pip", "download", "--no-deps", "--no-binary", name, "-d", folder]
        output([*download, f"{name}=={version}"], timeout=900)
        output(["tar", "xzf", next(folder.glob("*.tar.gz")), "--strip-components=1"], cwd=folder)

    return entry(f"{name}-sources-{version}", make)


def etcd_client_tests(version):
    """The program with the tests of the crate `etcd-client`."""

    def make(folder):
        build = folder / "build"
        (build / "fetch").mkdir(parents=True)
        manifest = '[package]\nname = "fetch"\nedition = "2024"\n[lib]\npath = "lib.rs"\n[workspace]\n'
        (build / "fetch/Cargo.toml").write_text(f'{manifest}[dependencies]\netcd-client = "={version}"\n')
        output(["cargo", "vendor", "--respect-source-config", "vendor"], cwd=build / "fetch")
        sources = (build / "fetch/vendor/etcd-client").rename(build / "sources")
        packages = ["protobuf-compiler", "libprotoc32", "libprotobuf32", "libprotobuf-dev"]
        unpack_debian(build / "protoc", "bookworm", packages)
        protoc = build / "protoc.sh"
        libraries = next((build / "protoc/usr/lib").glob("*-linux-gnu"))
        protoc.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH="{libraries}" exec "{build}/protoc/usr/bin/protoc" "$@"\n')
        protoc.chmod(0o755)
        environment = {"PROTOC": protoc, "CARGO_TARGET_DIR": build / "target", "CARGO_PROFILE_DEV_DEBUG": "false"}
        output(["cargo", "test", "--no-run", "--test", "client"], cwd=sources, env=environment, timeout=1800)
        shutil.copy(next(path for path in build.glob("target/debug/deps/client-*") if not path.suffix), folder / "client")
        shutil.rmtree(build)

    return entry(f"etcd-client-tests-{version}", make) / "client"


# The benchmarks ask for the programs that they compare kv with. The last line of the output is the path.
if __name__ == "__main__":
    folder, name = {"etcd": (newest_etcd, "etcd"), "redis": (redis, "redis-server")}[sys.argv[1]]
    try:
        print(folder() / name)
    except Failure as failure:
        sys.exit(str(failure))
