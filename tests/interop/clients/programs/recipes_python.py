"""Lock, semaphore and election as Consul's guides describe them, with ``import consul`` (py-consul)."""

import json
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import contextmanager
from typing import Any

import consul

HOST, PORT = sys.argv[1].split(":")
WORKERS, TURNS, SLOTS = 6, 4, 2


def connect() -> Any:
    return consul.Consul(host=HOST, port=int(PORT))


def say(label: str, value: Any) -> None:
    print(label, json.dumps(value, sort_keys=True))


@contextmanager
def session_of(client: Any, lock_delay: int = 0) -> Generator[str]:
    session = client.session.create(ttl=30, lock_delay=lock_delay)
    try:
        yield session
    finally:
        client.session.destroy(session)


def wait_until_free(client: Any, key: str) -> None:
    index = None
    while True:
        index, found = client.kv.get(key, index=index, wait="30s")
        if found is None or "Session" not in found:
            return


@contextmanager
def mutex(client: Any, key: str) -> Generator[None]:
    with session_of(client) as session:
        while not client.kv.put(key, "held", acquire=session):
            wait_until_free(client, key)
        yield
        client.kv.put(key, "", release=session)


@contextmanager
def semaphore(client: Any, prefix: str) -> Generator[None]:
    """Each holder is in the list that the key ``.lock`` has; it changes by compare-and-set only."""
    with session_of(client) as session:
        contender = f"{prefix}/{session}"
        client.kv.put(contender, "", acquire=session)
        index = None
        while True:
            index, keys = client.kv.get(f"{prefix}/", recurse=True, index=index)
            alive = {key["Session"] for key in keys if "Session" in key}
            lock = next((key for key in keys if key["Key"] == f"{prefix}/.lock"), {"ModifyIndex": 0, "Value": b"[]"})
            holders = [holder for holder in json.loads(lock["Value"]) if holder in alive]
            if len(holders) < SLOTS:
                if client.kv.put(f"{prefix}/.lock", json.dumps([*holders, session]), cas=lock["ModifyIndex"]):
                    break
                index = None
        yield
        client.kv.delete(contender)


def work_together(enter: Callable[[Any], Any], slots: int) -> list[int]:
    """How often the workers were inside, and the most that were there at once. The first ones stay until all slots are taken."""
    inside, seen, one_at_a_time, full = 0, Counter[int](), threading.Lock(), threading.Event()

    def work() -> None:
        nonlocal inside
        client = connect()
        for _ in range(TURNS):
            with enter(client):
                with one_at_a_time:
                    inside += 1
                    seen[inside] += 1
                    if inside == slots:
                        full.set()
                full.wait(30)
                time.sleep(0.005)
                with one_at_a_time:
                    inside -= 1

    threads = [threading.Thread(target=work) for _ in range(WORKERS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return [seen.total(), max(seen)]


def elect() -> None:
    """The leader dies; the next one leads after the lock delay, with a greater lock index."""
    client = connect()
    delay_s = 10  # it must still last at the first attempt, also after a stall
    first, second = (client.session.create(name, ttl=120, lock_delay=delay_s) for name in ("first", "second"))
    say("first leads", [client.kv.put("leader", "first", acquire=first), client.kv.put("leader", "second", acquire=second)])
    index, before = client.kv.get("leader")
    died = time.monotonic()
    client.session.destroy(first)
    _, after = client.kv.get("leader", index=index, wait="30s")
    say("nobody leads", ["Session" in after, client.kv.put("leader", "second", acquire=second)])
    while not client.kv.put("leader", "second", acquire=second):
        time.sleep(0.05)
    _, after = client.kv.get("leader")
    say("second leads", [time.monotonic() - died >= delay_s, after["Session"] == second, after["LockIndex"] - before["LockIndex"]])
    client.session.destroy(second)


say("mutex", work_together(lambda client: mutex(client, "mutex"), 1))
say("semaphore", work_together(lambda client: semaphore(client, "places"), SLOTS))
elect()
connect().kv.delete("", recurse=True)
say("left", [connect().session.list()[1], connect().kv.get("", recurse=True)[1]])
