"""The Python client as programs start, share, stop and misuse it. `tests/tests/clients` runs each case.

Usage: client_programs.py ADDRESS CASE, with one node that is empty.
"""

import asyncio
import copy
import faulthandler
import gc
import itertools
import multiprocessing
import os
import pickle
import signal
import socket
import sys
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from datetime import timedelta
from unittest import mock

import kv_client
from kv_client import Client, Compare, Conflict, Invalid, Step, Unavailable

# The header by which a client knows a node.
NODE_HEADERS = {"kv-api": "1"}
ADDRESS = sys.argv[1]
client = Client(ADDRESS)
strong = client.strong()


@contextmanager
def raises(kind, text):
    try:
        yield
    except kind as error:
        assert text in f"{getattr(error, 'code', '')}: {error}", repr(error)
    else:
        raise AssertionError(f"no {kind.__name__} with {text!r}")


def wait_until(is_met):
    while not is_met():
        time.sleep(0.01)


def in_child(function, *arguments):
    child = multiprocessing.get_context("fork").Process(target=function, args=arguments)
    child.start()
    child.join(60)
    child.kill()
    assert child.exitcode == 0, child.exitcode


def keys_of(event):
    return [record.key for record in event.records]


@contextmanager
def silent_node():
    """Yields the address of a server that never answers, and a function that waits for its next request."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        accepted = []

        def wait_for_request():
            connection, _ = server.accept()
            accepted.append(connection)
            connection.recv(1)
            return connection

        yield f"127.0.0.1:{server.getsockname()[1]}", wait_for_request


def write_and_read(key):
    revision = strong.put(key, key)
    for _ in range(20):
        assert strong.get(key).value == key.encode()
    return revision


def claim_job(name):
    return bool(strong.transact(when=[Compare.absent("job")], then=[Step.put("job", name)]))


def children_have_their_own_sessions_and_connections():
    strong.put("boot", "1")
    keys = [f"key/{number}" for number in range(8)]
    with multiprocessing.get_context("fork").Pool(4, maxtasksperchild=1) as pool:
        revisions = pool.map(write_and_read, keys, chunksize=1)
        claims = pool.map(claim_job, keys, chunksize=1)
    revisions.append(write_and_read("key/parent"))

    assert len(set(revisions)) == 9, revisions
    assert len(list(strong.scan("key/"))) == 9
    assert claims.count(True) == 1, claims


def a_child_does_not_wait_for_a_thread_of_its_parent():
    with silent_node() as (address, wait_for_request), ThreadPoolExecutor() as threads:
        causal = Client(address, timeout=600).causal()
        waiting = threads.submit(causal.get, "key")
        of_parent = wait_for_request()

        def answer(connection):
            headers = "".join(f"{name}: {value}\r\n" for name, value in NODE_HEADERS.items())
            connection.sendall(f"HTTP/1.1 200 OK\r\n{headers}content-length: 1\r\n\r\nv".encode())

        threading.Thread(target=lambda: answer(wait_for_request()), daemon=True).start()
        try:
            in_child(causal.get, "key")
        finally:
            answer(of_parent)
        assert waiting.result().value == b"v"


def a_child_leaves_what_it_inherits_to_its_parent():
    for key in ["data/1", "data/2"]:
        strong.put(key, "")
    scan = strong.scan("data/")
    next(scan)
    lease = strong.lease_in_shard_of("leased", 600)
    strong.transact(then=[Step.put("leased", "", lease=lease.id)])

    for leave in [lambda: None, sys.exit]:
        with Client(ADDRESS) as own, own.strong().watch("news/") as watch:
            with own.strong().lock("lock", lifetime=600, wait=0) as lock:
                child = os.fork()
                if not child:
                    lock.put("news/child", "")
                    assert keys_of(next(watch)) == [b"news/child"]
                    assert [record.key for record in scan] == [b"data/2"]
                    for call in [lease.renew, lease.revoke]:
                        with raises(Invalid, "inherited"):
                            call()
                    leave()
                else:
                    assert os.waitpid(child, 0)[1] == 0
                    lock.put("news/parent", "")
                    assert keys_of(next(watch)) + keys_of(next(watch)) == [b"news/child", b"news/parent"]
        if not child:
            sys.exit()

    assert strong.get("leased").values
    assert [record.key for record in scan] == [b"data/2"]


def copies_have_their_own_sessions_and_connections():
    strong.put("boot", "1")
    for number, duplicate in enumerate([copy.copy, copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value))]):
        with duplicate(client) as other:
            other.strong().put(f"key/{number}/client", "")
        duplicate(strong).put(f"key/{number}/handle", "")
        strong.put(f"key/{number}/original", "")

        causal = client.causal()
        causal.put("comment", str(number))
        assert duplicate(causal).context == causal.context
        assert duplicate(causal).get("comment").value == str(number).encode()
        assert duplicate(Conflict("text", "code")).code == "code"
        with strong.watch() as watch, raises(TypeError, "after=watch.position"):
            duplicate(watch)

    assert len(list(strong.scan("key/"))) == 9


@contextmanager
def interrupted_at(step, interrupt, files=""):
    """Calls `interrupt` at the start or end of a function, where signal handlers run. Yields a list of the calls.

    Only the steps in files whose names end with `files` count.
    """
    steps = itertools.count()
    calls = []

    def count(frame, event, _argument):
        if event in ("call", "c_return") and frame.f_code.co_filename.endswith(files) and next(steps) == step:
            calls.append(step)
            interrupt()

    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(None)


def press_control_c():
    raise KeyboardInterrupt


def an_exception_at_any_step_harms_no_later_call():
    # Python only reports an exception that arrives while it frees an object.
    sys.unraisablehook = lambda _: None
    causal = client.causal()
    for keyspace in [strong, causal]:
        keyspace.put("kept", "kept")
        for step in itertools.count():
            with suppress(KeyboardInterrupt), interrupted_at(step, press_control_c) as calls:
                keyspace.put("interrupted", "")
            assert keyspace.get("kept").value == b"kept"
            keyspace.put("later", str(step))
            assert keyspace.get("later").value == str(step).encode()
            if not calls:
                break
        assert step > 100, step


def an_exception_at_any_step_leaves_no_lock_held():
    sys.unraisablehook = lambda _: None
    for step in itertools.count():
        with suppress(KeyboardInterrupt, kv_client.Error), interrupted_at(step, press_control_c, "_lock.py") as calls:
            with strong.lock(f"lock/{step}", lifetime=5, wait=0):
                pass
        if not calls:
            break

    assert step > 20, step
    wait_until(lambda: not list(strong.scan("lock/")))


def an_exception_at_any_step_loses_no_event():
    sys.unraisablehook = lambda _: None
    with strong.watch() as watch:
        for step in itertools.count():
            key = f"key/{step}".encode()
            strong.put(key, "")
            event = None
            with suppress(KeyboardInterrupt), interrupted_at(step, press_control_c, ("_watch.py", "_wire.py")) as calls:
                event = next(watch)
            strong.put("marker", "")

            assert keys_of(event or next(watch)) == [key]
            assert keys_of(next(watch)) == [b"marker"]
            if not calls:
                break
    assert step > 20, step


def a_signal_handler_can_use_the_client_at_any_step():
    strong.put("boot", "1")
    for step in itertools.count():
        with interrupted_at(step, lambda: strong.put(f"key/{step}/handler", "")) as calls:
            strong.put(f"key/{step}/program", "")
        assert len(list(strong.scan(f"key/{step}/"))) == 1 + len(calls)
        if not calls:
            break
    assert step > 100, step


def an_alarm_ends_a_wait_with_its_own_exception():
    def time_out(_signal, _frame):
        raise TimeoutError("alarm")

    signal.signal(signal.SIGALRM, time_out)
    with silent_node() as (address, _), raises(TimeoutError, "alarm"):
        eventual = Client(address).eventual()
        signal.setitimer(signal.ITIMER_REAL, 0.5)
        eventual.get("key")

    with strong.watch() as watch:
        for key in [b"first", b"second"]:
            with raises(TimeoutError, "alarm"):
                signal.setitimer(signal.ITIMER_REAL, 0.5)
                next(watch)
            strong.put(key, "")
            assert keys_of(next(watch)) == [key]


def a_watch_can_be_closed_while_it_waits():
    def wait_in_thread(threads, watch):
        seen = []
        reading = threads.submit(seen.extend, watch)
        strong.put("key", "")
        wait_until(lambda: seen)
        return reading

    with ThreadPoolExecutor() as threads:
        watch = strong.watch()
        reading = wait_in_thread(threads, watch)
        watch.close()
        reading.result()

        other = Client(ADDRESS)
        reading = wait_in_thread(threads, other.strong().watch())
        other.close()
        with raises(Invalid, "closed"):
            reading.result()

    watch = strong.watch()
    signal.signal(signal.SIGALRM, lambda *_: watch.close())
    signal.setitimer(signal.ITIMER_REAL, 0.5)
    assert list(watch) == []


def a_watch_reports_an_event_that_is_not_json():
    with silent_node() as (address, wait_for_request), ThreadPoolExecutor() as threads:
        opening = threads.submit(Client(address).strong().watch)
        with wait_for_request() as connection:
            connection.sendall(b"HTTP/1.1 200 OK\r\nkv-api: 1\r\ncontent-type: text/event-stream\r\n\r\n")
            connection.sendall(b"id: 1\n\nid: 2\ndata: nonsense\n\n")

            with opening.result() as watch:
                with raises(kv_client.Error, "cannot be read"):
                    next(watch)
                assert watch.position == "1", "the unreadable event must not be skipped"


def a_client_can_be_closed_at_any_step():
    for step in itertools.count(step=3):
        other = Client(ADDRESS)
        other.strong().put("key", "old")
        expected = b"old"
        with suppress(Invalid), interrupted_at(step, other.close) as calls:
            other.strong().put("key", "new")
            expected = b"new"
        assert strong.get("key").value == expected
        other.close()
        if not calls:
            break

    for keyspace in [other.eventual(), other.causal(), other.strong()]:
        for call in [keyspace.get, keyspace.delete, lambda key: next(keyspace.scan(key))]:
            with raises(Invalid, "closed"):
                call("key")
    with raises(Invalid, "closed"):
        other.strong().watch()

    with strong.lock("lock", lifetime=600, wait=0):
        client.close()
        assert Client(ADDRESS).strong().get("lock").values
    assert not Client(ADDRESS).strong().get("lock").values


def threads_and_asyncio_can_share_a_client():
    def increment(old):
        return str(int(old or 0) + 1)

    async def count():
        await asyncio.gather(*(asyncio.to_thread(strong.update, "count", increment) for _ in range(20)))

    asyncio.run(count())
    assert strong.get("count").value == b"20"


def a_lock_stays_held_while_it_is_referenced():
    for enter in [lambda locking: locking.__enter__(), lambda locking: ExitStack().enter_context(locking)]:
        lock = enter(strong.lock("lock", lifetime=600, wait=0))
        gc.collect()
        with raises(Conflict, "another client"), Client(ADDRESS).strong().lock("lock", lifetime=600, wait=0):
            pass
        pickle.loads(pickle.dumps(lock)).put("report", "")

        del lock
        assert not strong.get("lock")


def a_nested_lock_blames_no_other_client():
    with strong.lock("lock", lifetime=600, wait=0):
        with raises(Conflict, "lock_held: this client"), client.strong().lock("lock", lifetime=600, wait=0):
            pass


def a_transaction_refuses_iterators():
    for name, part in [("when", Compare.absent("key")), ("then", Step.put("key", "")), ("otherwise", Step.get("key"))]:
        with raises(TypeError, f"`{name}` must be a list"):
            strong.transact(**{name: iter([part])})
    assert strong.transact(when=(Compare.absent("key"),), then=(Step.put("key", ""),))


def calls_end_although_a_test_has_frozen_the_time():
    def write_meanwhile(_old):
        strong.put("key", "inner")
        return "outer"

    strong.put("key", "old")
    with mock.patch("time.monotonic", return_value=1.0), mock.patch("time.time", return_value=1.0):
        with silent_node() as (address, _), raises(Unavailable, "no_response"):
            Client(address, timeout=0.2).strong().get("key")

        # Nothing listens there any more.
        unreachable = Client(address, timeout=0.2).strong()
        for call in [unreachable.get, unreachable.delete, unreachable.watch]:
            with raises(Unavailable, "no_connection"):
                call("key")

        with strong.lock("lock", lifetime=600, wait=0):
            with raises(Conflict, "lock_held"), strong.lock("lock", lifetime=600, wait=0.2):
                pass
        with raises(Conflict, "condition_failed"):
            Client(ADDRESS, timeout=0.2).strong().update("key", write_meanwhile)


def results_fit_arguments_in_any_form():
    strong.put("jobs/1", "")
    jobs = strong.scan("jobs/")
    assert jobs and not strong.scan("no jobs/")
    assert [job.key for job in jobs] == [b"jobs/1"], "asking whether there are any must use up none"

    lease = strong.lease_in_shard_of("key", timedelta(minutes=10))
    strong.put("id", lease.id)
    for form in [lease, lease.id, int(lease.id), strong.get("id").value]:
        strong.put("key", bytearray(b"1"), lease=form)
        strong.transact(then=[Step.put("other", memoryview(b"1"), lease=form)])
        assert strong.get("key").lease == strong.get("other").lease == lease.id

    with strong.watch("key", current=True) as watch:
        event = next(watch)
    strong.put("key", "2")
    for form in [event, event.id, event.id.encode(), watch.position]:
        with strong.watch("key", after=form) as later:
            assert next(later).records[0].value == b"2"

    causal = client.causal()
    causal.put("comment", "1")
    for form in [causal.context, causal.context.encode(), causal.get("comment").context]:
        assert client.causal(form).get("comment").value == b"1"


def mistakes_get_clear_errors():
    eventual = client.eventual()
    for keyspace in [eventual, strong]:
        keyspace.put("key", "1")
        with raises(TypeError, "DELETE"):
            keyspace.update("key", lambda _: None)
    with raises(TypeError, "DELETE"):
        eventual.replace(eventual.get("key"), None)

    for address in [
        "",
        "db",
        "db:0",
        "db:65536",
        "a..b:1",
        "ftp://db:1",
        "db:1/v1",
        "db:1,",
        "a@db:1",
        "é:1",
        "[..]:1",
    ]:
        with raises(Invalid, "address"):
            Client(address)
    for lifetime in [0, -1, float("nan"), float("inf"), 1e30, 10**400]:
        with raises(ValueError, "lifetime"):
            strong.put("key", "2", lifetime=lifetime)

    mistakes = [
        (TypeError, "127.0.0.1:7101", lambda: Client(None)),
        (TypeError, "127.0.0.1:7101", lambda: Client([("127.0.0.1", 7101)])),
        (TypeError, "timeout", lambda: Client(ADDRESS, timeout="5")),
        (ValueError, "timeout", lambda: Client(ADDRESS, timeout=-1)),
        (Invalid, "token", lambda: Client(ADDRESS, token="a\nb")),
        (Invalid, "ca_file", lambda: Client(ADDRESS, ca_file="/no/such/file")),
        (Invalid, "ca_file", lambda: Client(ADDRESS, ca_file=os.devnull)),
        (Invalid, "context", lambda: client.causal("a\r\nb: c")),
        (Invalid, "context", lambda: client.causal("nonsense").get("key")),
        (TypeError, "str or bytes", lambda: strong.put("key", 2)),
        (TypeError, "str or bytes", lambda: strong.put("key", None)),
        (TypeError, "str or bytes", lambda: strong.scan(None)),
        (TypeError, "lifetime", lambda: strong.put("key", "2", lifetime="5m")),
        (ValueError, "not both", lambda: strong.put("key", "2", lifetime=1, lease="1")),
        (Invalid, "lease", lambda: strong.put("key", "2", lease="1&ttl_ms=1")),
        (kv_client.NotFound, "lease", lambda: strong.put("key", "2", lease="12345")),
        (Invalid, "too_large", lambda: strong.put("key", bytes(100 << 20))),
        (TypeError, "list of Step", lambda: strong.transact(then=Step.delete("key"))),
        (TypeError, "list of Compare", lambda: strong.transact(when=[Step.delete("key")])),
        (ValueError, "revision", lambda: Compare.revision("key", -1)),
        (TypeError, "event", lambda: strong.watch(after=5)),
        (Invalid, "id", lambda: strong.watch(after="nonsense")),
        (ValueError, "not both", lambda: strong.watch(current=True, after="1")),
        (ValueError, "wait", lambda: strong.lock("lock", lifetime=1, wait=-1)),
        (TypeError, "with strong.lock", lambda: bool(strong.lock("lock", lifetime=1, wait=0))),
        (AttributeError, "with strong.lock", lambda: strong.lock("lock", lifetime=1, wait=0).put("key", "2")),
        (TypeError, "decorator", lambda: strong.lock("lock", lifetime=1, wait=0)(print)),
        (TypeError, "list of them", lambda: strong.transact(then=[Step.delete("a") and Step.delete("key")])),
        (ValueError, "time stamp", lambda: strong.put("key", "2", lifetime=time.time() + 60)),
        (TypeError, "to_thread", lambda: kv_client.repeat_if_unknown(asyncio.sleep)),
        (TypeError, "already been made", lambda: strong.transact(then=[strong.put("made", "1")])),
        (TypeError, "compare its `value`", lambda: strong.get("key") == b"1"),
        (ValueError, "every key", lambda: Step.delete_prefix("")),
        (TypeError, "siblings", lambda: eventual.update("key", lambda old: str(int(old or 0) + 1))),
        (TypeError, "already been made", lambda: kv_client.repeat_if_unknown(None)),
    ]
    for kind, text, mistake in mistakes:
        with raises(kind, text):
            mistake()
    assert eventual.get("key").value == strong.get("key").value == b"1"

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        strong.lock("bare", lifetime=1, wait=0)
    assert any("b'bare' was never taken" in str(warning.message) for warning in caught)

    for timeout in [0, 1e300, float("inf")]:
        assert Client(ADDRESS, timeout=timeout).strong().get("key").value == b"1"


# A case that hangs fails, and shows where.
watchdog = threading.Timer(300, lambda: (faulthandler.dump_traceback(), os._exit(1)))
watchdog.daemon = True
watchdog.start()
globals()[sys.argv[2]]()
