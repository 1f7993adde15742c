"""Caches the current response to each read, with the index at which it last changed. A blocking query wakes only when its own response
changes.

The index is that of the *response*, not of its topic (docs/architecture.md, "A blocking query"). This rests on one invariant: **for one
read, an index identifies one response.** A new response takes the index of its views, which is that of their last change. It keeps this
index while its bytes stay the same, whatever else changes in the views. So a client that has the response's index also has the response,
and waits until the bytes change.

Any other index identifies a response that is unknown here: another gateway returned it, or this one did before it evicted the read. Such a
client gets a response immediately. That response may be redundant, but no change is missed.

For some reads, clients treat the index as a sign of changes that the response does not show. Such a read has a ``wake_index`` function, and
gets a new index when its value grows. So one response can have several indexes.

After a rollback of the log, the views have a new *history* (the name of the log that their indexes belong to), and the indexes returned
before are meaningless. A client that has one gets a response immediately, with a lower index.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from operator import attrgetter, itemgetter
from typing import Final

from rostra.common.model.consistency import Contact
from rostra.gateway.http.encoding import indent_json
from rostra.views.view import View

MAX_RESULT_SETS: Final = 4096
"""Maximum number of result sets. The least recently used one is evicted first. If its read recurs, it starts at the index of its views."""

UNUSED_S: Final = 300.0
UNUSED_PERIODS: Final = 3
"""A result set is evicted after this many periods of ``UNUSED_S`` without a request, because there is no notification when its name or its
token is deleted. A blocking query is always repeated sooner."""

MAX_BYTES: Final = 64 * 1024 * 1024
"""Maximum bytes of cached responses. Beyond this, the oldest keep only their length and hash, which suffice to detect a change."""

LONG_KEY_BYTES: Final = 1024
MAX_KEY_BYTES: Final = 16 * 1024 * 1024
"""Maximum total size of the cache keys (names, tags and filters) that are longer than ``LONG_KEY_BYTES``. Beyond this, the oldest result
set with such a key is evicted."""

SHARED_BYTES: Final = 8192
"""Equal responses of at least this size are stored only once. They occur when different tokens see the same records."""
MAX_LENGTHS: Final = 256
"""Maximum size of the table that finds equal responses by their length."""

NO_LOAD: Final = -1
"""A load number that no view has."""


type Variant = tuple[bool, bool, bool, int, int, tuple[bool, ...]]
"""What distinguishes the encoded responses of one result set: indentation, compression, ``?cached``, the requested consistency, when to
report that the client needs a token, and for each topic whether the token's rules could hide entries."""


type IndexOfViews = Callable[[Sequence[View]], int] | None

type Versions = tuple[tuple[str, int, int], ...]
"""The history, index and load number of each view at one time. The history identifies the log, and the load number the snapshot that the
view has loaded. No two views share a load number, so the views themselves need not be retained."""

_version: Final = attrgetter("history", "index", "snapshot_number")
_index: Final = itemgetter(1)


def versions_of(views: Sequence[View]) -> Versions:
    """Returns the current versions of the views."""
    return tuple(map(_version, views))


class EncodedResponse:
    """A whole response in wire format. ``generation`` is the last cache generation in which it was found to be valid. A generation is a
    period in which no view, no heartbeat and no ``Date`` header changed."""

    __slots__ = ("_contact", "_date", "_hides", "encoded", "generation")

    def __init__(self, encoded: bytes, date: bytes, contact: Contact, *, hides: bool = False) -> None:
        self.encoded = encoded
        self.generation: object = None
        self._date = date
        self._contact = contact
        self._hides = hides

    def matches(self, date: bytes, contact: Contact, *, hides: bool) -> bool:
        """Whether the response's headers match this date, this server freshness (``contact``), and whether ACLs hide entries. ``date`` is
        compared by identity: there is one object for each second."""
        own = self._contact
        is_same_contact = own.last_contact_ms == contact.last_contact_ms and own.known_leader is contact.known_leader
        return is_same_contact and self._date is date and self._hides is hides


class ResultSet:
    """The cached response to one read. Only ``refresh`` and ``update`` change it; between two awaits it is consistent."""

    __slots__ = (
        "_digest",
        "_earlier_index",
        "_last_wake_index",
        "_max_former_index",
        "_on_growth",
        "_pretty",
        "_render",
        "_versions",
        "_wake_index",
        "body",
        "changed_index",
        "compressed_bodies",
        "encoded_responses",
        "in_progress",
        "index",
        "key_bytes",
        "period",
        "views_index",
    )

    def __init__(
        self,
        render: Callable[[Sequence[View]], bytes],
        on_growth: Callable[[ResultSet], None] = lambda _: None,
        wake_index: IndexOfViews = None,
        earlier_index: IndexOfViews = None,
    ) -> None:
        """``on_growth`` is called whenever the result set may hold more bytes than before. ``wake_index`` returns a log index whose growth
        counts as a change. ``earlier_index`` returns an index below that of the views that also identifies the response, or 0."""
        self._render = render
        self._on_growth = on_growth
        self._wake_index = wake_index
        self._last_wake_index = 0
        self._earlier_index = earlier_index
        self._versions: Versions = ()
        self._digest: tuple[int, int] | None = None
        """Length and hash of ``body`` after it was dropped."""
        self.body = b""
        self.changed_index = 0
        """Index at which ``body`` last changed."""
        self.index = 0
        """The index for clients: ``changed_index``, or a later one that is known to identify the same response."""
        self.views_index = 0
        """The highest index of the views that ``body`` was rendered from."""
        self._max_former_index = 0
        """Highest index that this response may have had in an earlier history."""
        self.encoded_responses: dict[Variant, EncodedResponse] = {}
        """Encoded responses built from ``body`` and ``index``; emptied whenever one of these changes. ``cache_response`` adds to them."""
        self.compressed_bodies: dict[bool, bytes] = {}
        """``body`` compressed, by whether it is indented. ``cache_compressed`` adds to it."""
        self.in_progress: asyncio.Future[None] | None = None
        """A future that exists while the response is rendered in time slices, and completes afterwards."""
        self._pretty: bytes | None = None
        self.key_bytes = 0
        """The size of the cache key, if it is long."""
        self.period = 0
        """The last period of ``UNUSED_S`` in which this result set was requested."""

    def refresh(self, views: Sequence[View]) -> ResultSet:
        """Brings body and index up to date with the views. Costs next to nothing if the views are unchanged."""
        return self if self.is_current(views) else self.update(versions_of(views), lambda: self._render(views), views)

    def update(self, versions: Versions, render: Callable[[], bytes], views: Sequence[View] = ()) -> ResultSet:
        """Stores the response that ``render`` returns for views with these ``versions``, unless it is older than the current one. Assigns a
        new index if it has changed. ``views`` is passed to ``_wake_index`` and ``_earlier_index``."""
        pairs = list(zip(versions, self._versions, strict=False))
        # Each version is (history, index, load number). In the same history, compare the indexes; otherwise the load numbers.
        if pairs and any(now[1] < before[1] if now[0] == before[0] else now[2] < before[2] for now, before in pairs):
            return self  # the views were released, or newer ones were seen since: a response never regresses
        is_new_history = bool(pairs) and any(now[0] != before[0] for now, before in pairs)
        if is_new_history:
            self._max_former_index = max(self._max_former_index, self.views_index, self.index)
        body = render()
        self._versions = versions
        self.views_index = max(1, *map(_index, versions))
        is_same = bool(pairs) and (body == self.body if self._digest is None else _digest_of(body) == self._digest)
        if not is_same or self._digest is not None:
            self.body, self._pretty, self._digest = body, None, None
            self.compressed_bodies.clear()
            self._on_growth(self)
        previous_wake_index, self._last_wake_index = self._last_wake_index, self._wake_index(views) if self._wake_index else 0
        # After a rollback the index may decrease. Otherwise a changed response gets a higher index.
        if is_new_history and self.views_index < self.changed_index:
            self.changed_index = self.views_index
            self._set_index(self.changed_index)
        elif not is_same or (self._last_wake_index > previous_wake_index and self.views_index > self.changed_index):
            self.changed_index = max(self.views_index, (self.index if is_new_history else self.changed_index) + 1)
            if (
                self._earlier_index is not None
                and not self._max_former_index
                and 0 < (earlier_index := self._earlier_index(views)) < self.views_index
            ):
                self.changed_index = earlier_index
            self._set_index(self.changed_index)
        return self

    def is_current(self, views: Sequence[View]) -> bool:
        """Whether this is the response that the views give now."""
        return tuple(map(_version, views)) == self._versions

    def has_same_snapshots(self, views: Sequence[View]) -> bool:
        """Whether the body was rendered from an earlier state of these views, and they have loaded no new snapshot since."""
        return [loads for _, _, loads in self._versions] == [view.snapshot_number for view in views]

    def is_as_new_as(self, wanted: Versions) -> bool:
        """Whether the body is present, and rendered from these versions of the views or later ones."""
        if self._digest is not None:
            return False
        pairs = zip(self._versions, wanted, strict=False)
        return len(self._versions) == len(wanted) and all(own[0] == other[0] and own[1] >= other[1] for own, other in pairs)

    def is_due(self, index: int) -> bool:
        """Whether a client that has ``index`` must get a response now. Call this when the request arrives, and after each ``refresh`` while
        the client waits.

        A client with an index beyond that of the views waits until the views reach it, unless the index is of an earlier history.
        """
        if index in (self.changed_index, self.index):
            return False
        if index > self.views_index:
            return index <= self._max_former_index
        # The client's index is that of the current views, so it has this response. Adopt that index.
        if index == self.views_index > self.changed_index:
            self._set_index(index)
            return False
        if index > self.changed_index:
            self._set_index(self.views_index)
        return True

    def _set_index(self, index: int) -> None:
        self.index = index
        self.encoded_responses.clear()

    def formatted_body(self, pretty: bool) -> bytes:
        """Returns the body, indented if ``pretty``."""
        if not pretty:
            return self.body
        if self._pretty is None:
            self._pretty = indent_json(self.body)
            self._on_growth(self)
        return self._pretty

    def cache_response(self, variant: Variant, response: EncodedResponse) -> None:
        """Caches an encoded response that was built from the current body."""
        self.encoded_responses[variant] = response
        self._on_growth(self)

    def cache_compressed(self, pretty: bool, body: bytes) -> None:
        """Caches the compressed form of ``formatted_body(pretty)``."""
        self.compressed_bodies[pretty] = body
        self._on_growth(self)

    @property
    def cached_bytes(self) -> int:
        """Size of all bytes that the result set holds."""
        size = len(self.body) + len(self._pretty or b"")
        for body in self.compressed_bodies.values():
            size += len(body)
        for response in self.encoded_responses.values():
            size += len(response.encoded)
        return size

    @property
    def is_body_dropped(self) -> bool:
        """Whether the bytes are gone, until the next ``refresh`` or ``update``."""
        return self._digest is not None

    def drop_body(self) -> None:
        """Drops the bytes. Indexes stay exact: length and hash still show whether the response changes."""
        if self._digest is None:
            self._digest = _digest_of(self.body)
            self._versions = tuple((history, index, NO_LOAD) for history, index, _ in self._versions)
            self.body, self._pretty = b"", None
            self.compressed_bodies.clear()
            self.encoded_responses.clear()


def _digest_of(body: bytes) -> tuple[int, int]:
    """Returns the length and hash. Python hashes bytes with a random key of this process, so nobody can construct other bytes with the same
    hash."""
    return len(body), hash(body)


class ResultSets:
    """The result sets in use, by read. Keeps at most ``limit`` of them, with ``max_bytes`` of responses."""

    def __init__(self, limit: int = MAX_RESULT_SETS, max_bytes: int = MAX_BYTES) -> None:
        self.max_bytes = max_bytes
        self._limit = limit
        self._sets: OrderedDict[Hashable, ResultSet] = OrderedDict()
        self._sizes: OrderedDict[ResultSet, int] = OrderedDict()
        """Bytes that each result set holds, in order of the last growth."""
        self._total_bytes = 0
        self._by_length: dict[int, ResultSet] = {}
        """A recent result set for each length of body, to find equal responses."""
        self._long_keys: dict[Hashable, None] = {}
        """The keys longer than ``LONG_KEY_BYTES``, oldest first. ``_key_bytes`` is their total size."""
        self._key_bytes = 0
        self._period = 0

    def __len__(self) -> int:
        return len(self._sets)

    def has_served(self, key: Hashable) -> bool:
        """Whether the read has returned an index to a client, which may be lower than that of its topics."""
        found = self._sets.get(key)
        return found is not None and found.index > 0

    def get(
        self,
        key: Hashable,
        render: Callable[[Sequence[View]], bytes],
        wake_index: IndexOfViews = None,
        earlier_index: IndexOfViews = None,
        key_bytes: int = 0,
    ) -> ResultSet:
        """Returns the result set for ``key``, and creates it if necessary. ``key_bytes`` is the approximate memory that the key takes."""
        found = self._sets.get(key)
        if found is None:
            found = self._sets[key] = ResultSet(render, self._on_growth, wake_index, earlier_index)
            if key_bytes > LONG_KEY_BYTES:
                found.key_bytes, self._long_keys[key] = key_bytes, None
                self._key_bytes += key_bytes
                while self._key_bytes > MAX_KEY_BYTES:
                    self._evict(next(iter(self._long_keys)))
            if len(self._sets) > self._limit:
                self._evict(next(iter(self._sets)))
        else:
            self._sets.move_to_end(key)
        found.period = self._period
        return found

    def forget_unused(self) -> None:
        """Starts a new period, and evicts the result sets that have been unused for too long. Call it every ``UNUSED_S``."""
        self._period += 1
        for key in [key for key, results in self._sets.items() if self._period - results.period > UNUSED_PERIODS]:
            self._evict(key)
        self._by_length.clear()

    def _evict(self, key: Hashable) -> None:
        results = self._sets.pop(key)
        if results.key_bytes:
            del self._long_keys[key]
            self._key_bytes -= results.key_bytes
        self._drop_body(results)

    def _on_growth(self, results: ResultSet) -> None:
        if len(results.body) >= SHARED_BYTES:
            self._deduplicate(results)
        size = results.cached_bytes + results.key_bytes  # an evicted result set also gets here, while its request lasts
        self._total_bytes += size - self._sizes.pop(results, 0)
        self._sizes[results] = size
        while self._total_bytes > self.max_bytes and len(self._sizes) > 1:
            self._drop_body(next(iter(self._sizes)))

    def _deduplicate(self, results: ResultSet) -> None:
        """Makes a result set share its bytes with the last one that has an equal response."""
        twin = self._by_length.get(len(results.body), results)
        if twin is not results and twin.body == results.body:
            results.body = twin.body
            for variant, response in results.encoded_responses.items():
                other = twin.encoded_responses.get(variant)
                if other is not None and other.encoded == response.encoded:
                    response.encoded = other.encoded
            if not results.encoded_responses:
                return
        if len(self._by_length) >= MAX_LENGTHS:
            self._by_length.clear()
        self._by_length[len(results.body)] = results

    def _drop_body(self, results: ResultSet) -> None:
        self._total_bytes -= self._sizes.pop(results, 0)
        results.drop_body()
