"""Gets of single keys. The views do not have the keys, because a store may have millions: the catalog is asked for each of them.

Requests that arrive in the same turn of the event loop go to the catalog together, after the end of the turn. So its answer is fresh enough
for each of them. A catalog in this process answers within the call. For each consistency, one request to a catalog in another process is in
progress, and the next one gathers meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_answers import FoundKey, FoundKeys
from rostra.common.model.keys import rule_name
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.rpc.caller import acting_for
from rostra.common.views.callers import Rights
from rostra.errors import RostraError
from rostra.gateway.http.answer import KEEPS, Answer, Date, encode, error_answer
from rostra.gateway.http.compression import GZIP, LARGE_BYTES, compress, compressed, is_worth_it
from rostra.gateway.reads.key_get import KeyGet
from rostra.gateway.reads.read import Read
from rostra.gateway.server.cycles import ReadyCycle

if TYPE_CHECKING:
    from rostra.gateway.server.door import Connection

MAX_KEYS: Final = 1024
"""Keys in one request to the catalog."""
MAX_KEY_BYTES: Final = 512 * 1024
"""Bytes of all keys in one request to the catalog."""


class Known(NamedTuple):
    """A read with the token of the request, and what it may do."""

    read: Read | KeyGet
    secret: str
    rights: Rights


class KeyCycle(ReadyCycle):
    """A get of a key that the protocol answers."""

    __slots__ = ("_rights", "get", "secret")

    def __init__(self, protocol: Connection, get: KeyGet, connection: bytes, secret: str, rights: Rights) -> None:
        self._protocol = protocol  # without a call of the base class: thousands of these are made in a second
        self._ready_answer = self._cancel = None
        self.connection = connection
        self.response_complete = self.disconnected = False
        self.get = get
        self.secret = secret
        self._rights = rights

    def start(self) -> None:
        get = self.get
        if get.batch is None:
            get.batch = self._protocol.door.key_batch(get.consistency, self._rights)
        get.batch.join(self)

    def answer(self, found: FoundKey, contact: Contact, responses: dict[KeyGet, bytes]) -> None:
        """Answers with the key. ``responses`` are those of the same batch, which equal requests share."""
        get, door = self.get, self._protocol.door
        if not self._rights.is_current:
            self.answer_by(self._ask_again())
            return
        date = door.date.now()
        if self.connection is KEEPS and (response := responses.get(get) or get.kept_response(found, contact, date)):
            self.write(response)
            return
        answer = get.answer(found, contact)
        if get.gzip and is_worth_it(answer.headers, answer.body):
            if len(answer.body) >= LARGE_BYTES:
                self.answer_by(compressed(answer))
                return
            answer = Answer(answer.status, (GZIP, *answer.headers), compress(answer.body))
        if self.connection is not KEEPS:
            self.send_answer(answer)
            return
        response = responses[get] = encode(Answer(answer.status, (*answer.headers, *door.rules.headers), answer.body), date)
        get.keep_response(found, contact, date, response)
        self.write(response)

    async def _ask_again(self) -> Answer:
        """The answer with the present rights of the token."""
        door, get = self._protocol.door, self.get
        while True:
            rights = await door.guard.rights(self.secret)
            check_key(rights, get.key)
            with acting_for(self.secret):
                found = await door.keys.find((get.key,), get.consistency)
            if rights.is_current:
                return get.answer(found.keys[0], found.contact)


def check_key(rights: Rights, key: bytes) -> None:
    """Raises ``PermissionDenied`` if the token may not read the key."""
    rights.caller.require(Resource.KEY, Level.READ, rule_name(key))


Waiting: TypeAlias = dict[bytes, list[KeyCycle]]
"""Requests by key."""


class KeyBatch:
    """Collects the gets of one consistency, of tokens that may see the same. The catalog is asked with one of these tokens."""

    def __init__(
        self, keys: KeyValueClient, consistency: Consistency, spawn: Callable[[Coroutine[Any, Any, None]], object], date: Date
    ) -> None:
        self._keys = keys
        self._consistency = consistency
        self._spawn = spawn
        self._date = date
        self._filling: list[KeyCycle] = []
        self._is_asking = False

    @property
    def is_busy(self) -> bool:
        """Whether requests wait."""
        return self._is_asking or bool(self._filling)

    def join(self, cycle: KeyCycle) -> None:
        """Adds a request."""
        if not self._filling and not self._is_asking:
            asyncio.get_running_loop().call_soon(self._close)
        self._filling.append(cycle)

    def _close(self) -> None:
        if waiting := self._take():
            self._is_asking = True
            self._spawn(self._ask(waiting))

    async def _ask(self, waiting: Waiting) -> None:
        """Asks until all are answered, and then for those that came meanwhile."""
        try:
            while waiting:
                keys = first_keys(waiting)
                with acting_for(_secret(waiting)):
                    found = await self._keys.find(keys, self._consistency)
                _answer(waiting, keys, found)
                waiting = waiting or self._take()
        except Exception as error:
            # Requests that came meanwhile would meet the same error, after the same time again.
            for cycle in (*_all(waiting), *_all(self._take())):
                if isinstance(error, RostraError):
                    cycle.send_answer(error_answer(error))
                else:
                    cycle.fail(error)
        finally:
            self._is_asking = False

    def _take(self) -> Waiting:
        waiting: Waiting = {}
        for cycle in self._filling:
            waiting.setdefault(cycle.get.key, []).append(cycle)
        self._filling = []
        return waiting


def _secret(waiting: Waiting) -> str:
    """The token of the last request, because the first one may be gone."""
    return next(reversed(waiting.values()))[-1].secret


def first_keys(waiting: Waiting) -> list[bytes]:
    """The keys for the next request to the catalog: at least one, and as many as it takes."""
    keys, size = list(islice(waiting, MAX_KEYS)), 0
    for number, key in enumerate(keys):
        size += len(key)
        if size > MAX_KEY_BYTES:
            return keys[: max(1, number)]
    return keys


def _answer(waiting: Waiting, keys: Sequence[bytes], found: FoundKeys) -> None:
    """Answers the requests for the keys that were found, and removes them from ``waiting``."""
    responses: dict[KeyGet, bytes] = {}
    for key, result in zip(keys, found.keys, strict=False):
        for cycle in waiting.pop(key):
            if cycle.disconnected:
                continue
            try:
                cycle.answer(result, found.contact, responses)
            except Exception as error:  # a defect affects only the request that met it, not the others in the batch
                cycle.fail(error)


def _all(waiting: Waiting) -> Iterator[KeyCycle]:
    return chain.from_iterable(waiting.values())
