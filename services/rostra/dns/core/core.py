"""The DNS core, without I/O: parses a message, finds the answer, fits it into a response, and caches responses.

The cache key is the query's own bytes without the ID. A cached response is valid while the views that it was built from are unchanged. That
check is skipped within one *epoch*, a period in which no view has changed.

If the records can be in several orders, a query that arrives alone gets a new random order. That is too slow under load, so for queries
that arrive together the cache keeps up to ``CACHED_ORDERS`` orders and returns them in turn. One in every ``RESHUFFLE_EVERY`` responses
replaces its order with a new one.

A name's *zone* is the served domain that contains it, and its *form* is its parsed kind (service, node and so on). To *fit* an answer is to
encode it within the size that the client accepts.
"""

import random
from collections.abc import Callable
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError, Question, Target
from rostra.dns.core.answers import answer_question, answer_target, locate
from rostra.dns.core.choices import Distance
from rostra.dns.core.infrastructure import refusal
from rostra.dns.core.message import allowed_size, fit, truncated
from rostra.dns.core.names import UnknownName
from rostra.dns.core.node_answers import undecided_address
from rostra.dns.core.query_results import NO_QUERIES, MissingQuery, PreparedQueryResults
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.view_reader import Dependency, GetView, MissingView, ViewReader
from rostra.dns.core.wire import Rcode, Request, Transport, parse_request
from rostra.dns.core.zone import UnusableAddress, Zone

CACHED_ORDERS: Final = 64
RESHUFFLE_EVERY: Final = 17
_MAX_KEY: Final = 320
"""Responses to longer questions are not cached. A name of 255 bytes with EDNS and a client subnet is shorter."""
_OVERHEAD: Final = 768
"""Memory of a cache entry besides the response, in bytes; this includes the question. It must be counted, because it is ten times the size
of an NXDOMAIN response."""


class OutsideName(Struct, frozen=True):
    """The outcome when a recursor (an upstream resolver) has to resolve a name outside of our domains, and the client may use one.
    ``answer`` has the records found so far, and ``size`` is the largest response in bytes that the client accepts."""

    request: Request
    labels: tuple[bytes, ...]
    answer: Answer
    size: int


class OtherDatacenter(Struct, frozen=True):
    """The outcome when the name is in another known datacenter, whose views must be used."""

    datacenter: str


class RemoteTargets(Struct, frozen=True):
    """``answer`` refers to names in other datacenters. The caller adds their records, and then calls ``Core.finish``."""

    request: Request
    answer: Answer


type Outcome = bytes | MissingView | MissingQuery | OutsideName | OtherDatacenter | RemoteTargets | None
"""The response, or what has to happen first: read views, execute a prepared query, or query a recursor or another datacenter. None means
that the message is dropped without a response."""

type _Key = bytes | tuple[bytes, bool, bool, bool]
"""A message without its ID. Unless it is a plain UDP query, the key is a tuple that adds the other inputs of the response: TCP, recursion,
and whether there is no leader. They are not appended as bytes, because the cache is read before the message is parsed, so a client could
forge such a suffix."""


class _CachedAnswer:
    """The cached responses to one question, without their ID. ``size`` is the most memory that they can take, in bytes. ``compose`` builds
    the response in a new order, and is None if there is only one. ``epoch`` is the last epoch in which the entry was found valid."""

    __slots__ = ("_compose", "_dependencies", "_orders", "_turn", "epoch", "only", "size")

    def __init__(self, dependencies: tuple[Dependency, ...], first: bytes, compose: Callable[[], bytes] | None, epoch: int) -> None:
        self.epoch = epoch
        self.only = first if compose is None else None
        """The response, if its records have only one order."""
        self.size = _OVERHEAD + len(first) * (CACHED_ORDERS if compose else 1)
        self._dependencies = dependencies
        self._compose = compose
        self._orders = [first]
        self._turn = 0

    def is_current(self, get_view: GetView) -> bool:
        """Whether all views of the response are unchanged. Raises ``MissingView`` if the first one is missing, because a new answer would
        need that view first too."""
        for dependency in self._dependencies:
            view = get_view(dependency.topic)
            if view is None and dependency is self._dependencies[0]:
                raise MissingView(dependency.topic)
            if view is None or not dependency.is_current(view):
                return False
        return True

    def next(self, *, reshuffle: bool) -> bytes:
        """Returns the next response. Its order is new if ``reshuffle`` is set, if fewer than ``CACHED_ORDERS`` orders are cached, or if
        this one is due for renewal."""
        if self._compose is None:
            return self._orders[0]
        self._turn = turn = self._turn + 1
        index = turn % CACHED_ORDERS
        if index >= len(self._orders):
            self._orders.append(self._compose())
            return self._orders[-1]
        if reshuffle or turn % RESHUFFLE_EVERY == 0:
            self._orders[index] = self._compose()
        return self._orders[index]


class _AnswerCache:
    """Cached responses by question, in two halves of bounded size. When the young half is full, it becomes the old half, and the entries
    of the previous old half are dropped. A hit moves an entry to the young half."""

    def __init__(self, max_bytes: int) -> None:
        self._half = max_bytes // 2
        self._young: dict[_Key, _CachedAnswer] = {}
        self._old: dict[_Key, _CachedAnswer] = {}
        self._size = 0

    def get(self, key: _Key) -> _CachedAnswer | None:
        cached = self._young.get(key)
        if cached is None and (cached := self._old.get(key)) is not None:
            self.put(key, cached)
        return cached

    def put(self, key: _Key, cached: _CachedAnswer) -> None:
        held = self._young.get(key)
        self._size += cached.size - (held.size if held else 0)
        self._young[key] = cached
        if self._size > self._half:
            self.rotate()

    def rotate(self) -> None:
        self._old, self._young, self._size = self._young, {}, 0


class Core:
    """Builds responses from views. In all methods, ``recursion`` says whether the client may use the recursors."""

    def __init__(
        self, settings: DnsSettings, source: random.Random, knows: Callable[[str], bool] = lambda _datacenter: False, home: str = ""
    ) -> None:
        """``knows`` returns whether another datacenter can be reached, by name. If this core serves another datacenter, ``home`` is the
        agent's own."""
        self.settings = settings
        self.knows = knows
        self._home = (home or settings.datacenter).lower()
        self._source = source
        domains = [settings.domain] + ([settings.alt_domain] if settings.alt_domain.strip(".") else [])
        self.unusable: list[UnusableAddress] = []
        """Addresses that were left out of answers. The caller reports and clears them."""
        self.zones = tuple(Zone(domain, settings, self.unusable) for domain in domains)
        """The domain, then the alternative one."""
        self._cache = _AnswerCache(settings.max_cached_bytes)
        self._distance: Distance | None = None

    def set_distances(self, distance: Distance | None) -> None:
        """Sorts instances by ``distance`` from now on, nearest first. None selects random order."""
        self._distance = distance
        self._cache = _AnswerCache(self.settings.max_cached_bytes)

    def respond(
        self,
        message: bytes,
        transport: Transport,
        get_view: GetView,
        *,
        recursion: bool = False,
        is_leaderless: bool = False,
        epoch: int = 0,
        reshuffle: bool = True,
        query_results: PreparedQueryResults = NO_QUERIES,
        previous_outcome: MissingView | MissingQuery | None = None,
        seed: float = 0.0,
    ) -> Outcome:
        """Returns the response to ``message``, or what has to happen first.

        - ``query_results``: the results of the prepared queries that were executed for this message.
        - ``epoch``: the same number for all messages between which no view can have changed, or 0 if that is unknown.
        - ``reshuffle``: whether to shuffle the records again. Callers set it for a message that did not arrive together with others.
        - ``is_leaderless``: whether no leader is known, so that the answer may be stale.
        - ``previous_outcome``: the previous outcome for this message, which saves parsing it again.
        - ``seed``: makes every attempt for one query choose the same random CNAME target.
        """
        is_plain = transport is Transport.UDP and not recursion and not is_leaderless
        key = message[2:] if is_plain else (message[2:], transport is Transport.TCP, recursion, is_leaderless)
        cached = self._cache.get(key)
        try:
            if cached is not None and ((epoch and cached.epoch == epoch) or cached.is_current(get_view)):
                cached.epoch = epoch
                return message[:2] + (cached.only or cached.next(reshuffle=reshuffle))
        except MissingView as missing:
            return missing.with_traceback(None)
        parsed = None if previous_outcome is None else previous_outcome.parsed
        if parsed is not None and parsed[1] in self.zones:  # after a reload, the zone belongs to the previous core
            request, zone, form = parsed
        elif (new := parse_request(message)) is None:
            return None
        elif new.fault or (new.edns is not None and new.edns.version and not self.settings.compat.lenient_questions):
            return self._fit(new, Answer(new.fault or Rcode.BADVERS, authoritative=False), transport, recursion)
        else:
            request = new
            zone, form = locate(request.labels, self.zones, self.settings.datacenter)
        settings = self.settings
        datacenter = form.datacenter if type(form) is UnknownName else ""
        if datacenter and self.knows(datacenter):
            return OtherDatacenter(datacenter)
        views = ViewReader(get_view)
        question = Question(
            request.labels,
            request.qtype,
            zone,
            form,
            settings,
            self.zones,
            self._source,
            views,
            self._distance,
            query_results,
            self._home,
            seed,
        )
        try:
            answer = refusal(request, settings) or answer_question(question)
        except (MissingView, MissingQuery) as missing:
            missing.parsed = (request, zone, form)
            return missing.with_traceback(None)  # a traceback would form a reference cycle with the caller's frame
        if is_leaderless and answer.authoritative:
            answer = replace(answer, error=_stale(answer))
        # A prepared query may depend on the client's address, and a remote target may be a prepared query too. Resolvers must then not
        # share the response among clients.
        if (query_results or answer.remote) and request.edns is not None and request.edns.client_address:
            request = replace(request, edns=replace(request.edns, is_for_client=True))
        if answer.remote:
            return RemoteTargets(request, answer)
        if answer.outside is not None and recursion and request.recursion_desired:
            return OutsideName(request, answer.outside, answer, allowed_size(request, transport, settings))
        response, reordering = fit(request, answer, transport, settings, self._source, recursion)
        if answer.is_cacheable and not datacenter and len(message) <= _MAX_KEY:
            has_orders = len(answer.choices.records) > 1
            compose = (reordering or partial(self._compose, request, answer, transport, recursion)) if has_orders else None
            self._cache.put(key, _CachedAnswer(tuple(views.dependencies), response[2:], compose, epoch))
        return response

    def resolve(
        self, target: Target, get_view: GetView, query_results: PreparedQueryResults, *, is_leaderless: bool, seed: float = 0.0
    ) -> Answer:
        """Resolves a CNAME or SRV target for the core of another datacenter. Raises ``MissingView`` or ``MissingQuery``."""
        views = ViewReader(get_view)
        blank = Question(
            (),
            target.qtype,
            self.zones[0],
            None,
            self.settings,
            self.zones,
            self._source,
            views,
            self._distance,
            query_results,
            self._home,
            seed,
        )
        answer = answer_target(blank, target)
        return replace(answer, error=_stale(answer)) if is_leaderless else answer

    def finish(self, request: Request, answer: Answer, transport: Transport, *, recursion: bool) -> bytes | OutsideName:
        """Returns the response for an answer that is not cached, unless a recursor has to complete it."""
        if answer.outside is not None and recursion and request.recursion_desired:
            return OutsideName(request, answer.outside, answer, allowed_size(request, transport, self.settings))
        return self._fit(request, answer, transport, recursion)

    def new_seed(self) -> float:
        """Returns a ``Question.seed`` for all attempts to answer one query."""
        return self._source.random()

    def forget_unused(self) -> None:
        """Drops the cached answers that were not used since the last call."""
        self._cache.rotate()

    def fail(self, message: bytes, transport: Transport, error: ExtendedError, *, recursion: bool = False) -> bytes | None:
        """Returns SERVFAIL with the reason ``error``; None if no response is due."""
        request = parse_request(message)
        if request is None:
            return None
        return self._fit(request, Answer(Rcode.SERVFAIL, authoritative=False, error=error), transport, recursion)

    def fail_reverse(self, request: Request, transport: Transport, error: ExtendedError, *, recursion: bool) -> bytes | OutsideName:
        """Returns SERVFAIL for a reverse lookup whose address could not be read from the catalog, unless a recursor may still resolve
        it."""
        return self.finish(request, undecided_address(request.labels, error), transport, recursion=recursion)

    def complete(self, outside: OutsideName, answer: Answer, transport: Transport) -> bytes:
        """Returns the response to a question that a recursor has resolved."""
        if outside.answer.is_undecided and not (answer.answer or answer.is_truncated):
            answer = outside.answer
        return self._fit(outside.request, answer, transport, recursion=True)

    def truncated(self, message: bytes) -> bytes | None:
        """Returns an empty response with TC, so that the client retries over TCP; None if no response is due."""
        request = parse_request(message)
        if request is None or request.fault is not Rcode.NOERROR:
            return None
        return truncated(request, self.settings)

    def _compose(self, request: Request, answer: Answer, transport: Transport, recursion: bool) -> bytes:
        return self._fit(request, answer, transport, recursion)[2:]

    def _fit(self, request: Request, answer: Answer, transport: Transport, recursion: bool) -> bytes:
        return fit(request, answer, transport, self.settings, self._source, recursion)[0]


def _stale(answer: Answer) -> ExtendedError:
    """Returns the extended error for an answer that may be old (RFC 8914 sections 4.4 and 4.20). Its text includes the answer's own
    error."""
    code = ErrorCode.STALE_NXDOMAIN if answer.rcode is Rcode.NXDOMAIN else ErrorCode.STALE_ANSWER
    return ExtendedError(code, f"{answer.error.text}; no cluster leader" if answer.error else "no cluster leader")
