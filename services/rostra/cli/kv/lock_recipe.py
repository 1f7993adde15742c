"""Locks made of keys and sessions, in the form that ``consul lock`` and the Go client of Consul use, so that all of them can share one.

A ``Session`` is alive while it is renewed. A ``Mutex`` or a ``Semaphore`` is held by a session::

    store = KeyStore(api)
    session = Session.create(api, "nightly backup")
    lock = Mutex(store, "locks/backup", session.id)
    lock.acquire(on_wait=lambda: print("taken, waiting"))
    ...                      # the work, while session.renew() is called every RENEW_INTERVAL_S
    lock.release()
    lock.clean_up()
    session.destroy()

Everything blocks, and raises the errors of ``Api``. https://developer.hashicorp.com/consul/docs/dynamic-app-config/sessions
"""

import json
import posixpath
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar, Final, Self

from rostra.cli.http_api import SERVER_ERROR, Api, Refused, path_of
from rostra.cli.kv.key_store import KeyStore, KeyValue, PutResult
from rostra.errors import Conflict, RostraError

TTL_S: Final = 15
"""The TTL of the session. Without a renewal, it expires after one to two TTLs."""
RENEW_INTERVAL_S: Final = TTL_S / 6
"""Kept short, because an outage can start just before a renewal. A lock survives an outage of the TTL minus this interval."""
RENEW_TIMEOUT_S: Final = TTL_S / 3
"""Short enough that a hanging connection leaves time for another attempt."""
RETRY_S: Final = 1.0
"""The pause before retrying a failed request, or a lock whose remaining lock delay is unknown."""
WAIT: Final = {"wait": f"{TTL_S}s"}
"""How long one read waits for a change."""


class Session:
    """A session of the agent's node. It is destroyed with the node, or when it is not renewed."""

    def __init__(self, api: Api, session_id: str) -> None:
        self._api = api
        self.id = session_id

    @classmethod
    def create(cls, api: Api, name: str, behavior: str = "release") -> Self:
        """Creates a session. ``behavior`` decides what happens to its locked keys when it is destroyed: ``release`` or ``delete``."""
        doing = "Lock acquisition failed: failed to create session"
        body = json.dumps({"Name": name, "TTL": f"{TTL_S}s", "Behavior": behavior}).encode()
        return cls(api, json.loads(api.request("PUT", "/v1/session/create", doing, body=body).body)["ID"])

    def renew(self) -> None:
        """Renews the session. Raises ``Refused`` with the code 404 if it no longer exists."""
        self._api.request("PUT", path_of("session", "renew", self.id), "renewing the session", timeout_s=RENEW_TIMEOUT_S)

    def destroy(self) -> None:
        self._api.request("PUT", path_of("session", "destroy", self.id), "destroying the session")


class Lock(ABC):
    """The base class of ``Mutex`` and ``Semaphore``. A failed read is retried up to ``retries`` times, ``RETRY_S`` apart."""

    behavior: ClassVar[str]
    """The ``behavior`` with which the session must be created."""
    key: str

    def __init__(self, store: KeyStore, session: str, retries: int = 3) -> None:
        self._store = store
        self._session = session
        self._retries = retries
        self._claiming = threading.Lock()
        """Held during each write of ``acquire``, and during the release."""
        self._is_released = False
        self.was_held = False
        """Whether the session has held the lock at any time."""

    @abstractmethod
    def acquire(self, on_wait: Callable[[], None]) -> None:
        """Returns when the session holds the lock. Calls ``on_wait`` after each try that found it taken or delayed. Raises ``Conflict`` if
        the keys are used for something else, or if ``release`` was called."""

    def release(self) -> None:
        """Releases the lock, if the session holds it.

        If ``acquire`` runs in another thread, waits for its write in flight and prevents further ones. Otherwise the lock could be acquired
        after this release, and destroying the session would then start a lock delay.
        """
        self._is_released = True
        with self._claiming:
            self._release()

    @abstractmethod
    def _release(self) -> None: ...

    @abstractmethod
    def clean_up(self) -> bool:
        """Deletes the key of the lock, unless others use it. Returns whether it is gone."""

    @abstractmethod
    def _is_held(self, index: int) -> tuple[bool, int]:
        """Blocks until the keys have changed since ``index``. Returns whether the session holds the lock, and the new index."""

    def wait_until_lost(self) -> None:
        """Returns when the session does not hold the lock any more. Raises an error if that is unknown."""
        is_held, index = True, 0
        while is_held:
            is_held, index = self._is_held(index)

    def _claim(self, key: str, value: bytes, query: Mapping[str, str]) -> PutResult:
        """Writes a key for ``acquire``. Raises ``Conflict`` after ``release`` has been called."""
        with self._claiming:
            if self._is_released:
                raise Conflict("the lock was already released")
            written = self._store.put(key, value, query)
            self.was_held |= written.is_done and key == self.key
            return written

    def _read_as_waiter(self, key: str, index: int, query: Mapping[str, str], on_wait: Callable[[], None]) -> tuple[int, list[KeyValue]]:
        """Like ``_read``, but outlasts an outage of the servers, because a waiter has nothing to lose in it."""
        while True:
            try:
                return self._read(key, index, query)
            except Refused as error:
                if error.code != SERVER_ERROR:
                    raise
            index = 0
            on_wait()
            time.sleep(RETRY_S)

    def _read(self, key: str, index: int, query: Mapping[str, str]) -> tuple[int, list[KeyValue]]:
        for _ in range(self._retries):
            try:
                return self._store.read(key, index, query)
            except RostraError:
                index = 0  # the next response may come from another server
                time.sleep(RETRY_S)
        return self._store.read(key, index, query)


class Mutex(Lock):
    """One holder: the session that has locked the key ``PREFIX/.lock``."""

    FLAGS: Final = 0x2DDCCBC058A50C18
    """The flags value that identifies the key as a mutex, so that an ordinary key is not mistaken for one."""
    behavior = "release"

    def __init__(self, store: KeyStore, prefix: str, session: str, retries: int = 3) -> None:
        super().__init__(store, session, retries)
        self.key = key_under(prefix, ".lock")

    def acquire(self, on_wait: Callable[[], None]) -> None:
        index = 0
        is_refused = False
        while True:
            index, records = self._read_as_waiter(self.key, index, WAIT, on_wait)
            holder = records[0].session if records else ""
            if records and records[0].flags != self.FLAGS:
                raise Conflict("Existing key does not match lock use")
            if holder not in ("", self._session):
                is_refused = False
                on_wait()
                continue
            if is_refused:  # free but refused: its last holder has died, and the lock delay is running
                time.sleep(RETRY_S)
            written = self._claim(self.key, b"", {"acquire": self._session, "flags": str(self.FLAGS)})
            if written.is_done:
                return
            on_wait()
            time.sleep(written.free_in_s)
            is_refused, index = not written.free_in_s, 0

    def _is_held(self, index: int) -> tuple[bool, int]:
        index, records = self._read(self.key, index, {"consistent": ""})
        return bool(records) and records[0].session == self._session, index

    def _release(self) -> None:
        self._store.put(self.key, b"", {"release": self._session, "flags": str(self.FLAGS)})

    def clean_up(self) -> bool:
        record = self._store.get(self.key)
        return record is None or (not record.session and self._store.delete(self.key, {"cas": str(record.modify_index)}))


class Semaphore(Lock):
    """Up to ``limit`` holders, which are listed in the key ``PREFIX/.lock``.

    Each contending session locks its own key ``PREFIX/SESSION``, which is deleted together with the session.
    """

    FLAGS: Final = 0xE0F69A2BAA414DE0
    behavior = "delete"

    def __init__(self, store: KeyStore, prefix: str, session: str, limit: int, retries: int = 3) -> None:
        super().__init__(store, session, retries)
        self.key = key_under(prefix, ".lock")
        self._prefix = key_under(prefix, "")
        self._contender = key_under(prefix, session)
        self._limit = limit

    def acquire(self, on_wait: Callable[[], None]) -> None:
        index = 0
        self._claim(self._contender, b"", {"acquire": self._session, "flags": str(self.FLAGS)})
        while True:
            index, records = self._read_as_waiter(self._prefix, index, {"recurse": "", **WAIT}, on_wait)
            lock, holders = self._live_holders(records)
            if len(holders) >= self._limit:
                on_wait()
                continue
            if self._claim(self.key, *self._cas_write(lock, holders | {self._session})).is_done:
                return
            index = 0  # another contender changed the key first

    def _is_held(self, index: int) -> tuple[bool, int]:
        index, records = self._read(self._prefix, index, {"recurse": "", "consistent": ""})
        return self._session in self._live_holders(records)[1], index

    def _release(self) -> None:
        while True:
            lock = self._store.get(self.key)
            holders = self._holders(lock)
            if self._session not in holders or self._store.put(self.key, *self._cas_write(lock, holders - {self._session})).is_done:
                break
        self._store.delete(self._contender)

    def clean_up(self) -> bool:
        _, records = self._store.read(self._prefix, query={"recurse": ""})
        lock = next((record for record in records if record.key == self.key), None)
        if any(record.session for record in records):
            return False
        return lock is None or self._store.delete(self.key, {"cas": str(lock.modify_index)})

    def _live_holders(self, records: Sequence[KeyValue]) -> tuple[KeyValue | None, set[str]]:
        """Returns the record of the lock key, and those of its holders whose sessions still exist."""
        lock = next((record for record in records if record.key == self.key), None)
        return lock, self._holders(lock) & {record.session for record in records}

    def _holders(self, lock: KeyValue | None) -> set[str]:
        """Returns the holders that the key lists. Raises ``Conflict`` if it is not a semaphore, or has a different limit."""
        if lock is None:
            return set()
        if lock.flags != self.FLAGS:
            raise Conflict("Existing key does not match semaphore use")
        try:
            document: Any = json.loads(lock.value)
            limit, holders = document["Limit"], set(document.get("Holders") or ())
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            raise Conflict(f"lock decoding failed: {error}") from None
        if limit != self._limit:
            raise Conflict(f"semaphore limit conflict (lock: {limit}, local: {self._limit})")
        return holders

    def _cas_write(self, lock: KeyValue | None, holders: set[str]) -> tuple[bytes, Mapping[str, str]]:
        """Returns the value and the query for a check-and-set write of the holders."""
        value = json.dumps({"Limit": self._limit, "Holders": dict.fromkeys(sorted(holders), True)}, separators=(",", ":"))
        return value.encode(), {"cas": str(lock.modify_index if lock else 0), "flags": str(self.FLAGS)}


def key_under(prefix: str, name: str) -> str:
    """Returns the key ``PREFIX/NAME``, with exactly one slash between all parts."""
    return posixpath.join(posixpath.normpath(prefix.strip("/") or "."), name).removeprefix("./")
