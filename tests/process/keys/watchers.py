"""Watchers of keys that go from server to server, and a baton that shows whether one of them misses a change.

The baton is a key. Its writer writes a number, and the next one only when every watcher has seen it. So each change is, for a while, the
last one, and no later change can wake a watcher that missed it.
"""

import random
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from types import TracebackType
from typing import Final, Protocol

import grpc
import httpx

from rostra.v1 import keys_pb2
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.support.pressure import stretched

from ..harness.http import PLAIN
from ..harness.machines import Machine
from .clients import AFTER_FAILURE_S, END_LIMIT_S, Written
from .model import Kind
from .stores import CHANNEL_OPTIONS, Change, Store, Unanswered, Unclear, rpc_errors, seen_in

BATON: Final = "baton"
WAIT_S: Final = 300
"""Longer than any test: a blocking query ends by a change, or with its server."""
SEEN_LIMIT_S: Final = 20.0
"""How long all watchers may take to see a change, servers that are stopped meanwhile included."""


class Watcher(Protocol):
    """Follows the baton until it is closed. ``number`` is the newest that it saw."""

    number: int

    def follow(self, server: Machine) -> None:
        """Watches through this server until it fails, and goes on from where the last one failed."""

    def close(self) -> None: ...


class BlockingQueries:
    """``GET /v1/kv/baton?index=…`` again and again, with the index of the last response, whichever server gave it."""

    def __init__(self) -> None:
        self.number = 0
        self._index = 0
        self._http = httpx.Client(timeout=httpx.Timeout(3.0, read=WAIT_S), **PLAIN)

    def follow(self, server: Machine) -> None:
        url = f"http://{server.http}/v1/kv/{BATON}?index={self._index}&wait={WAIT_S}s"
        try:
            response = self._http.get(url)
        except httpx.HTTPError as error:
            raise Unanswered from error
        except RuntimeError as error:
            if self._http.is_closed:  # by another thread, just before this request
                raise Unanswered from error
            raise
        if response.status_code >= httpx.codes.INTERNAL_SERVER_ERROR:
            raise Unanswered(response.text)
        seen, self._index = seen_in(BATON, response), int(response.headers["X-Consul-Index"])
        _advance(self, int(seen.value or 0))

    def close(self) -> None:
        self._http.close()


@dataclass
class Stream:
    """WatchKeys over all keys, resumed on any server after the last position.

    ``changes`` are the changes that came, by key and log index. ``skipped`` are ranges of the log that a server no longer had: it sent the
    present keys instead.
    """

    number: int = 0
    changes: dict[tuple[str, int], str | None] = field(default_factory=dict)
    skipped: list[tuple[int, int]] = field(default_factory=list)
    present: dict[str, str] = field(default_factory=dict)
    _position: keys_pb2.WatchPosition | None = None
    _call: grpc.Future | None = None
    _is_closed: bool = False

    def follow(self, server: Machine) -> None:
        with grpc.insecure_channel(f"{server.host}:{server.ports.grpc}", CHANNEL_OPTIONS) as channel, rpc_errors(server.name):
            request = keys_pb2.WatchKeysRequest(with_prefix=True, after=self._position)
            self._call = KeyValueServiceStub(channel).WatchKeys(request)
            if self._is_closed:
                self._call.cancel()
            series: dict[str, str] | None = None
            for message in self._call:
                if message.present:
                    series = {} if series is None else series
                    series |= {record.key.decode(): record.value.decode() for record in message.changed}
                    if message.more:
                        continue  # not a position to resume from before the whole series is here
                    self.skipped.append((self._position.index if self._position else 0, message.position.index))
                    self.present, series = series, None
                else:
                    self.apply(message)
                self._position = message.position
                _advance(self, int(self.present.get(BATON, 0)))

    def apply(self, message: keys_pb2.WatchKeysResponse) -> None:
        """Takes one change."""
        index = message.position.index
        if self._position is not None and index < self._position.index:
            raise Unclear(f"a watch goes back from {self._position.index} to {index}")
        for record in message.changed:
            self.present[record.key.decode()] = self.changes[record.key.decode(), index] = record.value.decode()
        for key in message.removed:
            self.present.pop(key.decode(), None)
            self.changes[key.decode(), index] = None

    def missed(self, written: Sequence[Written]) -> list[Written]:
        """Acknowledged values that this watch neither saw nor could know from a later series of present keys."""
        return [
            each
            for each in written
            if each.value is not None  # to delete a key that does not exist is no change
            and self.changes.get((each.key, each.index)) != each.value
            and not any(low < each.index <= high for low, high in self.skipped)
        ]

    def close(self) -> None:
        self._is_closed = True
        if self._call is not None:
            self._call.cancel()


def _advance(watcher: Watcher, number: int) -> None:
    if number < watcher.number:
        raise Unclear(f"{type(watcher).__name__} goes back from {watcher.number} to {number}")
    watcher.number = number


class Baton:
    """Writes the baton and runs the watchers, from entering to leaving."""

    def __init__(self, servers: Sequence[Machine], stores: Sequence[Store], watchers: Sequence[Watcher], seed: int) -> None:
        self.number = 0
        self.problems: list[str] = []
        self._servers, self._stores, self._watchers, self._seed = servers, stores, watchers, seed
        self._stop = threading.Event()
        work: Sequence[Callable[[], None]] = [self._write, *(self._watching(each, number) for number, each in enumerate(watchers))]
        self._threads = [threading.Thread(target=each, daemon=True) for each in work]

    def __enter__(self) -> Baton:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        """All servers must run: the last number must come to every watcher too."""
        self._stop.set()
        self._threads[0].join(END_LIMIT_S)
        for watcher in self._watchers:
            watcher.close()
        if error is None:
            assert not self.problems, self.problems

    def _write(self) -> None:
        rng = random.Random(f"{self._seed}/baton")
        is_last = False
        while not is_last and not self.problems:
            is_last = self._stop.is_set()  # so the watchers also see whatever was written before the end
            self.number += 1
            while not self._is_written(rng.choice(self._stores)) and not self.problems:
                time.sleep(AFTER_FAILURE_S)
            until = time.monotonic() + stretched(SEEN_LIMIT_S)
            while any(watcher.number < self.number for watcher in self._watchers):
                if time.monotonic() > until:
                    seen = [f"{type(watcher).__name__} {watcher.number}" for watcher in self._watchers]
                    self.problems.append(f"{self.number} was not seen in time: {seen}")
                    return
                time.sleep(0.001)

    def _is_written(self, store: Store) -> bool:
        try:
            return store.change(Change(Kind.PUT, BATON, str(self.number)))[0]
        except Unanswered:
            return False
        except Unclear as error:
            self.problems.append(str(error))
            return False

    def _watching(self, watcher: Watcher, number: int) -> Callable[[], None]:
        def run() -> None:
            rng = random.Random(f"{self._seed}/watcher {number}")
            while self._threads[0].is_alive():
                try:
                    watcher.follow(rng.choice(self._servers))
                except Unanswered:
                    time.sleep(AFTER_FAILURE_S)
                except Unclear as error:
                    self.problems.append(str(error))
                    return

        return run
