"""The console lists ``now`` (current problems) and ``cluster`` (the servers). A *list* is the JSON behind one console page.

Unlike those in ``lists``, these two combine the catalog's data with that of the leader's autopilot, gossip and other datacenters.
``hidden`` names the resources that the token may not read completely; ``hidden_from`` checks each for the given name, or for all names if
that is empty. A *link* is a separate cluster that this one reads like a datacenter, but whose servers it cannot see.
"""

import asyncio
import contextlib
import time
from collections.abc import Mapping, Sequence
from typing import Final

from rostra.common.access.levels import Level, Resource
from rostra.common.model.autopilot import AutopilotState
from rostra.common.model.election import Election
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import CLUSTER_TAG, are_on_etcd, is_server, may_belong_to, server_address
from rostra.common.role_clients.catalog import ReadOptions
from rostra.errors import NoPath, RostraError
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.messages import Fields
from rostra.gateway.api.base.remote_datacenters import no_path
from rostra.gateway.console.hidden import hidden_from
from rostra.gateway.console.lists import NON_BLOCKING, Lists
from rostra.gateway.http.request import Request
from rostra.gateway.status.certificates import certificates, expired_servers
from rostra.gateway.status.cluster import by_autopilot, by_consensus, by_gossip, member_counts, summary_of
from rostra.gateway.status.role_reports import RoleReports
from rostra.gateway.status.roles import NoReport, Report, split_processes, with_roles

QUERY_TIMEOUT_S: Final = 2.0
"""How long to wait for the leader and for gossip. After that, their information is shown as unknown."""


class ClusterLists(EndpointGroup):
    """Produces the lists ``now`` and ``cluster``. Like those of ``Lists``, these two methods take a request and read options, and block if
    the options have a ``wait_index``."""

    def __init__(self, context: EndpointContext, lists: Lists) -> None:
        super().__init__(context)
        self._lists = lists
        fetch = context.backends.server_roles
        self._role_reports = None if fetch is None else RoleReports(fetch)

    async def now(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        """Returns the current problems and a summary of the cluster. ``certificates`` is None if gossip is unavailable, as for another
        datacenter."""
        overview = await self._lists.overview(request, options)
        names = [self._settings.datacenter]
        with contextlib.suppress(RostraError):
            names = list(await self._backends.datacenters.list())
        members = await self.members(request)
        cluster = await self.cluster_of(request, members)
        return {
            **overview,
            "cluster": {**summary_of(cluster), "from_leader": cluster["from_leader"]},
            "certificates": None if members is None else certificates(visible(members, request), time.time()),
            "node": self._settings.node_name,
            "datacenter": self._lists.remote_datacenter(request) or self._settings.datacenter,
            "datacenters": names,
            "hidden": sorted({*overview["hidden"], *cluster["hidden"]}),
        }

    async def cluster(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        """Returns the servers and the number of members. The servers are listed only with ``operator:read``."""
        if options.wait_index:
            await asyncio.sleep(options.wait_s)  # there is no notification of changes, so this polls
        members = await self.members(request)
        cluster = await self.cluster_of(request, members)
        reports = await self._roles_of(request, cluster["servers"])
        return {**cluster, "servers": with_roles(cluster["servers"], members or (), reports)}

    async def _roles_of(self, request: Request, servers: Sequence[Fields]) -> Mapping[str, Report]:
        addresses = {server["name"]: server["address"] for server in servers}
        if self._lists.remote_datacenter(request):
            return dict.fromkeys(addresses, NoReport.OTHER_DATACENTER)
        return {} if self._role_reports is None else await self._role_reports.latest(addresses)

    async def server_processes(self, request: Request, members: Sequence[Member]) -> list[Fields]:
        """Returns the processes of the other live servers that run as separate services. It needs ``operator:read``."""
        if self._role_reports is None or hidden_from(request, operator=""):
            return []
        servers = [each for each in self._local_state(request, members)[1] if each.status is MemberStatus.ALIVE]
        addresses = {each.name: server_address(each) for each in servers if each.name != self._settings.node_name}
        return split_processes(await self._role_reports.latest(addresses, refresh_s=QUERY_TIMEOUT_S))

    async def cluster_of(self, request: Request, members: Sequence[Member] | None, *, names_missing: bool = False) -> Fields:
        """Returns the ``cluster`` list without the state of each server's roles. ``members`` are the gossip members, or None if they are
        unknown. With ``names_missing``, even a caller without ``operator:read`` learns which voters are missing while there is no
        leader."""
        datacenter, hidden = self._lists.remote_datacenter(request), hidden_from(request, node="", operator="")
        is_link = bool(datacenter) and self._backends.datacenters.is_link(datacenter)
        may_see = "operator" not in hidden and not is_link
        found = await self._autopilot_state(datacenter) if may_see else None
        counts, servers, has_leader = (
            await self._remote_state(request, datacenter) if datacenter else self._local_state(request, members or ())
        )
        expired = expired_servers(servers, time.time())
        if found is not None:
            cluster = by_autopilot(found, expired, servers)
        elif not (datacenter or has_leader) and (may_see or names_missing) and (election := await self._election(servers)):
            cluster = by_consensus(election, expired, servers, shows_servers=may_see)
        else:
            cluster = by_gossip(servers, expired, has_leader=has_leader, shows_servers=may_see)
        if is_link:
            cluster = {
                **cluster,
                "link": True,
                "text": "Server details are not available through a link." if has_leader else cluster["text"],
            }
        return {
            "index": 1,
            "now_ms": time.time_ns() // 1_000_000,
            **cluster,
            "members": counts,
            "members_known": bool(datacenter) or members is not None,
            "hidden": hidden,
        }

    async def _autopilot_state(self, datacenter: str) -> AutopilotState | None:
        """Returns autopilot's state from the leader, or None if there is no leader or it does not respond."""
        if not datacenter and not self._backends.reader.contact.known_leader:
            return None
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                return await self._backends.catalog.of(datacenter).get_autopilot()
        except NoPath as error:
            raise no_path() from error
        except RostraError, TimeoutError:
            return None

    async def _election(self, servers: Sequence[Member]) -> Election | None:
        """Queries the servers for the voters and their state, to explain why there is no leader. Returns None on etcd, or if that is
        unknown."""
        query = self._backends.election
        return None if query is None or are_on_etcd(servers) else await query(servers)

    async def members(self, request: Request) -> Sequence[Member] | None:
        """Returns this datacenter's gossip members. Returns None if the request is for another datacenter, or if gossip does not
        respond."""
        if self._lists.remote_datacenter(request):
            return None
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                return (await self._backends.gossip.list_members())[0]
        except RostraError, TimeoutError:
            return None

    def _local_state(self, request: Request, members: Sequence[Member]) -> tuple[Fields, Sequence[Member], bool]:
        """Returns the counts of the members that the token may see, the servers, and whether a leader is known."""
        own = next((member.tags.get(CLUSTER_TAG, "") for member in members if member.name == self._settings.node_name), "")
        servers = [member for member in members if is_server(member.tags, self._settings.datacenter) and may_belong_to(member.tags, own)]
        return member_counts(visible(members, request)), servers, self._backends.reader.contact.known_leader

    async def _remote_state(self, request: Request, datacenter: str) -> tuple[Fields, Sequence[Member], bool]:
        """Returns the same as ``_local_state`` for another datacenter. Its gossip does not reach this agent, so the counts come from its
        catalog."""
        overview = await self._lists.overview(request)
        nodes = overview["nodes"]
        counts = {"alive": nodes["passing"] + nodes["warning"] + nodes["maintenance"], "failed": nodes["critical"], "left": 0}
        servers = []
        datacenters = self._backends.datacenters
        for address in () if datacenters.is_link(datacenter) else datacenters.servers(datacenter):
            host, _, port = address.rpartition(":")
            servers.append(Member(address, host.strip("[]"), int(port), {"port": port}, MemberStatus.ALIVE, 0))
        return counts, servers, overview["known_leader"]


def visible(members: Sequence[Member], request: Request) -> Sequence[Member]:
    """Returns the members whose nodes the token may read."""
    caller = request.permissions.caller
    if caller.allows_all(Resource.NODE, Level.READ, ""):
        return members
    return [member for member in members if caller.allows(Resource.NODE, Level.READ, member.name)]
