"""Programs that fork at a difficult moment. The arguments are the name of a function, and any of these options:

``gevent``    threads are greenlets, which survive a fork
``no-hooks``  the fork runs none of Python's hooks, as under uWSGI
"""

import sys

if "gevent" in sys.argv:
    from gevent import monkey

    monkey.patch_all()

import asyncio
import atexit
import ctypes
import gc
import io
import logging
import os
import queue
import socket
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing
from types import SimpleNamespace
from typing import Any

import rostra.client
from rostra.client import ClientError, OutcomeUnknown, Service
from rostra.client.sync import Client, registered

client = Client(timeout=None)
KEY = f"forks/{os.getpid()}/"


def in_child(work: Callable[[], object]) -> None:
    """Runs ``work`` in a forked child, and asserts that it succeeds."""
    child = fork_without_hooks() if "no-hooks" in sys.argv else os.fork()
    if child == 0:
        try:
            work()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0


def fork_without_hooks() -> int:
    child: int = ctypes.PyDLL(None).fork()
    if child == 0 and "gevent" in sys.argv:
        sys.modules["gevent"].reinit()
    return child


def in_thread(work: Callable[[], object]) -> Future[object]:
    """Returns the future result of ``work``, or its exception as the result."""
    outcome: Future[object] = Future()

    def run() -> None:
        try:
            outcome.set_result(work())
        except Exception as error:
            outcome.set_result(error)
        threading.Event().wait()  # gevent prints an error if an inherited thread ends

    threading.Thread(target=run, daemon=True).start()
    return outcome


def imitate_uwsgi(*, has_threads: bool) -> None:
    master = os.getpid()
    module: Any = SimpleNamespace(has_threads=has_threads, masterpid=lambda: master, worker_id=lambda: int(os.getpid() != master))
    sys.modules["uwsgi"] = module


def follow_a_setting() -> None:
    for value in ("one", "two"):
        client.keys.put(KEY + "a", value)
        while client.keys.settings(KEY).get("a") != value:
            pass


def uwsgi_master_keeps_a_thread_only_while_it_holds_a_lock() -> None:
    imitate_uwsgi(has_threads=True)
    follow_a_setting()
    with client.lock(KEY + "lock"):
        assert threading.active_count() == 2
    assert threading.active_count() == 1
    in_child(follow_a_setting)


def child_warns_if_python_has_missed_the_fork() -> None:
    def child() -> None:
        follow_a_setting()
        assert "--lazy-apps" in log.getvalue()

    log = io.StringIO()
    logging.basicConfig(stream=log)
    client.keys.get(KEY)
    in_child(child)


def uwsgi_worker_without_threads_reads_current_values() -> None:
    def child() -> None:
        for value in "abc":
            client.keys.put(KEY + "a", value)
            assert client.keys.settings(KEY)["a"] == value
            assert threading.active_count() == 1

    imitate_uwsgi(has_threads=False)
    in_child(child)


def watch_continues_with_what_has_changed() -> None:
    changes: queue.Queue[rostra.client.KeyChange] = queue.Queue()

    def watch() -> None:
        for change in client.keys.watch(KEY):
            changes.put(change)

    def expect_the_deletion() -> None:
        while not (change := changes.get()).removed:
            assert not change.added
        assert (change.added, [entry.key for entry in change.removed]) == ((), [KEY + "a"])

    def child() -> None:
        client.keys.delete(KEY + "a")
        expect_the_deletion()

    client.keys.put(KEY + "a", "")
    client.keys.put(KEY + "b", "")
    in_thread(watch)
    changes.get()
    in_child(child)
    expect_the_deletion()


def call_in_progress_ends_only_in_the_child() -> None:
    import httpx

    from rostra.client.httpx import Transport

    def child() -> None:
        assert isinstance(write.result(), OutcomeUnknown)
        assert isinstance(request.result(), httpx.ConnectError)

    with socket.create_server(("127.0.0.1", 0)) as server:
        slow = Client(f"127.0.0.1:{server.getsockname()[1]}", timeout=None)
        write = in_thread(lambda: slow.keys.put("a", ""))
        with closing(server.accept()[0]) as connection:
            request = in_thread(lambda: httpx.Client(transport=Transport(slow), timeout=None).get("http://shop/"))
            with closing(server.accept()[0]):
                in_child(child)
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue")
                assert write.result() is True


def lock_is_lost_only_in_the_child() -> None:
    def child() -> None:
        lock.lost()
        assert not lock.is_held
        assert "gevent" not in sys.argv or lost.result() is None

    with client.lock(KEY) as lock:
        lost = in_thread(lock.lost)
        client.keys.get(KEY)
        in_child(child)
        assert lock.is_held
        assert not lost.done()


def registration_stays_with_the_parent() -> None:
    service = Service("forked", port=80)

    def child() -> None:
        assert isinstance(in_thread(lambda: registration.update(service)).result(), ClientError)
        registration.__exit__()

    with registered(service, timeout=None) as registration:
        in_child(child)
        registration.update(service)


def child_does_not_keep_a_worker_registered() -> None:
    import gevent

    from rostra.client.serving.presence import Presence
    from rostra.client.serving.registration import Registration

    processes: queue.Queue[int] = queue.Queue()

    def listening() -> list[socket.socket]:
        processes.put(os.getpid())
        return []

    def child() -> None:
        gevent.wait()  # returns when no timer is left
        assert os.getpid() not in processes.queue

    Presence(Registration.of("forked", 0, 10, None), listening)
    processes.get()
    in_child(child)


def transport_works_although_a_vanished_thread_was_using_it() -> None:
    from rostra.client.httpx import Transport

    transport = Transport()
    is_inside = threading.Event()

    def stall(frame: Any, *_: object) -> None:
        if frame.f_code.co_name == "_forget_foreign_pools":
            is_inside.set()
            threading.Event().wait()

    threading.setprofile(stall)
    in_thread(transport.close)
    is_inside.wait()
    in_child(transport.close)


def first_calls_are_concurrent_after_a_late_patch() -> None:
    def child() -> None:
        from gevent import joinall, monkey, spawn

        monkey.patch_all()
        joinall([spawn(client.keys.get, KEY) for _ in range(3)], raise_error=True)

    client.keys.get(KEY)
    in_child(child)


def daemon_closes_all_descriptors() -> None:
    def daemon() -> None:
        follow_a_setting()
        gc.collect()
        follow_a_setting()

    def session_leader() -> None:
        os.closerange(3, 1024)
        in_child(daemon)

    follow_a_setting()
    in_child(session_leader)


def async_child_leaves_the_connections_of_its_parent() -> None:
    other = rostra.client.Client(timeout=None)
    with asyncio.Runner() as runner:
        runner.run(other.keys.get(KEY))
        in_child(lambda: runner.run(other.close()))
        runner.run(other.keys.get(KEY))


def child_has_the_last_known_settings_during_an_outage() -> None:
    def child() -> None:
        settings = cut_off.keys.settings("")
        assert (dict(settings), settings.is_old) == ({"a": "1"}, True)

    body = b'[{"Key": "a", "Value": "MQ==", "Flags": 0, "CreateIndex": 1, "ModifyIndex": 1, "LockIndex": 0}]'
    with socket.create_server(("127.0.0.1", 0)) as server:
        cut_off = Client(f"127.0.0.1:{server.getsockname()[1]}", timeout=None)
        loaded = in_thread(lambda: cut_off.keys.settings(""))
        with closing(server.accept()[0]) as connection:
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
            loaded.result()
    # The watch logs the outage. If Python forks while a thread writes to stderr, the child inherits the stream's lock, and hangs.
    while not cut_off.keys.settings("").is_old:
        pass
    in_child(child)


def exit_handler_resolves_a_host_name() -> None:
    by_name = Client(f"localhost:{os.environ['CONSUL_HTTP_ADDR'].rpartition(':')[2]}")
    client.keys.get(KEY)
    atexit.register(by_name.keys.get, KEY)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
