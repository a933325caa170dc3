"""Runs the test suites of three client libraries and of etcd itself.

Every test must pass, unless expected-failures.txt lists it. A listed test that passes is an error too.
"""

import fnmatch
import os
import re
import shutil
import sys
from xml.etree import ElementTree

import tools
from processes import check, free_port, is_free, output, run, say
from stores import Kv, kv_program


def listed(suite, kind):
    """The patterns for the tests of a suite that are expected to fail (`fails`), or that are not run (`skip`)."""
    rows = [line.split() for line in (tools.HERE / "expected-failures.txt").read_text().splitlines()]
    return [pattern for row in rows if row[:2] == [suite, kind] for pattern in row[2:]]


def matches(name, patterns):
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


def selected(suite, names, options):
    wanted = [name for name in names if re.search(options.only or "", name)]
    kept = [name for name in wanted if not matches(name, listed(suite, "skip"))]
    say(f"{len(kept)} tests run, {len(wanted) - len(kept)} are listed as skipped")
    return kept


def report(suite, results, options):
    """Compares the results, which say for each test whether it has passed, with the list."""
    expected = listed(suite, "fails") if options.store is Kv else []
    failed = [name for name, passed in results.items() if not passed and not matches(name, expected)]
    fixed = [name for name, passed in results.items() if passed and matches(name, expected)]
    say(f"{sum(results.values())} of {len(results)} tests passed")
    check(results, "no test has run")
    check(not failed, f"these tests failed, and are not listed: {' '.join(failed)}")
    check(not fixed, f"these tests passed, but are listed as failing: {' '.join(fixed)}")


def run_logged(processes, name, command, **options):
    """Runs a test program, kills whatever it leaves behind, and returns whether it has succeeded."""
    passed = processes.start(name, command, **options).wait() == 0
    processes.kill(name)
    return passed


def pytest(suite, version, processes, options, arguments, variables):
    sources = shutil.copytree(tools.python_sources(suite, version), processes.folder / "sources")
    results = processes.folder / "results.xml"
    command = [tools.python(suite), "-m", "pytest", "-o", "addopts=", "--timeout=120", f"--junitxml={results}"]
    names = " and ".join([f"({options.only or 'test'})", *(f"not {name}" for name in listed(suite, "skip"))])
    variables = variables | {"PATH": f"{tools.etcd()}:{os.environ['PATH']}"}
    run_logged(processes, "pytest", [*command, "-k", names, *arguments], env=variables, cwd=sources)
    check(results.exists(), "pytest has not started")
    cases = [case for case in ElementTree.parse(results).iter("testcase") if case.find("skipped") is None]
    failed = {case.get("name") for case in cases if any(part.tag in ["failure", "error"] for part in case)}
    report(suite, {case.get("name"): case.get("name") not in failed for case in cases}, options)


def aetcd(processes, options):
    variables = {"TEST_ETCD_HTTP_URL": options.store(processes).urls[0]}
    pytest("aetcd", "1.0.0", processes, options, ["-o", "asyncio_mode=auto", "tests/integration"], variables)


def usual_port():
    """The port that some suites have built in. They delete keys, so they must never reach a store that is in use."""
    check(is_free(2379), "this suite needs the port 2379, which is in use")
    return 2379


def etcd3(processes, options):
    # Some tests find the processes of members by these names.
    store = options.store(processes, ports=[usual_port(), free_port(), free_port()], name="pifpaf")
    variables = {"PYTHON_ETCD_HTTP_URL": store.urls[0], "TEST_ETCD_VERSION": f"v{tools.ETCD}"}
    pytest("etcd3", "0.12.0", processes, options, ["tests/test_etcd3.py"], variables)


def etcd_client(processes, options):
    program = tools.etcd_client_tests("0.21.1")
    options.store(processes, ports=[usual_port()])
    ignored = output([program, "--list", "--format=terse", "--ignored"]).splitlines()
    lines = output([program, "--list", "--format=terse"]).splitlines()
    names = selected("etcd-client", [line.removesuffix(": test") for line in lines if line not in ignored], options)
    command = ["timeout", "60", program, "--exact"]
    report("etcd-client", {name: run_logged(processes, name, [*command, name]) for name in names}, options)


def end_to_end(processes, options):
    """These tests start a program named `etcd` by themselves, at fixed ports from 20000."""
    tests, programs = tools.etcd_tests(), processes.folder / "bin"
    fixtures = tests / "fixtures"
    programs.mkdir()
    (programs / "etcdctl").symlink_to(tools.etcd() / "etcdctl")
    if options.store is Kv:
        launcher = f'exec "{sys.executable}" -B "{tools.HERE / "as_etcd.py"}" "{kv_program()}" "{fixtures}" "$@"'
        (programs / "etcd").write_text(f"#!/bin/sh\n{launcher}\n")
        (programs / "etcd").chmod(0o755)
    else:
        (programs / "etcd").symlink_to(tools.etcd() / "etcd")
    command = [tests / "e2e", "-bin-dir", programs, "-cert-dir", fixtures, "-test.timeout=60s"]
    names = [name for name in run([*command, "-test.list=."]).stdout.split() if name.startswith("Test")]
    variables = {"TMPDIR": processes.folder}
    results = {
        name: run_logged(processes, name, [*command, "-test.v", f"-test.run=^{name}$"], env=variables)
        for name in selected("e2e", names, options)
    }
    report("e2e", results, options)
