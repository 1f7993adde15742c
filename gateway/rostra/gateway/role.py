"""The gateway role: builds Consul's HTTP API from the views and the services of this node."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Mapping, Sequence

from rostra.common.rpc.rates import Rates
from rostra.common.views.callers import Callers
from rostra.common.views.reader import BarrierReader, BatchWriter
from rostra.errors import NoPath
from rostra.gateway.api.acl.acl import AclEndpoints
from rostra.gateway.api.acl.logins import LoginEndpoints
from rostra.gateway.api.acl.questions import QuestionEndpoints
from rostra.gateway.api.acl.templates import TemplateEndpoints
from rostra.gateway.api.agent.agent import AgentEndpoints
from rostra.gateway.api.agent.dns_over_https import DnsApi, DnsOverHttps
from rostra.gateway.api.agent.events import EventEndpoints
from rostra.gateway.api.agent.local import LocalEndpoints
from rostra.gateway.api.agent.metrics import Metrics
from rostra.gateway.api.agent.tokens import AgentTokenEndpoint
from rostra.gateway.api.base.remote_datacenters import Datacenters, SingleDatacenter
from rostra.gateway.api.base.upstreams import (
    AclApi,
    AgentApi,
    Authorize,
    CoordinateApi,
    EventsApi,
    EventSender,
    GossipApi,
    KeyApi,
    QueryApi,
    RaftInfo,
    RaftServers,
    SessionApi,
    SnapshotApi,
)
from rostra.gateway.api.discovery.all_datacenters import AllDatacenters
from rostra.gateway.api.discovery.catalog import CatalogReads
from rostra.gateway.api.discovery.datacenters import DatacenterReads
from rostra.gateway.api.discovery.writes import CatalogWrites
from rostra.gateway.api.kv.keys import KeyEndpoints
from rostra.gateway.api.kv.sessions import SessionEndpoints
from rostra.gateway.api.kv.transactions import TransactionEndpoint
from rostra.gateway.api.operator.autopilot import AutopilotApi, AutopilotEndpoints, NoAutopilot
from rostra.gateway.api.operator.coordinates import CoordinateEndpoints
from rostra.gateway.api.operator.keyring import KeyringEndpoints
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.api.operator.raft import RaftOperator
from rostra.gateway.api.operator.snapshot import SnapshotEndpoints
from rostra.gateway.api.operator.status import StatusReads
from rostra.gateway.api.queries.queries import QueryEndpoints
from rostra.gateway.console.endpoints import ConsoleEndpoints
from rostra.gateway.console.lists import ConsoleData, DnsExplanations, Lists
from rostra.gateway.console.places import Places
from rostra.gateway.console.situation import Situation
from rostra.gateway.openapi import Pages
from rostra.gateway.reads.reads import Reads
from rostra.gateway.routes import AclRoutes, Endpoints, build_table
from rostra.gateway.server.door import Door
from rostra.gateway.server.guard import Guard
from rostra.gateway.server.sockets import Sockets
from rostra.gateway.settings import GatewaySettings, Limits
from rostra.version import VERSION

log = logging.getLogger("rostra.gateway")


class GatewayRole:
    """Serves HTTP from ``start`` to ``stop``. It has no persistent state, and the services behind it may restart."""

    name = "gateway"

    def __init__(
        self,
        reader: BarrierReader,
        writer: BatchWriter,
        agent: AgentApi,
        gossip: GossipApi,
        raft: RaftInfo,
        dns: DnsApi,
        settings: GatewaySettings,
        tls: ssl.SSLContext | None = None,
        datacenters: Datacenters | None = None,
        autopilot: AutopilotApi | None = None,
        snapshots: SnapshotApi | None = None,
        servers_elsewhere: Callable[[str], RaftServers] | None = None,
        coordinates: CoordinateApi | None = None,
        *,
        keys: KeyApi,
        sessions: SessionApi,
        queries: QueryApi,
        events: EventsApi,
        event_sender: EventSender,
        console: ConsoleData,
        explanations: DnsExplanations,
        acl: AclApi | None = None,
        callers: Callers | None = None,
        authorize: Authorize | None = None,
        default_token: Callable[[], str] = lambda: "",
        rates: Rates | None = None,
    ) -> None:
        """With ``tls``, HTTPS is served too if ``settings`` has a port for it. Without ``datacenters`` there is only this one. Without
        ``autopilot`` its endpoints answer with an error. ``servers_elsewhere`` returns the Raft servers of another datacenter.
        ``explanations`` says what is in DNS. Without ``acl``, there are no routes for it. ``callers`` knows what a token may do;
        ``authorize`` asks the catalog about operations through gossip;
        ``default_token`` returns that of requests without one."""
        node_coordinates = NodeCoordinates(gossip, coordinates, callers)
        self._reads = reads = Reads(reader, node_coordinates, settings)
        datacenters = datacenters or SingleDatacenter(settings.datacenter)
        pages = Pages()
        catalog = AllDatacenters(CatalogReads(reads, settings), datacenters, settings)
        lists = Lists(console, explanations, settings.datacenter)
        endpoints = Endpoints(
            catalog=catalog,
            writes=CatalogWrites(writer, datacenters, settings),
            agent=AgentEndpoints(agent, gossip, settings, callers, authorize),
            local=LocalEndpoints(agent, reads.query_slots, settings),
            events=EventEndpoints(events, event_sender, reads.query_slots, settings),
            status=StatusReads(raft, datacenters, settings),
            coordinates=CoordinateEndpoints(
                gossip=gossip,
                nodes=node_coordinates,
                reader=reader,
                datacenters=datacenters,
                query_slots=reads.query_slots,
                settings=settings,
                callers=callers,
            ),
            datacenters=DatacenterReads(datacenters, settings),
            keys=KeyEndpoints(keys, catalog, writer, datacenters, settings),
            sessions=SessionEndpoints(sessions, settings),
            queries=QueryEndpoints(queries, reads.query_slots, settings),
            transactions=TransactionEndpoint(keys, reader, settings),
            autopilot=AutopilotEndpoints(autopilot or NoAutopilot(), settings),
            keyring=KeyringEndpoints(gossip, settings, callers, authorize),
            raft=RaftOperator(raft, servers_elsewhere or _no_other_datacenter, settings),
            snapshot=SnapshotEndpoints(snapshots, writer, settings),
            metrics=Metrics(settings),
            dns=DnsOverHttps(dns),
            console=ConsoleEndpoints(
                lists,
                Situation(
                    lists,
                    autopilot=autopilot or NoAutopilot(),
                    gossip=gossip,
                    reader=reader,
                    datacenters=datacenters,
                    settings=settings,
                ),
                Places(node_coordinates, gossip, reader, datacenters, settings),
                settings,
            ),
            pages=pages,
            acl=_acl_routes(acl, reads, settings) if acl is not None else None,
            agent_token=AgentTokenEndpoint(agent) if acl is not None else None,
        )
        self.table = build_table(endpoints)
        pages.describe_table(self.table, VERSION)
        guard = Guard(
            settings.node_name,
            callers,
            default_token,
            is_on=acl is not None,
            datacenter=settings.datacenter,
            datacenters=datacenters,
        )
        self.door = Door(self.table, reads, keys, writer, settings, guard, rates)
        self._sockets = Sockets(self.door, settings, tls)
        self._started = False

    @property
    def addresses(self) -> list[str]:
        """Addresses that serve HTTP: ``HOST:PORT`` or ``unix://PATH``."""
        return self._sockets.addresses

    @property
    def ready(self) -> bool:
        """Whether the sockets are open. Readiness does not depend on a leader, because stale reads need none."""
        return self._started

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Figures for ``rostra info``."""
        return {"gateway": {"connections": str(self.door.connections), "blocked_queries": str(self._reads.query_slots.taken)}}

    def reload(self, limits: Limits, web_origins: Sequence[str], *, read_only: bool) -> None:
        """Applies new limits and rules for web pages, also to open connections. The timeout of TLS handshakes stays as it is."""
        self.door.limits = limits
        self.door.rules.pages.origins = web_origins
        self.door.rules.pages.read_only = read_only
        self._reads.query_slots.limit = limits.blocked_queries
        self._reads.results.max_bytes = limits.answer_bytes

    async def start(self) -> None:
        """Opens the sockets. Raises an error that names the address if one cannot be bound."""
        await self._sockets.start()
        self._started = True
        for scheme, addresses in (("HTTP", self._sockets.addresses), ("HTTPS", self._sockets.secure_addresses)):
            for address in addresses:
                log.info("%s listening", scheme, extra={"address": address})

    async def run(self) -> None:
        """Runs until it is cancelled. The event loop serves the connections."""
        await asyncio.get_running_loop().create_future()

    async def stop(self) -> None:
        self._started = False
        await self._sockets.stop()


def _no_other_datacenter(datacenter: str) -> RaftServers:
    raise NoPath


def _acl_routes(acl: AclApi, reads: Reads, settings: GatewaySettings) -> AclRoutes:
    return AclRoutes(
        records=AclEndpoints(acl, reads.query_slots, settings),
        logins=LoginEndpoints(acl, settings),
        questions=QuestionEndpoints(acl, settings),
        templates=TemplateEndpoints(acl, settings),
    )
