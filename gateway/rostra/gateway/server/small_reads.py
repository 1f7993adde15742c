"""Serves *small reads* without a view or a task: keys, short lists of keys, and the first reads of a service, node or session
(docs/architecture.md).

The catalog selects the records with the token's permissions, and the read's *template*, which holds its route and query options, renders
them. If the catalog is in this process and fresh enough, this is a synchronous call. Otherwise it takes one round trip. A service or node
is then a *one-shot read*: the hub fetches it once, without a subscription, and keeps the result for an outage. The key reads of one event
loop iteration share one call.

Reads that turn out to be large, or are denied, fall back to a task.
"""

import asyncio
import re
from collections.abc import Callable, Container, Coroutine, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any, Final, Protocol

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
from rostra.gateway.api.kv.key_requests import key_if_clean
from rostra.gateway.http.response import HttpResponse
from rostra.gateway.reads.reads import Reads
from rostra.gateway.reads.slices import SMALL_VIEW_ENTRIES
from rostra.gateway.reads.templates import MAX_NAME_LENGTH, KeyReadTemplate, NameReadTemplate, ReadTemplate
from rostra.gateway.server.router import Head
from rostra.views import one_shot_view as first
from rostra.views import read_rules
from rostra.views.access.callers import EVERYBODY, RecoveryPermissions, TokenPermissions
from rostra.views.metrics import count_request
from rostra.views.reader import Reading
from rostra.views.reads.topic_resolver import is_node_id

MAX_KEYS: Final = 1024
"""Maximum number of keys in one call."""
MAX_KEY_BYTES: Final = 512 * 1024
"""Maximum bytes of all keys and tokens in one call."""
MAX_COUNTED_KEYS: Final = 2048
_SESSION_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class PendingRequest(Protocol):
    """The part of a request's ``RequestCycle`` that this module uses."""

    head: Head
    is_gone: bool
    trace: str

    def send(self, response: HttpResponse) -> None: ...

    def fail(self, error: Exception) -> None: ...

    def serve_in_task(self) -> None: ...

    def resend_last_response(self, statuses: Container[int]) -> bool: ...


class _PendingKeyRead(Struct, frozen=True):
    """A read of keys that waits for the catalog."""

    cycle: PendingRequest
    template: KeyReadTemplate
    permissions: TokenPermissions


type _KeyQuery = tuple[bytes | KeyPrefix, str]
"""The requested key or prefix, and the token."""
type _Batch = dict[_KeyQuery, list[_PendingKeyRead]]
type _QueueId = tuple[Consistency, bool]
"""Identifies a queue of batches by its consistency and whether it has lists. Lists have their own queues, so that single keys do not wait
behind them."""


class SmallReads:
    """The small reads of one listener. ``in_process`` is the catalog, if it is in this process. ``read_hint`` returns the read index that
    consensus publishes on this host, or None if a barrier needs a message to a server."""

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
        self._next_batches: dict[_QueueId, _Batch] = {}
        """The next batch of each queue that has a call in progress."""
        self._read_hint = read_hint
        self._read_counts: dict[object, int] = {}
        """How often each small key was read from the catalog."""

    def start(self, cycle: PendingRequest, template: ReadTemplate, secret: str, permissions: TokenPermissions) -> bool:
        """Serves a request, now or later. Returns False, and does nothing, if it needs a view or a task. Raises ``PermissionDenied``."""
        if isinstance(template, KeyReadTemplate):
            return self._read_keys(cycle, template, secret, permissions)
        return self._read_name(cycle, template, secret, permissions)

    # A service or node

    def read_name_now(self, template: NameReadTemplate, name: str, secret: str, permissions: TokenPermissions) -> HttpResponse | None:
        """Returns the response to the first read of a service or node, if the catalog in this process can serve it synchronously."""
        in_process, read_history = self._in_process, self._reads.read_history
        # The third field, the token's *visible set*, identifies which records the token may read.
        topic = Topic(template.kind, name, permissions.visible.get(template.kind, ""))
        if (
            in_process is None
            or not read_rules.name_is_read_directly(template.consistency, was_read=read_history.was_read(topic))
            or not self._can_skip_view(template, topic, permissions)
        ):
            return None
        # the server's heartbeat, or None if its state is not fresh enough
        contact = in_process.fresh_now(template.consistency)
        found = contact and in_process.select(Topic(template.kind, name.lower()), secret)
        # A larger result is rendered only if this iteration of the event loop has time left.
        if contact is None or not isinstance(found, FoundEntries) or not (len(found.entries) <= SMALL_VIEW_ENTRIES or try_start_request()):
            return None
        view = first.OneShotView(topic, index=found.index, entries=found.entries)
        view.hides = found.hides
        response = template.render(topic, view, contact, permissions)
        read_history.record(topic)
        count_request()
        return response

    def _read_name(self, cycle: PendingRequest, template: NameReadTemplate, secret: str, permissions: TokenPermissions) -> bool:
        if self._in_process is None:
            topic = Topic(template.kind, cycle.head.tail, permissions.visible.get(template.kind, ""))
            on_result = partial(self._on_name_result, cycle, template, topic, permissions)
            return self._can_skip_view(template, topic, permissions) and self._reader.read_once(topic, on_result, template.consistency)
        if (response := self.read_name_now(template, cycle.head.tail, secret, permissions)) is not None:
            cycle.send(response)
        return response is not None

    def _can_skip_view(self, template: NameReadTemplate, topic: Topic, permissions: TokenPermissions) -> bool:
        """Whether the read may be served without a view. Not if the views have served it before: their index may be below that of the
        topic, and an index must never decrease. Nor for the agent's recovery token, which may not read the catalog."""
        if not 0 < len(topic.name) <= MAX_NAME_LENGTH or (template.kind is TopicKind.NODE and is_node_id(topic.name)):
            return False
        if template.kind is TopicKind.SESSION and not _SESSION_ID.fullmatch(topic.name):
            return False  # the route validates and normalizes any other ID
        if template.kind is TopicKind.SESSION and self._in_process is not None and self._reader.has_view(topic):
            return False  # its index stays below that of all sessions, which the catalog would report
        return not isinstance(permissions, RecoveryPermissions) and not self._reads.results.has_served(
            ((topic,), template.lookup.key, template.filter_text)
        )

    def _on_name_result(
        self,
        cycle: PendingRequest,
        template: NameReadTemplate,
        topic: Topic,
        permissions: TokenPermissions,
        outcome: Reading | RostraError | None,
    ) -> None:
        if cycle.is_gone:
            return
        try:
            if outcome is None or not permissions.is_current or isinstance(outcome, PermissionDenied):
                cycle.serve_in_task()
            elif isinstance(outcome, RostraError):
                self._fail_name(cycle, template, outcome)
            elif len(view := outcome.views[0]) <= SMALL_VIEW_ENTRIES or (not view.is_full_view and try_start_request()):
                cycle.send(template.render(topic, view, outcome.contact, permissions))
            else:
                cycle.serve_in_task()
        except Exception as error:
            cycle.fail(error)

    def _fail_name(self, cycle: PendingRequest, template: NameReadTemplate, error: RostraError) -> None:
        if read_rules.may_be_size_error(error, template.consistency, self._reader.contact):
            cycle.serve_in_task()
        else:
            cycle.send(self._reads.failed_response(error))

    # Keys

    def is_repeated(self, head: Head, template: KeyReadTemplate) -> bool:
        """Whether to read a key from a view. Only while a barrier (the check that the view is up to date) needs no message to a server."""
        if not self._read_counts or template.is_list or template.consistency is not Consistency.DEFAULT:
            return False
        return read_rules.key_gets_view(self._read_counts.get(key_if_clean(head.raw_path), 0) + 1) and self._read_hint() is not None

    def _count_reads(self, keys: Sequence[object], found: FoundKeys) -> None:
        if len(self._read_counts) >= MAX_COUNTED_KEYS:
            self._read_counts.clear()
        for key, result in zip(keys, found.keys, strict=False):
            reads = self._read_counts.pop(key, 0)
            if result and result.record and read_rules.key_fits_view(len(result.record.key) + len(result.record.value)):
                self._read_counts[key] = reads + 1

    def read_keys_now(self, template: KeyReadTemplate, name: bytes, secret: str) -> HttpResponse | None:
        """Returns the response if the catalog in this process can serve it synchronously, and otherwise None."""
        in_process = self._in_process
        if (
            in_process is None
            or (template.is_list and not try_start_request())
            or (contact := in_process.fresh_now(template.consistency)) is None
        ):
            return None
        selector = template.selector(name)
        if not isinstance(found := in_process.select(selector, secret), FoundKey):
            return None
        count_request()
        return template.render(selector, found, contact)

    def _read_keys(self, cycle: PendingRequest, template: KeyReadTemplate, secret: str, permissions: TokenPermissions) -> bool:
        name = key_if_clean(cycle.head.raw_path)
        if name is None or not (name or template.is_list):
            return False
        needs_span = cycle.trace and is_recording()
        if self._in_process is not None and not needs_span and (response := self.read_keys_now(template, name, secret)) is not None:
            cycle.send(response)
            return True
        if permissions is not EVERYBODY:  # check here, so that a denied read needs no server
            if not template.is_list:
                permissions.caller.require(Resource.KEY, Level.READ, rule_name(name))
            elif not permissions.caller.permissions[Resource.KEY].allows_all(rule_prefix(name), Level.READ):
                return False
        # A key that exists gets a view instead, which outlasts other commits. Keys that are read once would only evict other responses.
        may_have_version = self._in_process is not None or self._read_hint() is not None
        if may_have_version and cycle.resend_last_response((200, 404) if template.is_list else (404,)):
            return True
        queue = (template.consistency, template.is_list)
        if (batch := self._next_batches.get(queue)) is None:
            batch = self._next_batches[queue] = {}
            self._spawn(self._run_queue(queue))
        batch.setdefault((template.selector(name), secret), []).append(_PendingKeyRead(cycle, template, permissions))
        return True

    async def _run_queue(self, queue: _QueueId) -> None:
        """Calls the catalog until the batch is served, and then continues with the reads that arrived meanwhile. A call starts after its
        reads have arrived, so its response is fresh enough for each of them."""
        batch: _Batch = {}
        try:
            while batch or self._next_batches[queue]:
                if not batch:
                    batch, self._next_batches[queue] = self._next_batches[queue], {}
                queries = _next_queries(batch)
                selectors, tokens = zip(*queries, strict=True)
                TRACES.set([pending.cycle.trace for each in queries for pending in batch[each] if pending.cycle.trace][:MAX_KEYS])
                with acting_for(tokens[0]):
                    found = await self._keys.find(selectors, queue[0], tokens)
                if queue == (Consistency.DEFAULT, False) and self._read_hint():
                    self._count_reads(selectors, found)
                await _serve_batch(batch, queries, found)
                await asyncio.sleep(0)  # pipelined requests join immediately, and would block the event loop
        except Exception as error:
            # Requests that arrived meanwhile would hit the same error, after the same delay.
            for pending in chain(*batch.values(), *self._next_batches.pop(queue).values()):
                pending.cycle.fail(error)
        else:
            del self._next_batches[queue]


async def _serve_batch(batch: _Batch, queries: Sequence[_KeyQuery], found: FoundKeys) -> None:
    """Serves the reads for which the catalog has a result, and removes them from ``batch``."""
    for query, result in zip(queries, found.keys, strict=False):
        for pending in batch.pop(query):
            cycle = pending.cycle
            if pending.template.is_list and not try_start_request():
                await start_request()
            if cycle.is_gone:
                continue
            try:
                if result is None or not pending.permissions.is_current:
                    cycle.serve_in_task()
                else:
                    cycle.send(pending.template.render(query[0], result, found.contact))
            except Exception as error:  # a bug affects only the request that hit it, not the others in the batch
                cycle.fail(error)


def _next_queries(batch: _Batch) -> list[_KeyQuery]:
    """Returns the queries for the next call: as many as its limits allow, but at least one."""
    queries, size = list(islice(batch, MAX_KEYS)), 0
    for number, (key, secret) in enumerate(queries):
        size += len(secret) + (len(key) if isinstance(key, bytes) else len(key.prefix) + len(key.separator))
        if size > MAX_KEY_BYTES:
            return queries[: max(1, number)]
    return queries
