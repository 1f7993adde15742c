"""Clients that change, lock and read a few keys through every server, and a record of each call.

Nothing here belongs to rostra: the same clients ask the real Consul.
"""

import math
import random
import threading
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from types import TracebackType
from typing import Any, Final

from .model import Call, Kind
from .stores import Change, Refused, Seen, Store, Unanswered, Unclear

PAUSE_S: Final = 0.002
AFTER_FAILURE_S: Final = 0.05
END_LIMIT_S: Final = 60.0
REGISTERS: Final = 3
CALLS_OF_A_KEY: Final = 400
"""Then another one takes its place: calls of unknown outcome stay open for ever, and each makes the search longer."""
COUNTER: Final = "counter"
LOCKS: Final = ("lock/a", "lock/b")
DELAYED_LOCK: Final = "lock/delayed"
LOCK_DELAY_S: Final = 1


@dataclass(frozen=True, slots=True)
class Written:
    """An acknowledged write, and its log index."""

    key: str
    value: str | None
    index: int


@dataclass
class Record:
    """Calls and sights of keys, in the order of their end. ``problems`` are answers that nothing here excuses."""

    calls: list[Call] = field(default_factory=list)
    seen: list[Seen] = field(default_factory=list)
    written: list[Written] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    def of(self, key: str, *kinds: Kind) -> list[Call]:
        return [call for call in self.calls if call.key == key and (not kinds or call.kind in kinds)]

    def seen_of(self, key: str) -> list[Seen]:
        return [seen for seen in self.seen if seen.key == key]

    @property
    def keys(self) -> Collection[str]:
        return dict.fromkeys(call.key for call in self.calls)


class Client:
    """One caller, who makes one call after another, each through any of the stores."""

    def __init__(self, name: str, stores: Sequence[Store], modes: Sequence[bool], seed: str, record: Record) -> None:
        self.rng = random.Random(seed)
        self._name = name
        self._stores = stores
        self._modes = modes
        self._record = record
        self._written = 0

    def new_value(self) -> str:
        """One that nobody else writes."""
        self._written += 1
        return f"{self._name}-{self._written}"

    def read(self, key: str, store: Store | None = None) -> Seen:
        """A linearizable read."""
        store, began = store or self._any(), time.monotonic()
        seen = store.read(key, consistent=self.rng.choice(self._modes))
        self._record.calls.append(Call(Kind.READ, key, store.server, began, time.monotonic(), seen.value, session=seen.session))
        self._record.seen.append(seen)
        return seen

    def put(self, key: str) -> bool:
        return self._change(Change(Kind.PUT, key, self.new_value()))

    def put_if_unchanged(self, seen: Seen, value: str) -> bool:
        return self._change(Change(Kind.CAS, seen.key, value, seen.modify_index), seen.value)

    def delete(self, key: str) -> bool:
        return self._change(Change(Kind.DELETE, key))

    def delete_if_unchanged(self, seen: Seen) -> bool:
        return self._change(Change(Kind.DELETE_CAS, seen.key, index=seen.modify_index), seen.value)

    def acquire(self, key: str, session: str) -> bool:
        return self._change(Change(Kind.ACQUIRE, key, self.new_value(), session=session))

    def release(self, key: str, session: str) -> bool:
        return self._change(Change(Kind.RELEASE, key, self.new_value(), session=session))

    def create_session(self, lock_delay_s: int = 0) -> str:
        return self._any().create_session(lock_delay_s)

    def end_session(self, session: str, key: str) -> None:
        """Ends the session, which may hold this key; asks until it is done."""
        began = time.monotonic()
        while True:
            store = self._any()
            try:
                store.end_session(session)
            except Unanswered:
                time.sleep(AFTER_FAILURE_S)
            else:
                break
        self._record.calls.append(Call(Kind.END, key, store.server, began, time.monotonic(), session=session))

    def _change(self, change: Change, expected: str | None = None) -> bool:
        store, began = self._any(), time.monotonic()
        value = None if change.kind in (Kind.DELETE, Kind.DELETE_CAS) else change.value
        ended, done = math.inf, True
        try:
            done, index = store.change(change)
            ended = time.monotonic()
        except Refused:
            ended = began
            raise
        finally:
            if ended > began:
                call = Call(change.kind, change.key, store.server, began, ended, value, expected, change.session, done)
                self._record.calls.append(call)
        if done and index:
            self._record.written.append(Written(change.key, value, index))
        return done

    def _any(self) -> Store:
        return self.rng.choice(self._stores)


type Work = Callable[[Client, int], Any]


class Clients:
    """Threads that work from entering to leaving; then ``record`` has all they did.

    ``modes`` says which reads are linearizable: only consistent ones, or default ones too.
    """

    def __init__(self, stores: Sequence[Store], seed: int, modes: Sequence[bool]) -> None:
        self.record = Record()
        self._stores = stores
        self._make = lambda name: Client(name, stores, modes, f"{seed}/{name}", self.record)
        self._stop = threading.Event()
        work: Sequence[Work] = [_use_registers] * 3 + [_count] * 2 + [_use_locks] * 3 + [_use_delayed_lock] * 2
        self._threads = [threading.Thread(target=self._run, args=(each, f"c{number}"), daemon=True) for number, each in enumerate(work)]

    def __enter__(self) -> Clients:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join(END_LIMIT_S)
        if error is None:
            assert not any(thread.is_alive() for thread in self._threads)
            assert not self.record.problems, self.record.problems[:10]

    def read_all(self) -> None:
        """Every key, through every store."""
        client = self._make("last")
        for key in self.record.keys:
            for store in self._stores:
                client.read(key, store)

    def _run(self, work: Work, name: str) -> None:
        client, turn = self._make(name), 0
        while not self._stop.is_set():
            turn += 1
            try:
                work(client, turn)
            except Unanswered:
                self._stop.wait(AFTER_FAILURE_S)  # to be expected of a server that is killed
            except Unclear as error:
                self.record.problems.append(str(error))
            self._stop.wait(PAUSE_S)


def _use_registers(client: Client, turn: int) -> None:
    """Values that are written, replaced if unchanged, deleted and read."""
    key = f"register/{client.rng.randrange(REGISTERS)}/{turn // CALLS_OF_A_KEY}"
    seen = client.read(key)
    changes: Sequence[Callable[[], bool]] = (
        lambda: client.put(key),
        lambda: client.put_if_unchanged(seen, client.new_value()),
        lambda: client.delete(key),
        lambda: client.delete_if_unchanged(seen),
    )
    client.rng.choices(changes, (4, 4, 1, 1))[0]()


def _count(client: Client, _: int) -> None:
    """Adds one to the counter; its value has a name too, so that no two are the same."""
    seen = client.read(COUNTER)
    client.put_if_unchanged(seen, f"{count_of(seen) + 1} {client.new_value()}")


def count_of(seen: Seen) -> int:
    return int(seen.value.split()[0]) if seen.value else 0


def _use_locks(client: Client, _: int) -> None:
    """Takes a lock with a session of its own, and gives it back or ends the session; others write to the key all the same."""
    key = client.rng.choice(LOCKS)
    session = client.create_session()
    try:
        if client.acquire(key, session):
            client.read(key)
            if client.rng.random() < 0.5:
                client.release(key, session)
        elif client.rng.random() < 0.2:
            client.put(key)
    finally:
        client.end_session(session, key)


def _use_delayed_lock(client: Client, _: int) -> None:
    """Takes the lock whose delay applies when a session ends that holds it."""
    session = client.create_session(LOCK_DELAY_S)
    try:
        while not client.acquire(DELAYED_LOCK, session):
            time.sleep(AFTER_FAILURE_S)
        client.read(DELAYED_LOCK)
    finally:
        client.end_session(session, DELAYED_LOCK)
