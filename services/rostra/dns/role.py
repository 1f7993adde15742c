"""The DNS role: connects the reader of views, the responder, the sockets and the gRPC servicer."""

import asyncio
import random
from collections.abc import Callable, Mapping
from typing import Final

from msgspec.structs import replace

from rostra.common.net.listening import OWN_PORTS, Ports
from rostra.dns import metrics
from rostra.dns.absent_names import AbsentNames
from rostra.dns.core.core import Core
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.view_reader import SERVERS
from rostra.dns.distances import NodeDistances
from rostra.dns.driver import Driver
from rostra.dns.explainer import DatacenterReaders, Explainer, Readers
from rostra.dns.first_lookups import FirstLookups
from rostra.dns.lookups import Lookups
from rostra.dns.query_runner import QueryRunner
from rostra.dns.recursion import make_recursion
from rostra.dns.responder import Responder
from rostra.dns.servicer import DnsServicer
from rostra.errors import RostraError
from rostra.views.reader import Reader
from rostra.views.streams.activity import IS_BACKGROUND

_RETRY_S: Final = 0.5
_MAX_RETRY_S: Final = 15.0
"""While the servers refuse the token, the retry delay grows by 10% each time, up to this. Queries still try the token immediately."""
_TOKEN_CHECK_INTERVAL_S: Final = 5.0
"""How often the role checks that the permissions of its token are still known. The check is local, and sends no request."""
_UNUSED_S: Final = 300.0
"""A cached response is dropped after it has been unused for between once and twice this time."""


class DnsRole:
    """Serves DNS on every address of the settings, and over gRPC through ``servicer``."""

    name: Final = "dns"

    def __init__(
        self,
        reader: Reader,
        settings: DnsSettings,
        *,
        source: random.Random | None = None,
        datacenters: DatacenterReaders | None = None,
        distances: NodeDistances | None = None,
        for_callers: Readers | None = None,
        queries: QueryRunner | None = None,
        ports: Ports = OWN_PORTS,
        knows_token: Callable[[], bool] = lambda: True,
        first_lookups: FirstLookups | None = None,
        absent_names: AbsentNames | None = None,
    ) -> None:
        """``distances`` supplies the distances for the setting ``nearest_first``. ``for_callers`` reads with the permissions of the current
        caller's token; if it is None, every caller may see what the role sees. Without ``queries``, names of prepared queries do not exist.
        ``knows_token`` returns whether the permissions of ``reader``'s token are known. ``first_lookups`` and ``absent_names`` are
        given if the views are preloaded."""
        self._knows_token = knows_token
        self._queries = queries
        self._distances = distances
        self._reader = reader
        self._source = source or random.Random()
        self._datacenters = datacenters
        self._settings = settings
        self._responders: dict[str, tuple[Reader, Responder]] = {}
        recursion = make_recursion(settings, self._source)
        self._responder = Responder(
            self._core(settings), reader, recursion, self._responder_for, queries, first_lookups=first_lookups, absent_names=absent_names
        )
        self._driver = Driver(self._responder, ports)
        for_answers = self._readers = Readers(reader, datacenters)
        explainer = Explainer(self._responder, self._responder_for, for_answers, for_callers or for_answers)
        self.lookups = Lookups(self._responder)
        self.servicer = DnsServicer(self._responder, explainer)

    @property
    def endpoints(self) -> tuple[tuple[str, int], ...]:
        """Addresses and ports on which the role listens."""
        return self._driver.endpoints

    @property
    def tls_endpoints(self) -> tuple[tuple[str, int], ...]:
        """Addresses and ports of DNS over TLS."""
        return self._driver.tls_endpoints

    @property
    def ready(self) -> bool:
        """Whether the token is known and the catalog was once as fresh as the leader, so that NXDOMAIN is safe."""
        return self._responder.freshness.caught_up and self._knows_token()

    async def start(self) -> None:
        """Binds the sockets. Raises ``RostraError`` if a port is in use. Queries that arrive before ``run`` get SERVFAIL or no response."""
        await self._driver.start()

    async def run(self) -> None:
        """Runs the background work, and the tasks of queries that have to wait, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            self._responder.tasks = tasks
            metrics.PENDING.set_function(lambda: self._responder.pending)
            if self._distances is not None:
                tasks.create_task(
                    self._distances.run(lambda: self._responder.settings.nearest_first, self._responder.set_distances), name="dns: near"
                )
            tasks.create_task(self._forget_unused(), name="dns: cache")
            try:
                await self._stay_ready()
            finally:
                await self._driver.hand_over()
                self._responder.tasks = None

    async def stop(self) -> None:
        await self._driver.stop()

    def prepare(self, settings: DnsSettings) -> Callable[[], None]:
        """Checks new settings and returns a function that applies them. Raises ``ConfigError``. Changes nothing itself."""
        core, recursion = self._core(settings), make_recursion(settings, self._source)

        def apply() -> None:
            self._settings = settings
            self._responders.clear()
            self._responder.configure(core, recursion)

        return apply

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"dns": {"ready": str(self.ready).lower(), "pending": str(self._responder.pending)}}

    def _core(self, settings: DnsSettings) -> Core:
        return Core(settings, self._source, self._datacenters.knows) if self._datacenters is not None else Core(settings, self._source)

    def _responder_for(self, datacenter: str) -> Responder:
        """Returns the responder that uses the views of another datacenter. Raises ``NoPath``."""
        reader = self._readers.of(datacenter)
        found = self._responders.get(datacenter)
        if found is None or found[0] is not reader:
            settings = replace(self._settings, datacenter=datacenter)
            core, recursion = Core(settings, self._source, home=self._settings.datacenter), make_recursion(settings, self._source)
            responder = Responder(core, reader, recursion, queries=self._queries, home=self._responder)
            found = self._responders[datacenter] = (reader, responder)
        return found[1]

    async def _stay_ready(self) -> None:
        """Keeps the permissions of the token loaded. They are dropped when the Raft log is rolled back. A query would fetch them again, but
        a load balancer sends no queries to a role that is not ready."""
        await self._catch_up()
        while True:
            await asyncio.sleep(_TOKEN_CHECK_INTERVAL_S)
            if not self._knows_token():
                await self._catch_up()

    async def _catch_up(self) -> None:
        """Reads the list of servers before the first query arrives, and retries until a catalog that is as fresh as the leader has
        responded."""
        pause_s = _RETRY_S
        while not await self._read_servers(is_background=pause_s > _RETRY_S):
            # If the ports are shared with another process, receiving starts only after the first attempt.
            self._driver.serve()
            is_refused = self._reader.contact.known_leader and not self._knows_token()
            pause_s = min(1.1 * pause_s, _MAX_RETRY_S) if is_refused else _RETRY_S
            await asyncio.sleep(pause_s * self._source.uniform(0.5, 1.0))
        self._driver.serve()

    async def _forget_unused(self) -> None:
        while True:
            await asyncio.sleep(_UNUSED_S)
            self._responder.remote_routes.clear()
            if self._responder.first_lookups is not None:
                self._responder.first_lookups.forget_idle(self._responder.freshness.now)
            if self._datacenters is not None:
                self._responders = {name: found for name, found in self._responders.items() if self._datacenters.knows(name)}
            for responder in (self._responder, *(other for _, other in self._responders.values())):
                responder.core.forget_unused()

    async def _read_servers(self, *, is_background: bool) -> bool:
        """Reads the list of servers, and returns whether that succeeded."""
        before = IS_BACKGROUND.set(is_background)
        try:
            await self._responder.read((SERVERS,))
        except RostraError:
            return False
        finally:
            IS_BACKGROUND.reset(before)  # the sockets, and so all queries, inherit the context of this task
        return True
