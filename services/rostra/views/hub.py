"""The hub: keeps this process's copies of catalog data, and serves the reads and writes of all its roles (docs/architecture.md, "A read").

Terms
-----
- A *topic* is a part of the catalog that can be watched, such as one service. A *view* is this process's copy of a topic. A subscribed
  topic is *live* once its view has caught up and receives every change.
- A *barrier* is the leader's confirmation that the views miss no acknowledged write. Every read that is not stale needs such a proof.
- A *one-shot read* fetches one service or node without subscribing to it. Its response is cached, and is served during an outage.
- The *hold time* is how long a request waits for a leader. A *pinned* topic is in use, so the hub does not *release* (unsubscribe) it.
- The *upstream* is the server in use, and ``contact`` is its last heartbeat. ``history`` tracks which log the views come from. The server
  *lags* while it has not reached the log index that this process has already seen (``history.unconfirmed_index`` is then not 0).

How to use it
-------------
The agent creates one ``Hub`` for each process, and runs ``await hub.run()`` in its task group. The roles get the hub as a ``Reader`` or
``BarrierReader``, and ``hub.writer`` as a ``Writer``; ``rostra.views.reader`` documents their methods. ``run`` does not fail if there is no
catalog: it searches for one until cancelled. Call all methods from the event loop of the process.

- ``peek`` is the fast path for stale reads: synchronous, no task, and no allocation except the ``Reading``. It returns None if the hub does
  not have a topic; ``read`` then fetches it. The first reads of one service or node are one-shot reads, or direct calls to a catalog in
  this process. All other reads subscribe to their topics.
- ``read_once`` starts a one-shot read with a callback instead of a task. The request carries its consistency, so it needs no separate
  barrier. The first response for a name is not a full view yet (``rostra.views.one_shot_view``).
- ``read`` supports every consistency. ``barrier`` and ``peek(topics, barrier)`` are the two halves of a read, for callers that serve many
  default reads in one callback. ``immediate_barrier`` is a shortcut if the leader is on this host.
- ``wait`` calls ``changed`` once initially and after each change of the views. It needs no barrier, but fails in an outage unless it is
  stale (``rostra.views.outages``). A blocking query that times out gets fresh data from ``read``.

Views are shared and change in place. Use a ``Reading`` before the next await, and do not modify it. Do not keep views: the hub stops
updating a view when it releases the topic (after ten idle minutes, or if more topics than the limit are in use).
"""

import asyncio
import math
import random
from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from rostra.common.access.modes import AccessMode
from rostra.common.hints import HintReader
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.identity import Identity
from rostra.common.model.topics import Entry, Topic
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.role_clients.messages import IDLE_REPORT_S
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.telemetry.refusals import Refusals
from rostra.common.tracing.steps import NO_STEP, STEP
from rostra.errors import NotReady
from rostra.views.access.agreement import AccessModeCheck
from rostra.views.access.callers import Callers, DownPolicy
from rostra.views.failover.home import Home
from rostra.views.failover.upstreams import Upstream, Upstreams
from rostra.views.health import HubHealth
from rostra.views.limits import DEFAULT_LIMITS, HubLimits
from rostra.views.metrics import BYTES, LIVE_TOPICS
from rostra.views.outages import OutageRule
from rostra.views.reader import CatalogWriter, InProcessTopics, Reading, Writer
from rostra.views.reads.current_views import CurrentViews
from rostra.views.reads.fresh_reads import FreshReads
from rostra.views.reads.node_names import NodeNames
from rostra.views.reads.one_shot_reads import OneShotReads
from rostra.views.reads.one_shot_requests import OneShotRequests
from rostra.views.reads.stale_reads import StaleReads
from rostra.views.reads.waiting_readers import WaitingReaders
from rostra.views.streams.watch_driver import WatchDriver
from rostra.views.streams.write_driver import WriteDriver
from rostra.views.sweeper import Sweeper
from rostra.views.writer import HubWriter


class Hub:
    """Builds and runs the parts that keep the views of one process. Implements ``BarrierReader``.

    - ``upstreams`` lists the catalogs that the hub may connect to. ``home``, the catalog of this process's own server, is used whenever it
      works.
    - ``role`` is the hub's name in the first message of each stream (Hello), in which both sides introduce themselves.
      ``runs_local`` adds there that this process has the local role.
    - ``datacenter`` names a remote datacenter, to which the catalogs then forward the streams.
    - ``in_process_writer`` and ``in_process_topics`` are direct interfaces to a catalog in this process: for writes, and for reads of one
      service or node.
    - ``down_policy`` is None if this process has no ``acl`` block. Otherwise it says which permissions apply while no server responds. With
      ``report_only``, the process has such a block, but also accepts a catalog without access control. With ``expects_tokens``, access
      control counts as on until a catalog says otherwise.
    - ``translate`` rewrites each entry before a view stores it.
    - ``hint`` reads the read index that consensus publishes on this host. A barrier is reused while that index is unchanged.
    """

    def __init__(
        self,
        upstreams: Upstreams,
        identity: Identity,
        *,
        role: str = "gateway",
        runs_local: bool = False,
        datacenter: str = "",
        hold_s: float = HOLD_S,
        limits: HubLimits = DEFAULT_LIMITS,
        down_policy: DownPolicy | None = None,
        report_only: bool = False,
        expects_tokens: bool = False,
        in_process_writer: CatalogWriter | None = None,
        in_process_topics: InProcessTopics | None = None,
        rng: random.Random | None = None,
        translate: Callable[[Entry], Entry] | None = None,
        hint: HintReader | None = None,
        home: Upstream | None = None,
    ) -> None:
        access = AccessMode.of(enabled=down_policy is not None, report_only=report_only)
        rng = rng or random.Random()

        def connect(upstream: Upstream) -> CatalogStreamClient:
            return CatalogStreamClient(upstream.channel, identity, role, datacenter, access, runs_local=runs_local)

        # never idle: an idle hub gets rare heartbeats, but permissions must be revoked as soon as the server is lost
        if down_policy is DownPolicy.DENY:
            limits = replace(limits, idle_after_s=math.inf)
        self.home = None if home is None else Home(home)
        if home is not None:  # in a large cluster, rarer heartbeats would hide a hung catalog for more than 10 s
            limits = replace(limits, idle_report_s=IDLE_REPORT_S)

        self.stream = stream = WatchDriver(upstreams, connect, hold_s=hold_s, limits=limits, rng=rng, hint=hint, home=self.home)
        """The Watch stream, which fills the views and carries the barriers."""
        self.failover = stream.failover_driver
        """Chooses the server. All other calls to the servers should use its ``connection`` too."""
        self.health = HubHealth(stream, self.home, limits.election_s)
        self.outages = OutageRule(self.health.is_confirmed, lambda: asyncio.shield(stream.barrier(Consistency.DEFAULT)))
        self._subscriptions = stream.subscriptions
        self._subscriptions.translate = translate
        self._write_driver = WriteDriver(connect, stream, rng)

        self.callers = self._make_callers(datacenter or identity.datacenter, down_policy)
        """Knows which token may see which topics."""
        self.callers.set_enabled(is_on=access.has_tokens or expects_tokens)
        self._connect_access(AccessModeCheck(access, f"{role} of node {identity.name}", upstreams, self.callers, self._drop_views))
        self.writer: Writer = HubWriter(stream, self._write_driver, self.callers, in_process_writer, hold_s)

        node_names = NodeNames(self._subscriptions, upstreams.population, limits.idle_s)
        self.views = views = CurrentViews(stream, node_names, in_process_topics)
        requests = OneShotRequests(stream, views)
        self._waiting_readers = WaitingReaders(views.find_all, lambda: stream.barriers.in_flight_since, stream.not_ready_error)
        self._stale_reads = StaleReads(stream, views, requests, self._waiting_readers, self.callers, limits)
        self._fresh_reads = FreshReads(stream, views, requests)
        self._one_shot_reads = OneShotReads(stream, views, requests, self._stale_reads, self._fresh_reads)
        self._sweeper = Sweeper(stream, node_names, self, limits.idle_s)

        # These methods of ``BarrierReader`` need only one part, which the roles call directly.
        self.peek = views.peek
        self.peek_node = views.peek_node
        self.subscribe = views.subscribe
        self.has_view = views.has_view
        self.read_once = self._one_shot_reads.read_once
        self.barrier = stream.read_barrier
        self.immediate_barrier = stream.immediate_barrier
        self.mark_used = stream.activity.mark_used

        if not datacenter:
            stream.check_cluster = lambda upstream, cluster_id: upstream.check_cluster(cluster_id)
            LIVE_TOPICS.set_function(lambda: self._subscriptions.live_count)
            for name, of_keys in (("keys", True), ("catalog", False)):
                BYTES.labels(name).set_function(partial(self._subscriptions.size, of_keys=of_keys))

    def _make_callers(self, datacenter: str, down_policy: DownPolicy | None) -> Callers:
        return Callers(self.stream.tokens, datacenter, down_policy, Refusals())

    def _connect_access(self, agreement: AccessModeCheck) -> None:
        """Lets the streams use tokens, and reports to ``callers`` the events that end permissions."""
        self._subscriptions.token_of = self.callers.token_of
        self.stream.on_loss = self.callers.on_server_lost
        self.stream.on_log_replaced = self.callers.forget_all
        self.stream.on_hello = agreement.accept
        self.stream.on_open = agreement.adopt_mode
        self._write_driver.on_hello = agreement.check

    def _drop_views(self) -> None:
        self._subscriptions.invalidate_all()
        self.callers.forget_all()

    async def run(self) -> None:
        """Runs the streams until cancelled. Then all waiting calls raise ``NotReady``."""
        TOKEN.set("")  # the task may have been started by a request; each topic and each write has its own token
        CLIENT.set("")
        STEP.set(NO_STEP)
        try:
            await run_until_first_ends(
                watch=self.stream.run(), write=self._write_driver.run(), sweep=self._sweeper.run(), outages=self.outages.run()
            )
        finally:
            self._one_shot_reads.stop()
            self._waiting_readers.fail_all(NotReady("the catalog client has stopped"))

    @property
    def contact(self) -> Contact:
        """The server's last heartbeat, which says how fresh its state is."""
        return self.stream.contact

    @property
    def changes(self) -> int:
        """A number that changes whenever a view or the permissions of a token change."""
        in_process_index = 0 if (catalog := self.views.in_process_topics) is None else catalog.applied_index
        return self._subscriptions.changes + self.callers.changes + in_process_index

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        if consistency is Consistency.STALE:
            return self.peek(topics) or await self._stale_reads.read(topics, timeout_s)
        reading = await self._one_shot_reads.try_read(topics, consistency, self.stream.barriers.hold_s if timeout_s is None else timeout_s)
        return reading or await self._fresh_reads.read(topics, consistency, timeout_s)

    async def wait(
        self, topics: Sequence[Topic], consistency: Consistency, changed: Callable[[Reading], bool], *, timeout_s: float
    ) -> Reading:
        with self.stream.activity.keep_active():
            return await self.outages.enforce(consistency, self._waiting_readers.wait(tuple(topics), changed, timeout_s))
