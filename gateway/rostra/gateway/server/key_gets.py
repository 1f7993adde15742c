"""Gets of single keys and short lists. The views do not have the keys, because a store may have millions: the catalog is asked for each.

Requests that arrive in the same turn of the event loop go to the catalog in one call, after the end of the turn, each with its own token.
So the answer is fresh enough for each of them, and none needs a task. One call is in progress, and the next one gathers meanwhile. A key
that is large or refused is asked for again in a lane of its token, where it holds up or fails nobody else. Lists have lanes of their own,
so that keys do not wait for them. A task takes over a list that is long, or of which the token may see only a part.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from itertools import chain, islice
from typing import Any, Final, Protocol, TypeAlias

from msgspec import Struct

from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_answers import FoundKeys, KeyPrefix
from rostra.common.model.keys import SMALL_VALUE_BYTES, rule_name, rule_prefix
from rostra.common.model.secret import is_secret
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.time_slices import begin_request, may_begin_request
from rostra.common.tracing.steps import TRACES
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request
from rostra.gateway.reads.key_get import KeyGet
from rostra.views.callers import EVERYBODY

MAX_KEYS: Final = 1024
"""Keys in one request to the catalog."""
MAX_KEY_BYTES: Final = 512 * 1024
"""Bytes of all keys and tokens in one request to the catalog."""
LARGE_PAUSE_S: Final = 0.001
"""Long enough for several turns of the event loop, which a message between servers needs."""


class Asker(Protocol):
    """The cycle of a request. A task answers it if the rights of its token have changed."""

    is_gone: bool
    trace: str

    def send(self, answer: Answer) -> None: ...

    def fail(self, error: Exception) -> None: ...

    def answer_in_task(self) -> None: ...


class Asked(Struct, frozen=True):
    """A get that waits for the catalog."""

    cycle: Asker
    get: KeyGet
    request: Request


Wanted: TypeAlias = tuple[bytes | KeyPrefix, str]
"""What is asked for, and the token."""
Waiting: TypeAlias = dict[Wanted, list[Asked]]
Lane: TypeAlias = tuple[Consistency, str | None, type]
"""A consistency, the token of all its gets (None: each has its own), and the type of what they ask for."""


class KeyGets:
    """Collects the gets of one door in batches."""

    def __init__(self, keys: KeyValueClient, spawn: Callable[[Coroutine[Any, Any, None]], object]) -> None:
        self._keys = keys
        self._spawn = spawn
        self._filling: dict[Lane, Waiting] = {}
        """Has each lane for as long as its task runs."""

    def join(self, cycle: Asker, get: KeyGet, request: Request) -> None:
        """Adds an admitted request. Raises ``PermissionDenied`` if its token may not read the key."""
        caller, is_alone = request.rights.caller, not is_secret(request.secret)
        if request.rights is not EVERYBODY:
            if isinstance(get.key, bytes):
                caller.require(Resource.KEY, Level.READ, rule_name(get.key))
            elif not caller.permissions[Resource.KEY].allows_all(rule_prefix(get.key.prefix), Level.READ):
                is_alone = True  # the catalog would say so
        self._add(Asked(cycle, get, request), is_alone=is_alone)

    def _add(self, asked: Asked, *, is_alone: bool) -> None:
        key, secret = asked.get.key, asked.request.secret
        if is_alone and isinstance(key, KeyPrefix):
            asked.cycle.answer_in_task()
            return
        lane = (asked.get.consistency, secret if is_alone else None, type(key))
        if (filling := self._filling.get(lane)) is None:
            filling = self._filling[lane] = {}
            self._spawn(self._ask(lane))
        filling.setdefault((key, secret), []).append(asked)

    async def _ask(self, lane: Lane) -> None:
        """Asks until all are answered, and then for those that came meanwhile."""
        consistency, only_token, _ = lane
        waiting: Waiting = {}
        try:
            while waiting or self._filling[lane]:
                if not waiting:
                    waiting, self._filling[lane] = self._filling[lane], {}
                wanted = _first(waiting)
                keys, tokens = zip(*wanted, strict=True)
                TRACES.set([asked.cycle.trace for name in wanted for asked in waiting[name] if asked.cycle.trace][:MAX_KEYS])
                with acting_for(tokens[0]):
                    found = await self._keys.find(keys, consistency, tokens if only_token is None else ())
                await self._answer(waiting, wanted, found)
                await asyncio.sleep(0)  # pipelined requests join at once, and would hold the loop
        except Exception as error:
            # Requests that came meanwhile would meet the same error, after the same time again.
            for asked in chain(*waiting.values(), *self._filling.pop(lane).values()):
                asked.cycle.fail(error)
        else:
            del self._filling[lane]

    async def _answer(self, waiting: Waiting, wanted: Sequence[Wanted], found: FoundKeys) -> None:
        """Answers the requests for the keys that were found, and removes them from ``waiting``. A large value takes up to 50 ms for
        each request, so heartbeats get their turn in between."""
        for name, result in zip(wanted, found.keys, strict=False):
            is_large = result is not None and result.record is not None and len(result.record.value) > SMALL_VALUE_BYTES
            for asked in waiting.pop(name):
                cycle = asked.cycle
                if is_large:
                    await asyncio.sleep(LARGE_PAUSE_S)
                elif isinstance(name[0], KeyPrefix) and not may_begin_request():
                    await begin_request()
                if cycle.is_gone:
                    continue
                try:
                    if not asked.request.rights.is_current:
                        cycle.answer_in_task()
                    elif result is None:
                        self._add(asked, is_alone=True)
                    else:
                        cycle.send(asked.get.answer(result, found.contact))
                except Exception as error:  # a defect affects only the request that met it, not the others in the batch
                    cycle.fail(error)


def _first(waiting: Waiting) -> list[Wanted]:
    """The keys and tokens for the next request to the catalog: at least one, and as many as it takes."""
    wanted, size = list(islice(waiting, MAX_KEYS)), 0
    for number, (key, secret) in enumerate(wanted):
        size += len(secret) + (len(key) if isinstance(key, bytes) else len(key.prefix) + len(key.separator))
        if size > MAX_KEY_BYTES:
            return wanted[: max(1, number)]
    return wanted
