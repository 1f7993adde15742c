"""``/v1/console/status``: collects the facts for each verdict of ``rostra status``, concurrently.

A *verdict* is the result for one subject, such as servers or backups: a state, a description and advice. If a query fails or times out, its
verdict is unknown, and the others are still returned. Further terms:

- ``hidden`` lists the resources that the token may not read completely. A token that no server could check has the empty permissions
  ``UNCHECKED``.
- A *trouble* is a persistent problem that a role reports about itself.
- A *replica* is a DNS or gateway process that belongs to no node.
- A *runner* is an agent that runs the health checks of nodes without an agent.
- The subject ``services`` means this node's processes, not the catalog's services.
"""

import asyncio
import time
from collections.abc import Awaitable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.consistency import Consistency
from rostra.common.model.members import Member
from rostra.common.model.processes import NodeProcess
from rostra.common.model.runners import RUNNERS
from rostra.common.model.servers import is_server
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.gossip import LAN, WAN
from rostra.common.role_clients.secrets import RecoveryMark
from rostra.errors import PermissionDenied, RostraError, Unavailable, UnknownToken
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.messages import Fields
from rostra.gateway.api.base.permissions import UNCHECKED
from rostra.gateway.console.cluster_lists import QUERY_TIMEOUT_S, ClusterLists, visible
from rostra.gateway.console.hidden import hidden_from
from rostra.gateway.console.parameters import invalid
from rostra.gateway.http.request import Request
from rostra.gateway.status import verdicts
from rostra.gateway.status.backups import backups_verdict, needs_mark
from rostra.gateway.status.certificates import certificates
from rostra.gateway.status.own_node import MAINTENANCE, own_node_verdicts
from rostra.gateway.status.runners import agentless_verdict, runners_verdict, unrun_checks_verdict
from rostra.gateway.status.split_servers import disks_verdict
from rostra.gateway.status.troubles import Observations, has_lost_cluster, rejection_verdict, trouble_verdicts
from rostra.gateway.status.verdicts import OwnToken, Verdict
from rostra.gateway.status.versions import versions_verdict
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.views.access.callers import EVERYBODY, UNREACHABLE, Callers

VERDICT_TIMEOUT_S: Final = 2 * QUERY_TIMEOUT_S + 1
"""The timeout for one verdict. The verdict on the servers waits for gossip, and then for the leader."""
_VERDICT_ONLY_FIELDS: Final = ("troubles", "disk")
"""The fields of a process that only the verdicts show."""
AGENT_READ: Final = "agent:read on this node"


class StatusEndpoint(EndpointGroup):
    """Collects the verdicts about this node and its servers."""

    def __init__(self, context: EndpointContext, cluster_lists: ClusterLists) -> None:
        super().__init__(context)
        self._cluster_lists = cluster_lists

    async def status(self, request: Request, _options: ReadOptions) -> Fields:
        settings = self._settings
        if self._remote_datacenter(request):
            raise invalid("dc", request.parameters.get("dc"), f"{settings.datacenter}, because status is reported only for this node")
        hidden = hidden_from(request, agent=settings.node_name, node="", operator="")
        processes = () if "agent" in hidden else self._backends.processes()
        async with asyncio.TaskGroup() as tasks:
            members = tasks.create_task(self._cluster_lists.members(request))
            checks = {
                "servers": self._check_servers(request, members),
                "services": self._check_services(processes, hidden),
                "certificates": self._check_certificates(request, members, hidden),
                "access": self._check_access(hidden),
                **({"disk": self._check_disk(hidden)} if self._backends.replica is None else {}),
                "backups": self._check_backups(request, members),
            }
            encrypted = tasks.create_task(self._is_gossip_encrypted(hidden))
            wan_members = tasks.create_task(self._wan_members())
            replicas = tasks.create_task(self._replicas(request))
            connected: list[ConnectedReplica] = []
            runners = tasks.create_task(self._check_runners(request, connected))
            own_node = tasks.create_task(self._check_own_node(request, members))
            check_tasks = {subject: tasks.create_task(_with_timeout(check)) for subject, check in checks.items()}
            server_processes = await self._cluster_lists.server_processes(request, await members or ())
        found = {subject: task.result() for subject, task in check_tasks.items()}
        found["servers"] = verdicts.with_own_outage(found["servers"], processes)
        if refused := versions_verdict(visible([*(members.result() or ()), *wan_members.result()], request), connected):
            found["versions"] = refused
        found |= {subject: verdict for subject, verdict in runners.result().items() if verdict is not None}
        troubles = self._check_troubles(request, processes, members.result(), hidden)
        for subject, verdict in (*troubles.items(), *own_node.result().items()):
            found[subject] = verdicts.merged(found[subject], verdict) if subject in found else verdict
        found["sync"] = verdicts.without_shared_error(found["sync"], found["servers"], self._backends.unreachable_reason())
        # Only one server reports that the cluster's data is lost, but that is critical at every node.
        if has_lost_cluster(each for each in visible(members.result() or (), request) if each.name != settings.node_name):
            found["identity"] = msgspec.structs.replace(found["identity"], state=verdicts.State.CRITICAL)
        # A node that the servers reject can check no token, so even a caller without permissions learns of the rejection.
        if "agent" in hidden and (refusal := rejection_verdict(self._backends.processes())) is not None:
            found["identity"] = refusal
        if MAINTENANCE in found:  # first, because it would be overlooked among the other passing verdicts
            found = {MAINTENANCE: found[MAINTENANCE], **found}
        if request.permissions is UNCHECKED:
            found = {subject: verdicts.with_unchecked_token(verdict) for subject, verdict in found.items()}
        return {
            "node": settings.node_name,
            "datacenter": settings.datacenter,
            "now_ms": time.time_ns() // 1_000_000,
            "state": verdicts.worst(each.state for each in found.values()),
            "verdicts": [{"subject": subject, **msgspec.structs.asdict(verdicts.without_repeats(each))} for subject, each in found.items()],
            "services": [
                {key: value for key, value in msgspec.to_builtins(each).items() if key not in _VERDICT_ONLY_FIELDS} for each in processes
            ],
            "server_services": server_processes,
            "replicas": _with_versions(replicas.result(), connected),
            "gossip_encrypted": encrypted.result(),
            "hidden": hidden,
        }

    async def _replicas(self, request: Request) -> list[Fields] | None:
        """Returns the DNS and gateway replicas of a secure cluster, most recently reporting first. Returns None without acl:read, or if no
        leader responds in time."""
        may_query = request.permissions is not UNCHECKED and request.permissions.caller.allows(Resource.ACL, Level.READ)
        if self._backends.acl is None or not (
            self._settings.is_secure_cluster and may_query and self._backends.reader.contact.known_leader
        ):
            return None
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                found = await self._backends.acl.admitted_nodes(only_edges=True)
        except RostraError, TimeoutError:
            return None
        return [
            {"name": each.name, "address": each.address, "state": each.state, "reported_ms": each.renewed_ns // 1_000_000}
            for each in sorted(found, key=lambda each: -each.renewed_ns)
        ]

    async def _wan_members(self) -> Sequence[Member]:
        """Returns the servers of other datacenters. Only a server knows them."""
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                members, _ = await self._backends.gossip.list_members(WAN)
        except RostraError, TimeoutError:
            return ()
        return [each for each in members if each.tags.get("dc") != self._settings.datacenter]

    async def _is_gossip_encrypted(self, hidden: Sequence[str]) -> bool | None:
        """Whether gossip is encrypted. Returns None if the token may not know, or if gossip does not respond."""
        if "agent" in hidden:
            return None
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                pool = (await self._backends.gossip.get_status()).pools.get(LAN)
        except RostraError, TimeoutError:
            return None
        return None if pool is None else pool.encrypted

    async def _check_servers(self, request: Request, members: Awaitable[Sequence[Member] | None]) -> Verdict:
        # Every caller learns which voters are missing: after a restart without a quorum no token can be checked, and a valid token must not
        # see less than a made-up one.
        cluster = await self._cluster_lists.cluster_of(request, await members, names_missing=True)
        has_consensus = any("consensus" in each.roles and "gossip" not in each.roles for each in self._backends.processes())
        return verdicts.servers_verdict(
            cluster, self._backends.unreachable_reason(), is_secure=self._settings.is_secure_cluster, has_consensus=has_consensus
        )

    async def _check_runners(self, request: Request, connected: list[ConnectedReplica]) -> dict[str, Verdict | None]:
        """Returns the verdicts about nodes without an agent, by subject. Most clusters have none. A server outage is left to another
        verdict. As a side effect, adds the replicas that the leader knows to ``connected``."""
        if request.permissions is UNCHECKED or not self._backends.reader.contact.known_leader:
            return {}
        try:
            (view,) = (
                await self._backends.reader.read(request.permissions.scope_topics((RUNNERS,)), Consistency.STALE, timeout_s=QUERY_TIMEOUT_S)
            ).views
        except RostraError:
            return {"external": verdicts.query_failed("no server returned the list of check runners")}
        runners = runners_verdict([each for each in view.values() if isinstance(each, ServiceInstance)], sees_all=not view.hides)
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                unrun = await self._backends.console.of("").count_unrun_checks(ReadOptions(consistency=Consistency.STALE))
        except RostraError, TimeoutError:
            unknown = verdicts.query_failed("no server returned the number of checks that are not being run")
            return {"external": unknown if runners is None else verdicts.merged(runners, unknown)}
        connected += unrun.replicas
        if unrun.count:
            runners = unrun_checks_verdict(unrun) if runners is None else verdicts.merged(runners, unrun_checks_verdict(unrun))
        return {"external": runners, "agentless": agentless_verdict(unrun.agentless) if unrun.HasField("agentless") else None}

    async def _check_own_node(self, request: Request, members: Awaitable[Sequence[Member] | None]) -> dict[str, Verdict]:
        """Returns the problems and the maintenance that the catalog shows for this node. A server outage is left to another verdict."""
        name, reader = self._settings.node_name, self._backends.reader
        if self._backends.replica is not None or request.permissions is UNCHECKED or not reader.contact.known_leader:
            return {}
        try:
            topics = request.permissions.scope_topics((Topic(TopicKind.NODE, name),))
            entries = list((await reader.read(topics, Consistency.STALE, timeout_s=QUERY_TIMEOUT_S)).views[0].values())
        except RostraError:
            return {"network": verdicts.query_failed("no server returned the health of this node")}
        return own_node_verdicts(entries, next((each.tags for each in await members or () if each.name == name), {}))

    async def _check_services(self, processes: Sequence[NodeProcess], hidden: Sequence[str]) -> Verdict:
        return verdicts.forbidden(AGENT_READ) if "agent" in hidden else verdicts.services_verdict(processes)

    def _check_troubles(
        self, request: Request, processes: Sequence[NodeProcess], members: Sequence[Member] | None, hidden: Sequence[str]
    ) -> Mapping[str, Verdict]:
        incomplete = None
        if "agent" in hidden or "node" in hidden:
            incomplete = verdicts.forbidden(AGENT_READ if "agent" in hidden else "node:read on all nodes")
        elif members is None:
            incomplete = verdicts.query_failed("gossip does not respond")
        elif not processes or not all(each.state.is_up for each in processes):
            incomplete = verdicts.query_failed("not all processes of this node are reporting")
        may_see = partial(request.permissions.caller.allows, Resource.NODE, Level.READ)
        has_leader = self._backends.reader.contact.known_leader
        found = trouble_verdicts(
            Observations(self._settings.node_name, processes, visible(members or (), request), may_see, incomplete, has_leader=has_leader)
        )
        if found["sync"].state is verdicts.State.PASSING:
            found["sync"] = verdicts.first_sync_verdict(processes, is_caught_up=self._backends.reader.contact.caught_up) or found["sync"]
        return found

    async def _check_certificates(self, request: Request, members: Awaitable[Sequence[Member] | None], hidden: Sequence[str]) -> Verdict:
        if (known := await members) is None:
            return verdicts.query_failed("gossip does not respond")
        return verdicts.certificates_verdict(certificates(visible(known, request), time.time()), sees_all="node" not in hidden)

    async def _check_access(self, hidden: Sequence[str]) -> Verdict:
        settings, callers, tokens = self._settings, self._backends.callers, self._backends.tokens
        if callers is None or not callers.is_on:
            return verdicts.ACCESS_OFF if self._backends.reader.contact.caught_up else verdicts.query_failed("no server has responded yet")
        if "agent" in hidden:
            return verdicts.forbidden(AGENT_READ)
        if tokens is None:
            return verdicts.ACCESS_WITHOUT_BLOCK
        is_node = self._backends.replica is None
        has_dns = settings.console.dns_port > 0 and (is_node or any("dns" in each.roles for each in self._backends.processes()))
        agent = await _own_token(callers, tokens.for_agent) if is_node else None
        dns = await _own_token(callers, tokens.for_dns) if has_dns else None
        return verdicts.access_verdict(
            settings.node_name, settings.datacenter, agent, dns, report_only=settings.acl_report_only, denies=callers.denies_by_default
        )

    async def _check_disk(self, hidden: Sequence[str]) -> Verdict:
        if "operator" in hidden:
            return verdicts.forbidden("operator:read")
        return disks_verdict(msgspec.json.decode(await self._backends.agent.get_host())["Disk"], self._backends.processes())

    async def _check_backups(self, request: Request, members: Awaitable[Sequence[Member] | None]) -> Verdict:
        if (known := await members) is None:
            return verdicts.query_failed("gossip does not respond")
        servers = [each for each in known if is_server(each.tags, self._settings.datacenter)]
        if len(visible(servers, request)) < len(servers):
            return verdicts.forbidden("node:read on the servers")
        current_mark = await self._recovery_mark() if needs_mark(servers) else RecoveryMark()
        return backups_verdict(servers, time.time(), current_mark)

    async def _recovery_mark(self) -> RecoveryMark | None:
        """Returns the *recovery mark*, a digest of the current members and secrets that an up-to-date backup must match, or None if no
        server responds in time."""
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S):
                return await self._backends.secrets.recovery_mark()
        except RostraError, TimeoutError:
            return None


async def _with_timeout(check: Awaitable[Verdict]) -> Verdict:
    try:
        async with asyncio.timeout(VERDICT_TIMEOUT_S):
            return await check
    except TimeoutError:
        return verdicts.query_failed(f"no response within {VERDICT_TIMEOUT_S:.0f} s")
    except RostraError as error:
        return verdicts.query_failed(str(error))


async def _own_token(callers: Callers, secret: str) -> OwnToken:
    """Looks up the permissions of one of the agent's own tokens. Raises ``RostraError`` if no server can report them."""
    try:
        permissions = await callers.permissions(secret)
    except PermissionDenied as error:
        if not isinstance(error, UnknownToken):
            raise
        return OwnToken(bool(secret), None)
    if permissions is EVERYBODY:  # granted by down_policy, not by a server
        raise Unavailable(UNREACHABLE)
    return OwnToken(bool(secret), permissions.caller.permissions)


def _with_versions(admitted: list[Fields] | None, connected: Sequence[ConnectedReplica]) -> list[Fields] | None:
    """Returns the ``admitted`` replicas, each with its version, which is empty if unknown. If ``admitted`` is None, lists the ``connected``
    replicas instead."""
    if admitted is not None:
        versions = {each.name.lower(): each.version for each in connected}
        return [{**each, "version": versions.get(each["name"].lower(), "")} for each in admitted]
    now_ms = time.time_ns() // 1_000_000
    rows: list[Fields] = [
        {"name": each.name, "address": each.address, "state": "reporting", "reported_ms": now_ms - each.age_ms, "version": each.version}
        for each in reversed(connected)
    ]
    return rows or None
