"""Builds the response to ListChanges, the web console's list of recent changes. Pure.

The catalog keeps recent changes, called effects, in two ring buffers: one for nodes, services and checks, and one for keys. They hold up to
30,000 changes, and a console sends a new request after each change. Only the changes on the screen are therefore converted to rows. The
others are only counted, and without a filter they are not even inspected.

An effect's ``before`` and ``after`` are health states, where 0 means that the record did not exist. Its ``moves`` are the instances whose
state it changed.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import groupby
from operator import attrgetter
from typing import Final

from rostra.catalog.store.changes import Changes, KeyEffect, Restore
from rostra.catalog.store.effects import Effect
from rostra.catalog.store.visibility import CATALOG, KEYS, lists_key, sees_node, sees_service, visible_set
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.model.access import Token
from rostra.common.model.authors import Author
from rostra.common.model.keys import rule_prefix
from rostra.v1 import common_pb2, console_pb2
from rostra.v1.console_pb2 import CHANGE_KIND_KEY, CHANGE_KIND_UNSPECIFIED, Change

DEFAULT_ROWS: Final = 200
MAX_ROWS: Final = 1000
STEPS: Final = 60
"""Number of time buckets in the histogram ``ListChangesResponse.per_step``."""
COUNT_BATCH_SIZE: Final = 64
"""Number of changes that one step of ``scan`` counts."""
MAX_DESCRIPTION: Final = 200
MILLISECOND_NS: Final = 1_000_000

type AnyEffect = Effect | KeyEffect
_index = attrgetter("index")
_time_ns = attrgetter("time_ns")


class ChangeVisibility:
    """Decides which changes a caller may see. Caches its decisions, because the same nodes and services recur."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self.sees_all = not visible_set(caller, CATALOG)
        self.sees_all_keys = not visible_set(caller, KEYS)
        self._cache: dict[tuple[str, str], bool] = {}

    def sees(self, node: str, service: str) -> bool:
        """Whether the caller may see the service on the node, or the node itself if ``service`` is empty."""
        if self.sees_all:
            return True
        known = self._cache.get((node, service))
        if known is None:
            known = sees_service(self._caller, node, service) if service else sees_node(self._caller, node)
            self._cache[node, service] = known
        return known

    def sees_key(self, effect: KeyEffect) -> bool:
        if self.sees_all_keys:
            return True
        if effect.is_prefix:
            return self._caller.allows_all(Resource.KEY, self._caller.list_level, rule_prefix(effect.key))
        return lists_key(self._caller, effect.key)


class ChangeList:
    """Builds one response, from the changes as of the constructor call. Other work may run between the steps of ``scan``.

    ``token_of`` finds a token by its accessor ID. With ``keys_once``, the rows include only the last change of each key.
    """

    def __init__(
        self,
        changes: Changes,
        request: console_pb2.ListChangesRequest,
        caller: Caller,
        now_ms: int,
        token_of: Callable[[str], Token | None] = lambda accessor_id: None,
        *,
        keys_once: bool = False,
    ) -> None:
        self._keys_once = keys_once
        self._token_of = token_of
        # Bypasses ``caller.allows``, which in report-only mode would log a missing permission.
        self._hides_authors = not caller.permissions.allows(Resource.ACL, Level.READ, "")
        kind = request.kind
        with_keys = has_keys(request)
        with_effects = kind != CHANGE_KIND_KEY
        self.rows: list[Change] = []
        self._kind, self._visibility = kind, ChangeVisibility(caller)
        self._query, self._service, self._node = request.query.lower(), request.service.lower(), request.node.lower()
        self._limit = min(request.limit or DEFAULT_ROWS, MAX_ROWS)
        self._before_index = request.before_index
        self._now_ms = now_ms
        self._known_since_ms = known_since_ms(changes, with_effects=with_effects, with_keys=with_keys, now_ms=now_ms)
        self._from_ms, self._until_ms = request.since_ms or self._known_since_ms, request.until_ms or now_ms + 1
        self._effects = _between(changes.effects if with_effects else (), request.since_ms, request.until_ms)
        self._keys = _between(changes.keys if with_keys else (), request.since_ms, request.until_ms)
        self._restore = changes.restore
        self._per_step: list[int] = []
        self._next = 0
        """The ``before_index`` of the next page, or 0 if this is the last."""

    def scan(self) -> Iterator[None]:
        """Builds the rows, then the histogram. Yields regularly, so that the caller can let other tasks run."""
        last = 0
        keys = _last_of_each(self._keys) if self._keys_once else self._keys
        for index, group in groupby(merge(reversed(self._effects), reversed(keys), key=_index, reverse=True), key=_index):
            entry = [each for each in group if self._matches(each)]
            if entry and (not self._before_index or index < self._before_index):
                rows = self._merged_rows(entry)
                if self.rows and len(self.rows) + len(rows) > self._limit:
                    self._next = last
                    break
                self.rows += rows
                last = index
            yield
        if not self._before_index:
            self._per_step = [0] * STEPS
            yield from self._count(
                self._effects, self._visibility.sees_all and not (self._kind or self._query or self._service or self._node)
            )
            yield from self._count(self._keys, self._visibility.sees_all_keys and not self._query)

    def response(self) -> console_pb2.ListChangesResponse:
        """Returns the response, without ``meta``."""
        return console_pb2.ListChangesResponse(
            now_ms=self._now_ms,
            reaches_ms=self._known_since_ms,
            rows=self.rows,
            next=self._next,
            per_step=self._per_step,
            hides_authors=self._hides_authors,
            restore=self._restore_row(self._restore) if self._restore else None,
        )

    def _count(self, ring: Sequence[AnyEffect], matches_all: bool) -> Iterator[None]:
        """Adds the matching changes, which must be in time order, to the histogram."""
        if not matches_all:
            found: list[AnyEffect] = []
            for start in range(0, len(ring), COUNT_BATCH_SIZE):
                found += filter(self._matches, ring[start : start + COUNT_BATCH_SIZE])
                yield
            ring = found
        width_ms = max(self._until_ms - self._from_ms, 1) / STEPS
        ends = [bisect_left(ring, int((self._from_ms + step * width_ms) * MILLISECOND_NS), key=_time_ns) for step in range(STEPS)]
        for step, (start, end) in enumerate(zip(ends, (*ends[1:], len(ring)), strict=True)):
            self._per_step[step] += end - start

    def _matches(self, effect: AnyEffect) -> bool:
        if isinstance(effect, KeyEffect):
            return (not self._query or self._query in _key_text(effect).lower()) and self._visibility.sees_key(effect)
        if (self._kind and int(effect.kind) != self._kind) or (self._node and effect.node.lower() != self._node):
            return False
        if self._service and effect.service.lower() != self._service and not self._instances(effect):
            return False
        texts = (effect.node, effect.service, effect.service_id, effect.check_id)
        return (not self._query or any(self._query in text.lower() for text in texts)) and self._visibility.sees(
            effect.node, effect.service
        )

    def _instances(self, effect: Effect) -> int:
        """Returns the number of instances whose state this effect changed. Counts only those that match the request and are visible."""
        sees, service = self._visibility.sees, self._service
        return sum(sees(effect.node, name) and (not service or name.lower() == service) for name, *_ in effect.moves)

    def _merged_rows(self, entry: Sequence[AnyEffect]) -> list[Change]:
        """Returns one row for the changes of the same kind, transition and author. Texts that differ between them are left empty."""
        groups: defaultdict[tuple[object, ...], list[AnyEffect]] = defaultdict(list)
        for effect in entry:
            author = None if self._hides_authors else (effect.author.kind, effect.author.accessor_id)
            transition = effect.removed > 0 if isinstance(effect, KeyEffect) else (effect.kind, effect.before, effect.after)
            groups[transition, author].append(effect)
        return sorted(map(self._row, groups.values()), key=attrgetter("kind"))

    def _row(self, similar: Sequence[AnyEffect]) -> Change:
        first = similar[0]
        node, service, name, detail = (texts[0] if len(set(texts)) == 1 else "" for texts in zip(*map(_texts, similar), strict=True))
        row = Change(
            index=first.index,
            time_ms=first.time_ns // MILLISECOND_NS,
            node=node,
            service=service,
            id=name,
            detail=detail,
            count=sum(max(each.removed, 1) if isinstance(each, KeyEffect) else 1 for each in similar),
            instances=sum(self._instances(each) for each in similar if isinstance(each, Effect)),
            by=self._author_message(first.author),
        )
        if isinstance(first, KeyEffect):
            row.kind, row.removed = CHANGE_KIND_KEY, first.removed > 0
        else:
            row.kind, row.removed = console_pb2.ChangeKind.ValueType(first.kind), not first.after
            row.before, row.after = console_pb2.HealthState.ValueType(first.before), console_pb2.HealthState.ValueType(first.after)
        return row

    def _restore_row(self, restore: Restore) -> Change:
        return Change(index=restore.index, time_ms=restore.time_ns // MILLISECOND_NS, count=1, by=self._author_message(restore.author))

    def _author_message(self, author: Author) -> console_pb2.ChangeAuthor | None:
        if self._hides_authors:
            return None
        by = console_pb2.ChangeAuthor(kind=common_pb2.AuthorKind.ValueType(author.kind), accessor=author.accessor_id, name=author.name)
        if author.accessor_id:
            token = self._token_of(author.accessor_id)
            by.account = author.account
            by.removed, by.description = token is None, "" if token is None else token.description[:MAX_DESCRIPTION]
        return by


def has_keys(request: console_pb2.ListChangesRequest) -> bool:
    """Whether the request includes changes to keys."""
    return request.kind in (CHANGE_KIND_UNSPECIFIED, CHANGE_KIND_KEY) and not (request.service or request.node)


def known_since_ms(changes: Changes, *, with_effects: bool = True, with_keys: bool, now_ms: int) -> int:
    """Returns the time, in milliseconds, since which the buffers hold every change of the selected kinds.

    If they reach back to the start of the log, this is the time of the first change.
    """
    # These two times are 0 as long as the buffers reach back to the start of the log.
    before_ns = max(changes.before_ns if with_effects else 0, changes.keys_before_ns if with_keys else 0)
    if before_ns:
        return before_ns // MILLISECOND_NS + 1
    rings: tuple[Sequence[AnyEffect], ...] = (changes.effects, changes.keys)
    return min((ring[0].time_ns // MILLISECOND_NS for ring in rings if ring), default=now_ms)


def _between(ring: Iterable[AnyEffect], since_ms: int, until_ms: int) -> Sequence[AnyEffect]:
    """Returns a copy of the changes from ``since_ms`` up to but excluding ``until_ms``. A bound of 0 means no bound."""
    found = tuple(ring)
    end = bisect_left(found, until_ms * MILLISECOND_NS, key=_time_ns) if until_ms else len(found)
    return found[bisect_left(found, since_ms * MILLISECOND_NS, key=_time_ns) : end]


def _last_of_each(ring: Sequence[AnyEffect]) -> Sequence[AnyEffect]:
    """Returns the last change of each key and of each removed prefix, oldest first."""
    return sorted(dict(zip(map(attrgetter("key", "is_prefix"), ring), ring, strict=True)).values(), key=_index)


def _key_text(effect: KeyEffect) -> str:
    return effect.key.decode(errors="replace")


def _texts(effect: AnyEffect) -> tuple[str, str, str, str]:
    """Returns the node, the service, the ID and the detail of a change."""
    if isinstance(effect, KeyEffect):
        detail = "prefix" if effect.is_prefix else "locked" if effect.locked else "released" if effect.released else ""
        return "", "", _key_text(effect), detail
    return effect.node, effect.service, effect.check_id or effect.service_id, effect.detail
