"""Produces the response to each DNS query, for every transport.

The I/O-free ``Core`` returns either the response or what it still needs: views, a prepared query, a recursor or another datacenter. This
module fetches that and calls the core again.

A query is served synchronously if this process has the records. If it needs only the records of one name, it is served from a callback when
a server has sent them. All other queries wait in a task.

``freshness`` tracks the state of the views. They have *caught up* once they have been as fresh as the leader; from then on,
``can_serve_immediately`` is true if the settings allow their staleness. An *epoch* is a period in which no view changes, so that cached
responses need no check.

*Preloaded* views exist before their first query, and may lack a write that was just acknowledged. So the first few lookups of such a name
wait for a read barrier (``first_lookups``); after them, the name is *popular*. To *render* an entry is to convert it to DNS records, and to
*peek* is to get a view only if this process already has it.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import Entry, Topic, TopicKind
from rostra.common.rpc.hello import version_note
from rostra.dns import metrics, question_log
from rostra.dns.absent_names import AbsentNames
from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError, Target
from rostra.dns.core.answers import with_target
from rostra.dns.core.choices import Distance
from rostra.dns.core.core import Core, OtherDatacenter, Outcome, OutsideName, RemoteTargets
from rostra.dns.core.query_results import NO_QUERIES, MissingQuery, PreparedQueryResult, PreparedQueryResults
from rostra.dns.core.view_reader import GetView, MissingView
from rostra.dns.core.wire import Rcode, Transport, parse_request
from rostra.dns.first_lookups import FirstLookups
from rostra.dns.freshness import Freshness
from rostra.dns.query_runner import QueryRunner
from rostra.dns.rate_limit import RateLimit
from rostra.dns.recursion import Recursion
from rostra.dns.remote_routes import RemoteRoutes
from rostra.dns.shares import Shares
from rostra.errors import Busy, NotReady, RostraError
from rostra.views.reader import Reader, Reading
from rostra.views.view import View

REPORT_INTERVAL_S: Final = 60.0
MAX_ROUNDS: Final = 32
"""The most times that one query may fetch further data. Each alias in a chain can need another view, as can each target of an SRV
record."""

MAX_REPORTED: Final = 4096
"""Maximum number of unusable addresses that are logged."""

type Needed = MissingView | MissingQuery | OutsideName | OtherDatacenter | RemoteTargets
"""What has to happen before there is a response."""

type Send = Callable[[bytes | None], None]
"""Sends the response to a deferred query. The argument is None if no response is due."""

_TOO_OLD: Final = "no server is responding, and the cached data is older than max_stale"
_TOO_FAST: Final = "the catalog changes faster than it can be read"

_log = logging.getLogger("rostra.dns")


class _DeferredQuery(Struct, frozen=True):
    """A query that is waiting for data."""

    needed: Needed
    message: bytes
    transport: Transport
    client: str
    send: Send


class Responder:
    """Serves the queries for one datacenter. The role sets ``tasks`` while it runs; without it, a query that would have to wait is
    dropped."""

    def __init__(
        self,
        core: Core,
        reader: Reader,
        recursion: Recursion,
        responder_for: Callable[[str], Responder] | None = None,
        queries: QueryRunner | None = None,
        home: Responder | None = None,
        first_lookups: FirstLookups | None = None,
        absent_names: AbsentNames | None = None,
    ) -> None:
        """``responder_for`` returns the responder of another datacenter, or raises ``NoPath``. Without ``queries``, names of prepared
        queries do not exist. If this responder serves another datacenter, ``home`` is the responder of the agent's own datacenter.
        ``first_lookups`` and ``absent_names`` are given only if the views are preloaded."""
        self.first_lookups = first_lookups
        self._absent_names = absent_names
        self._home = home
        self._remote_name = "" if home is None else core.settings.datacenter
        """The datacenter, or empty for the agent's own."""
        self._shares: Shares = Shares() if home is None else home._shares
        """Divides the slots for waiting queries among the recursors, other datacenters and prepared queries, so that one that hangs cannot
        take all."""
        self._queries = queries
        self._responder_for = responder_for
        self.remote_routes: RemoteRoutes[Responder] = RemoteRoutes(self._ready_responder)
        """Remembers which queries are for another datacenter, so that a repeated one reaches that datacenter's cache without being
        parsed."""
        self._remote_messages = self.remote_routes.by_message
        self.tasks: asyncio.TaskGroup | None = None
        self.pending = 0
        """The number of deferred queries that are waiting for data."""
        self.freshness = Freshness(reader, time.monotonic)
        self._reader = reader
        self._distance: Distance | None = None
        self._last_report = -REPORT_INTERVAL_S
        self._reported: set[tuple[str, str]] = set()
        self.configure(core, recursion)

    def configure(self, core: Core, recursion: Recursion) -> None:
        """Applies new settings, from the next message on."""
        self.core = core
        self.remote_routes.clear()
        self._unusable = core.unusable
        self.set_distances(self._distance)
        self.settings = core.settings
        self._recursion = recursion
        self.rate_limit = RateLimit(core.settings.response_rate_limit) if core.settings.response_rate_limit else None
        self.freshness.configure(self.settings)

    def set_distances(self, distance: Distance | None) -> None:
        """Sets the distances to other nodes. They are used if ``nearest_first`` is set."""
        self._distance = distance
        self.core.set_distances(distance if self.core.settings.nearest_first else None)

    def try_respond(self, message: bytes, transport: Transport, client: str, *, reshuffle: bool = True) -> Outcome:
        """Tries to respond without waiting. Returns the response, None if none is due, or what must be fetched first.

        The caller must call ``freshness.update`` first, in the same iteration of the event loop. Without ``reshuffle``, the response may
        reuse a cached order of its records.
        """
        if self._remote_messages and (remote := self._remote_messages.get(message[2:])) is not None:
            # Looks up that datacenter's responder again after each ``freshness.update``, because it may have been replaced.
            if remote.update_count != self.freshness.update_count:
                self.remote_routes.renew(remote, self.freshness.update_count)
            if (other := remote.responder) is not None:
                outcome = other._respond(message, transport, other._get_view, client, epoch=other.freshness.epoch, reshuffle=reshuffle)
                if type(outcome) is not bytes:
                    return OtherDatacenter(remote.name)
                _record_outcome(outcome, transport, client)
                return outcome
        if self.freshness.can_serve_immediately:
            outcome = self._respond(message, transport, self._get_view, client, epoch=self.freshness.epoch, reshuffle=reshuffle)
            if type(outcome) is not bytes:
                outcome = self._try_without_request(outcome, message, transport, client)
        else:
            outcome = self._respond(message, transport, _no_view, client)
        _record_outcome(outcome, transport, client)
        return outcome

    def _try_without_request(self, needed: Outcome, message: bytes, transport: Transport, client: str) -> Outcome:
        """Returns the response if this process knows what a server would send for ``needed``. Otherwise returns ``needed``."""
        outcome = None
        if type(needed) is MissingQuery and self._queries is not None and (results := self._queries.peek(self._remote_name, needed.query)):
            outcome = self._respond(message, transport, self._get_view, client, query_results=results, after=needed)
        elif type(needed) is MissingView and self._absent_names is not None:
            # A repeated question has a cached response, and is not parsed. It gets a view of its own, which outlasts an outage.
            empty = None if needed.parsed is None else self._absent_names.empty_view(needed.topic)
            if empty is not None:
                outcome = self._respond(message, transport, self._view_getter({needed.topic: empty}), client, after=needed)
        return outcome if type(outcome) is bytes else needed

    async def respond(self, message: bytes, transport: Transport, client: str) -> bytes | None:
        """Returns the response, or None if none is due. Waits for any data that it needs, within the limits of the settings."""
        self.freshness.update()
        outcome = self.try_respond(message, transport, client)
        if outcome is None or isinstance(outcome, bytes):
            return outcome
        return await self._finish_and_record(outcome, message, transport, client, {})

    def defer(self, needed: Needed, message: bytes, transport: Transport, client: str, send: Send) -> bool:
        """Fetches what the response needs, and then calls ``send`` once. Returns False, and counts the drop, if too many queries are
        already waiting."""
        if self.tasks is None or self.pending >= self.settings.max_pending:
            metrics.BUSY.inc()
            return False
        self.pending += 1
        deferred = _DeferredQuery(needed, message, transport, client, send)
        if not (type(needed) is MissingView and self._start_one_shot_read(deferred, needed)):
            self._start_task(deferred, {})
        return True

    def _start_one_shot_read(self, deferred: _DeferredQuery, missing: MissingView) -> bool:
        """Reads the records from a server without a task, if the response needs only those of one name. Returns whether the read was
        started."""
        is_simple = missing.render is None and self.freshness.can_serve_immediately
        return (
            is_simple
            and not self._awaits_barrier(missing)
            and self._reader.read_once(missing.topic, partial(self._on_read_done, deferred, missing))
        )

    def _on_read_done(self, deferred: _DeferredQuery, missing: MissingView, result: Reading | RostraError | None) -> None:
        """Responds with the records that a server has sent. If the response needs more data, continues in a task."""
        if result is None:  # the permissions of the token have changed
            self._start_task(deferred, {})
            return
        message, transport, client = deferred.message, deferred.transport, deferred.client
        self.freshness.update()
        fetched: dict[Topic, View] = {}
        if isinstance(result, RostraError):
            outcome = self._read_failed(missing, result, message, transport, client)
        elif not self.freshness.is_within_max_stale(result.contact):
            outcome = self._fail(message, transport, _reason(NotReady(_TOO_OLD)), client)
        else:
            fetched[missing.topic] = result.views[0]
            outcome = self._respond(message, transport, self._view_getter(fetched), client, after=missing)
        if not (outcome is None or isinstance(outcome, bytes)):
            self._start_task(replace(deferred, needed=outcome), fetched)
            return
        _record_outcome(outcome, transport, client)
        self._complete(deferred, outcome)

    def _start_task(self, deferred: _DeferredQuery, fetched: dict[Topic, View]) -> None:
        if self.tasks is None:
            self._complete(deferred, None)
        else:
            self.tasks.create_task(self._finish_in_task(deferred, fetched), name="dns query")

    async def _finish_in_task(self, deferred: _DeferredQuery, fetched: dict[Topic, View]) -> None:
        response = None
        try:
            response = await self._finish_and_record(deferred.needed, deferred.message, deferred.transport, deferred.client, fetched)
        finally:
            self._complete(deferred, response)

    def _complete(self, deferred: _DeferredQuery, response: bytes | None) -> None:
        self.pending -= 1
        deferred.send(response)

    def refuse_as_busy(self, message: bytes, transport: Transport, client: str) -> bytes | None:
        """Returns the SERVFAIL response for a query that ``defer`` has rejected."""
        response = self._fail(message, transport, ExtendedError(ErrorCode.OTHER, "too many pending queries"), client)
        _record_outcome(response, transport, client)
        return response

    async def _finish_and_record(
        self, needed: Needed, message: bytes, transport: Transport, client: str, fetched: dict[Topic, View]
    ) -> bytes | None:
        try:
            response = await self._finish(needed, message, transport, client, fetched)
        except Exception:
            response = self._internal_error_response(message, transport, client)
        _record_outcome(response, transport, client)
        return response

    async def _finish(
        self, outcome: Outcome, message: bytes, transport: Transport, client: str, fetched: dict[Topic, View]
    ) -> bytes | None:
        """Fetches what the core needs until there is a response. ``fetched`` has the views that were read for this query so far."""
        query_results: dict[str, PreparedQueryResult | None] = {}
        seed = self.core.new_seed()
        for _ in range(MAX_ROUNDS):
            match outcome:
                case MissingQuery():
                    try:
                        query_results[outcome.query] = await self._run_prepared_query(outcome.query, _origin(message, client))
                    except RostraError as error:
                        return self._fail(message, transport, _reason(error), client)
                    outcome = self._respond(message, transport, self._view_getter(fetched), client, query_results=query_results, seed=seed)
                case MissingView():
                    try:
                        fetched.update(await self._fetch(outcome))
                    except RostraError as error:
                        outcome = self._read_failed(outcome, error, message, transport, client)
                    else:
                        outcome = self._respond(
                            message, transport, self._view_getter(fetched), client, query_results=query_results, seed=seed
                        )
                case OtherDatacenter():
                    return await self._forward(outcome.datacenter, message, transport, client)
                case RemoteTargets():
                    answer = await (self._home or self)._with_remote_targets(outcome.answer, _origin(message, client))
                    outcome = self.core.finish(outcome.request, answer, transport, recursion=self._recursion.serves(client))
                case OutsideName():
                    answer = await self._recursion.complete(outcome, self._shares)
                    return self.core.complete(outcome, answer, transport)
                case _:
                    return outcome
        return self._fail(message, transport, _reason(NotReady(_TOO_FAST)), client)

    async def _with_remote_targets(self, answer: Answer, client: str) -> Answer:
        """Adds the records of CNAME and SRV targets in other datacenters. An alias loop terminates, because each target lists the aliases
        that led to it."""

        async def resolve(target: Target) -> Answer:
            try:
                responder = self._responder_for(target.datacenter) if self._responder_for and self.core.knows(target.datacenter) else self
                return await responder._resolve(target, client)
            except RostraError as error:
                return Answer(Rcode.SERVFAIL, authoritative=False, error=_reason(error))

        while targets := answer.remote:
            answer = replace(answer, remote=())
            for target, rest in zip(targets, await asyncio.gather(*map(resolve, targets)), strict=True):
                answer = with_target(answer, target, rest, self.settings)
        return answer

    async def _resolve(self, target: Target, client: str) -> Answer:
        """Resolves a target from this responder's views. Raises ``RostraError``."""
        fetched: dict[Topic, View] = {}
        query_results: dict[str, PreparedQueryResult | None] = {}
        seed = self.core.new_seed()
        for _ in range(MAX_ROUNDS):
            self.freshness.update()
            get_view = self._view_getter(fetched) if self.freshness.can_serve_immediately else fetched.get
            try:
                return self.core.resolve(
                    target, get_view, query_results, is_leaderless=self.freshness.is_leaderless and not query_results, seed=seed
                )
            except MissingQuery as missing:
                query_results[missing.query] = await self._run_prepared_query(missing.query, client)
            except MissingView as missing:
                fetched.update(await self._fetch(missing))
        raise NotReady(_TOO_FAST)

    async def _fetch(self, missing: MissingView) -> Mapping[Topic, View]:
        view = await self._peek_after_barrier(missing)
        if view is None:
            (view,) = await self._read_within_share((missing.topic,))
        if missing.render is not None:
            await render(view, missing.render)
        return {missing.topic: view}

    def _awaits_barrier(self, missing: MissingView) -> bool:
        """Whether this process has the view, and the query waits only because ``first_lookups`` requires a read barrier."""
        if self.first_lookups is None or missing.render is not None or not self.freshness.can_serve_immediately:
            return False
        return self._peek(missing.topic) is not None

    async def _peek_after_barrier(self, missing: MissingView) -> View | None:
        """Waits for a read barrier and returns the view, if it is preloaded. Otherwise returns None."""
        if self.first_lookups is None or not self._awaits_barrier(missing):
            return None
        await self.first_lookups.wait()
        self.freshness.update()
        view = self._peek(missing.topic)
        if view is None or not self.freshness.can_serve_immediately:
            return None
        self.first_lookups.count(missing.topic, self.freshness.now)
        return view

    async def _read_within_share(self, topics: Sequence[Topic]) -> Sequence[View]:
        """Reads the views. A read for another datacenter raises ``Busy`` if that datacenter already holds its share of the slots."""
        if self._home is None:
            return await self.read(topics)
        with self._shares.waiting_for(f"datacenter {self.settings.datacenter}", self.settings.max_pending):
            return await self.read(topics)

    async def _run_prepared_query(self, query: str, client: str) -> PreparedQueryResult | None:
        """Executes a prepared query. As with views, stale results are allowed only after the catalog has caught up once, so that an
        existing name never gets NXDOMAIN."""
        if self._queries is None:
            return None
        self.freshness.update()
        with self._shares.waiting_for(f"prepared queries of {self.settings.datacenter}", self.settings.max_pending):
            return await self._queries.run(self._remote_name, query, client, may_be_stale=self.freshness.can_serve_immediately)

    def _ready_responder(self, datacenter: str) -> Responder | None:
        """Returns the responder of another datacenter if its views may be used as they are. Raises ``NoPath``."""
        assert self._responder_for is not None
        responder = self._responder_for(datacenter)
        responder.freshness.update()
        return responder if responder.freshness.can_serve_immediately else None

    async def _forward(self, datacenter: str, message: bytes, transport: Transport, client: str) -> bytes | None:
        assert self._responder_for is not None, "a core with other datacenters requires their responders"
        try:
            responder = self._responder_for(datacenter)
        except RostraError as error:
            return self._fail(message, transport, _reason(error), client)
        self.remote_routes.add(message, datacenter)
        responder.freshness.update()
        outcome = responder._respond(
            message, transport, responder._get_view if responder.freshness.can_serve_immediately else _no_view, client
        )
        return await responder._finish(outcome, message, transport, client, {})

    def _respond(
        self,
        message: bytes,
        transport: Transport,
        get_view: GetView,
        client: str,
        *,
        epoch: int = 0,
        reshuffle: bool = True,
        query_results: PreparedQueryResults = NO_QUERIES,
        after: MissingView | MissingQuery | None = None,
        seed: float = 0.0,
    ) -> Outcome:
        try:
            # A prepared query's result does not come from the views, so it is not marked stale when they have no leader.
            recursion, is_leaderless = self._recursion.serves(client), self.freshness.is_leaderless and not query_results
            outcome = self.core.respond(
                message,
                transport,
                get_view,
                recursion=recursion,
                is_leaderless=is_leaderless,
                epoch=epoch,
                reshuffle=reshuffle,
                query_results=query_results,
                previous_outcome=after,
                seed=seed,
            )
        except Exception:
            return self._internal_error_response(message, transport, client)
        if self._unusable:
            self._report_unusable()
        return outcome

    def _report_unusable(self) -> None:
        """Logs unusable addresses: each node and each instance once, no matter how often it is queried or registered."""
        for unusable in self._unusable:
            key = (unusable.node, unusable.service_id)
            if key not in self._reported and len(self._reported) < MAX_REPORTED:
                self._reported.add(key)
                about = {"node": unusable.node, "service_id": unusable.service_id, "address": unusable.address}
                _log.warning("address excluded from DNS: not a valid IP address or host name", extra=about)
        self._unusable.clear()

    def _read_failed(self, missing: MissingView, error: RostraError, message: bytes, transport: Transport, client: str) -> Outcome:
        """Returns the outcome after a failed read: SERVFAIL, except that a reverse lookup may be passed to a recursor."""
        if missing.topic.kind is not TopicKind.ADDRESS or missing.parsed is None:
            return self._fail(message, transport, _reason(error), client)
        return self.core.fail_reverse(missing.parsed[0], transport, _reason(error), recursion=self._recursion.serves(client))

    def _fail(self, message: bytes, transport: Transport, reason: ExtendedError, client: str) -> bytes | None:
        return self.core.fail(message, transport, reason, recursion=self._recursion.serves(client))

    def _internal_error_response(self, message: bytes, transport: Transport, client: str) -> bytes | None:
        """Handles an unexpected exception: returns SERVFAIL for this query, and logs at most one exception a minute."""
        metrics.ERRORS.inc()
        now = asyncio.get_running_loop().time()
        if now - self._last_report >= REPORT_INTERVAL_S:
            self._last_report = now
            _log.exception("failed to serve DNS query")
        return self._fail(message, transport, ExtendedError(ErrorCode.OTHER, "internal error"), client)

    async def read(self, topics: Sequence[Topic]) -> Sequence[View]:
        """Returns views that are fresh enough to use. Raises ``RostraError`` if there are none in time.

        Until the catalog has caught up once, they are read with default consistency, so that an existing name never gets NXDOMAIN.
        """
        self.freshness.update()
        consistency, timeout_s = (
            (Consistency.STALE, None) if self.freshness.can_serve_immediately else (Consistency.DEFAULT, self.settings.view_timeout_s)
        )
        try:
            reading = await self._reader.read(topics, consistency, timeout_s=timeout_s)
        except RostraError as error:
            if self.freshness.caught_up:
                raise
            raise NotReady(f"the catalog has not caught up since it started{version_note(error)}") from None
        if consistency is Consistency.STALE and not self.freshness.is_within_max_stale(reading.contact):
            raise NotReady(_TOO_OLD)
        self.freshness.caught_up = True
        return reading.views

    def _get_view(self, topic: Topic) -> View | None:
        """Returns the view if it may be used without waiting, and None otherwise."""
        view, first = self._peek(topic), self.first_lookups
        if view is None or first is None or first.is_popular(topic, self.freshness.now):
            return view
        # half of the waiting slots stay free for names without a view
        if self.pending < self.settings.max_pending // 2 and first.must_wait():
            return None
        first.count(topic, self.freshness.now)
        self.freshness.end_epoch()  # otherwise the next lookup would be served from the cache, uncounted
        return view

    def _peek(self, topic: Topic) -> View | None:
        try:
            if topic.kind is TopicKind.NODE:
                return self._reader.peek_node(topic)
            reading = self._reader.peek((topic,))
        except Busy:
            return None
        return None if reading is None else reading.views[0]

    def _view_getter(self, fetched: Mapping[Topic, View]) -> GetView:
        """Returns a function that looks up the views that were just read and, if stale views are allowed, all others too. A query that has
        already waited for the catalog needs no further read barrier."""
        if not self.freshness.may_be_stale:
            return fetched.get
        get_view = self._peek if fetched else self._get_view
        return lambda topic: fetched[topic] if topic in fetched else get_view(topic)


def _record_outcome(outcome: Outcome, transport: Transport, client: str) -> None:
    """Counts a response, and logs it if query logging is enabled."""
    if type(outcome) is bytes:
        metrics.ANSWERS[transport][outcome[3] & 0xF] += 1
        if question_log.is_enabled():
            question_log.log_answer(outcome, transport, client)
    elif outcome is None:
        metrics.NO_QUESTION.inc()


async def render(view: View, render: Callable[[Entry], object]) -> None:
    """Renders the entries of the view that are not rendered yet, in slices of a millisecond."""
    async for _ in in_slices(view.frozen().rendered(render)):
        pass


def _origin(message: bytes, client: str) -> str:
    """Returns the address for ``_ip`` in a prepared query. A forwarder may supply its client's address (RFC 7871), which grants no
    access."""
    request = parse_request(message)
    if request is None or request.edns is None:
        return client
    return request.edns.client_address or client


def _no_view(topic: Topic) -> View | None:
    return None


def _reason(error: RostraError) -> ExtendedError:
    if isinstance(error, NotReady):
        return ExtendedError(ErrorCode.NOT_READY, str(error))
    return ExtendedError(ErrorCode.NO_REACHABLE_AUTHORITY, str(error))
