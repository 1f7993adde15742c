"""Serves *small reads* without a view or a task: keys, short lists of keys, and the first reads of a service or node
(docs/architecture.md).

The catalog selects the records with the token's permissions, and the read's *template*, which holds its route and query options, renders
them. If the catalog is in this process and fresh enough, this is a synchronous call. Otherwise it takes one round trip. A service or node
is then a one-shot read of the hub, which keeps the result for an outage. The key reads of one event loop iteration share one call.

Reads that turn out to be large, or are denied, fall back to a task.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any, Final, Protocol, TypeAlias

from msgspec import Struct

from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import start_request, try_start_request
from rostra.common.model.consistency import Consistency
from rostra.common.model.key_responses import FoundKey, FoundKeys, KeyPrefix
from rostra.common.model.keys import rule_name, rule_prefix
from rostra.common.model.small_reads import FoundEntries, InProcessReads
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.keys import KeyValueClient
from rostra.common.rpc.caller import acting_for
from rostra.common.tracing.steps import TRACES, is_recording
from rostra.errors import PermissionDenied, RostraError
from rostra.gateway.api.kv.key_requests import plain_key
from rostra.gateway.http.response import HttpResponse
from rostra.gateway.reads.large_lists import is_for_size
from rostra.gateway.reads.plain import LONGEST_NAME, Form, KeyForm, NameForm
from rostra.gateway.reads.reads import Reads
from rostra.gateway.reads.slices import SMALL
from rostra.gateway.server.router import Head
from rostra.views import one_shot_view as first
from rostra.views.access.callers import EVERYBODY, RecoveryPermissions, TokenPermissions
from rostra.views.metrics import count_request
from rostra.views.reader import Reading
from rostra.views.reads.topic_resolver import is_node_id

MAX_KEYS: Final = 1024
"""Maximum number of keys in one call."""
MAX_KEY_BYTES: Final = 512 * 1024
"""Maximum bytes of all keys and tokens in one call."""
MAX_VIEWED_KEYS: Final = 2048
VIEWED_BYTES: Final = 2048
"""A key that is larger than this, including its value, gets no view."""


class Asker(Protocol):
    """The part of a request's ``RequestCycle`` that this module uses."""

    head: Head
    is_gone: bool
    trace: str

    def send(self, response: HttpResponse) -> None: ...

    def fail(self, error: Exception) -> None: ...

    def serve_in_task(self) -> None: ...


class _PendingKeyRead(Struct, frozen=True):
    """A read of keys that waits for the catalog."""

    cycle: Asker
    form: KeyForm
    permissions: TokenPermissions


_KeyQuery: TypeAlias = tuple[bytes | KeyPrefix, str]
"""The requested key or prefix, and the token."""
_Batch: TypeAlias = dict[_KeyQuery, list[_PendingKeyRead]]
_Line: TypeAlias = tuple[Consistency, bool]
"""Identifies a queue of batches by its consistency and whether it has lists. Lists have their own queues, so that single keys do not wait
behind them."""


class PlainReads:
    """The small reads of one listener. ``in_process`` is the catalog, if it is in this process."""

    def __init__(
        self,
        reads: Reads,
        keys: KeyValueClient,
        in_process: InProcessReads | None,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        read_hint: Callable[[], object],
    ) -> None:
        self._reads = reads
        self._reader = reads.reader
        self._keys = keys
        self._in_process = in_process
        self._spawn = spawn
        self._filling: dict[_Line, _Batch] = {}
        """The next batch of each queue that has a call in progress."""
        self._read_hint = read_hint
        self._reads_of: dict[object, int] = {}

    def start(self, cycle: Asker, form: Form, secret: str, permissions: TokenPermissions) -> bool:
        """Serves a request, now or later. Returns False, and does nothing, if it needs a view or a task. Raises ``PermissionDenied``."""
        if isinstance(form, KeyForm):
            return self._read_keys(cycle, form, secret, permissions)
        return self._read_name(cycle, form, secret, permissions)

    # A service or node

    def name_now(self, form: NameForm, name: str, secret: str, permissions: TokenPermissions) -> HttpResponse | None:
        """Returns the response to the first read of a service or node, if the catalog in this process can serve it synchronously. A stale
        read is left to the views: they may lag behind the catalog, and a later read must not return an older state."""
        in_process, first_reads = self._in_process, self._reads.first_reads
        topic = Topic(form.kind, name, permissions.visible.get(form.kind, ""))
        if (
            in_process is None
            or first_reads.was_read(topic)
            or form.consistency is Consistency.STALE
            or not self._is_plain(form, topic, permissions)
        ):
            return None
        contact = in_process.fresh_now(form.consistency)
        found = contact and in_process.select(Topic(form.kind, name.lower()), secret)
        if contact is None or not isinstance(found, FoundEntries) or not (len(found.entries) <= SMALL or try_start_request()):
            return None
        view = first.OneShotView(topic, index=found.index, entries=found.entries)
        view.hides = found.hides
        response = form.render(topic, view, contact, permissions)
        first_reads.note(topic)
        count_request()
        return response

    def _read_name(self, cycle: Asker, form: NameForm, secret: str, permissions: TokenPermissions) -> bool:
        if self._in_process is None:
            topic = Topic(form.kind, cycle.head.tail, permissions.visible.get(form.kind, ""))
            on_result = partial(self._on_name_result, cycle, form, topic, permissions)
            return self._is_plain(form, topic, permissions) and self._reader.read_once(topic, on_result, form.consistency)
        if (response := self.name_now(form, cycle.head.tail, secret, permissions)) is not None:
            cycle.send(response)
        return response is not None

    def _is_plain(self, form: NameForm, topic: Topic, permissions: TokenPermissions) -> bool:
        """Whether the read may be served without a view. Not if the views have served it before: their index may be below that of the
        topic, and an index must never decrease."""
        if not 0 < len(topic.name) <= LONGEST_NAME or (form.kind is TopicKind.NODE and is_node_id(topic.name)):
            return False
        return not isinstance(permissions, RecoveryPermissions) and not self._reads.results.has_served(
            ((topic,), form.lookup.key, form.text)
        )

    def _on_name_result(
        self, cycle: Asker, form: NameForm, topic: Topic, permissions: TokenPermissions, outcome: Reading | RostraError | None
    ) -> None:
        if cycle.is_gone:
            return
        try:
            if outcome is None or not permissions.is_current or isinstance(outcome, PermissionDenied):
                cycle.serve_in_task()
            elif isinstance(outcome, RostraError):
                self._fail_name(cycle, form, outcome)
            elif len(view := outcome.views[0]) <= SMALL or (not view.lasts and try_start_request()):
                cycle.send(form.render(topic, view, outcome.contact, permissions))
            else:
                cycle.serve_in_task()
        except Exception as error:
            cycle.fail(error)

    def _fail_name(self, cycle: Asker, form: NameForm, error: RostraError) -> None:
        if is_for_size(error, form.consistency, self._reader.contact):
            cycle.serve_in_task()
        else:
            cycle.send(self._reads.failed_response(error))

    # Keys

    def is_repeated(self, head: Head, form: KeyForm) -> bool:
        """Whether to read a key from a view. As for a service, that starts with its third read, but only while a barrier (the check that
        the view is up to date) needs no message to a server."""
        if not self._reads_of or form.is_list or form.consistency is not Consistency.DEFAULT:
            return False
        return self._reads_of.get(plain_key(head.raw_path), 0) >= 2 and self._read_hint() is not None

    def _count_reads(self, keys: Sequence[object], found: FoundKeys) -> None:
        if len(self._reads_of) >= MAX_VIEWED_KEYS:
            self._reads_of.clear()
        for key, result in zip(keys, found.keys, strict=False):
            reads = self._reads_of.pop(key, 0)
            if result and result.record and len(result.record.key) + len(result.record.value) <= VIEWED_BYTES:
                self._reads_of[key] = reads + 1

    def keys_now(self, form: KeyForm, name: bytes, secret: str) -> HttpResponse | None:
        """Returns the response if the catalog in this process can serve it synchronously, and otherwise None."""
        in_process = self._in_process
        if in_process is None or (form.is_list and not try_start_request()) or (contact := in_process.fresh_now(form.consistency)) is None:
            return None
        wanted = form.wanted(name)
        if not isinstance(found := in_process.select(wanted, secret), FoundKey):
            return None
        count_request()
        return form.render(wanted, found, contact)

    def _read_keys(self, cycle: Asker, form: KeyForm, secret: str, permissions: TokenPermissions) -> bool:
        name = plain_key(cycle.head.raw_path)
        if name is None or not (name or form.is_list):
            return False
        needs_span = cycle.trace and is_recording()
        if self._in_process is not None and not needs_span and (response := self.keys_now(form, name, secret)) is not None:
            cycle.send(response)
            return True
        if permissions is not EVERYBODY:  # check here, so that a denied read needs no server
            if not form.is_list:
                permissions.caller.require(Resource.KEY, Level.READ, rule_name(name))
            elif not permissions.caller.permissions[Resource.KEY].allows_all(rule_prefix(name), Level.READ):
                return False
        line = (form.consistency, form.is_list)
        if (batch := self._filling.get(line)) is None:
            batch = self._filling[line] = {}
            self._spawn(self._run_queue(line))
        batch.setdefault((form.wanted(name), secret), []).append(_PendingKeyRead(cycle, form, permissions))
        return True

    async def _run_queue(self, line: _Line) -> None:
        """Calls the catalog until the batch is served, and then continues with the reads that arrived meanwhile. A call starts after its
        reads have arrived, so its response is fresh enough for each of them."""
        batch: _Batch = {}
        try:
            while batch or self._filling[line]:
                if not batch:
                    batch, self._filling[line] = self._filling[line], {}
                queries = _first(batch)
                wanted, tokens = zip(*queries, strict=True)
                TRACES.set([pending.cycle.trace for each in queries for pending in batch[each] if pending.cycle.trace][:MAX_KEYS])
                with acting_for(tokens[0]):
                    found = await self._keys.find(wanted, line[0], tokens)
                if line == (Consistency.DEFAULT, False) and self._read_hint():
                    self._count_reads(wanted, found)
                await _serve_batch(batch, queries, found)
                await asyncio.sleep(0)  # pipelined requests join immediately, and would block the event loop
        except Exception as error:
            # Requests that arrived meanwhile would hit the same error, after the same delay.
            for pending in chain(*batch.values(), *self._filling.pop(line).values()):
                pending.cycle.fail(error)
        else:
            del self._filling[line]


async def _serve_batch(batch: _Batch, queries: Sequence[_KeyQuery], found: FoundKeys) -> None:
    """Serves the reads for which the catalog has a result, and removes them from ``batch``."""
    for query, result in zip(queries, found.keys, strict=False):
        for pending in batch.pop(query):
            cycle = pending.cycle
            if pending.form.is_list and not try_start_request():
                await start_request()
            if cycle.is_gone:
                continue
            try:
                if result is None or not pending.permissions.is_current:
                    cycle.serve_in_task()
                else:
                    cycle.send(pending.form.render(query[0], result, found.contact))
            except Exception as error:  # a bug affects only the request that hit it, not the others in the batch
                cycle.fail(error)


def _first(batch: _Batch) -> list[_KeyQuery]:
    """Returns the queries for the next call: as many as its limits allow, but at least one."""
    queries, size = list(islice(batch, MAX_KEYS)), 0
    for number, (key, secret) in enumerate(queries):
        size += len(secret) + (len(key) if isinstance(key, bytes) else len(key.prefix) + len(key.separator))
        if size > MAX_KEY_BYTES:
            return queries[: max(1, number)]
    return queries
