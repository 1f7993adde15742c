"""Finds the instances and sessions that depend on a token. Runs on the leader.

Only an agent knows the tokens of its instances, so the leader notifies the agents by gossip, and collects their reports. It waits for the
nodes that have an instance which the token may write. The leader itself sees the renewals of sessions, and the heartbeats of instances
without an agent.
"""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from typing import Final

from rostra.catalog.agentless.timers import VirtualTimers
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.sessions.expiry import SessionExpiry
from rostra.catalog.store.store import Store, fold
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import Token, digest
from rostra.common.model.catalog import CONSUL_SERVICE, SERF_HEALTH, HealthStatus
from rostra.common.model.processes import LOCAL_TAG, misses_local
from rostra.common.model.token_replacement import USES_NOTICE, USES_WAIT_S, InstanceTokens, TokenUse, TokenUses, UseKind, uses_notice
from rostra.common.role_clients.gossip import GossipClient
from rostra.errors import Busy, NotFound, RostraError

MAX_QUERIES: Final = 16
MAX_LISTED: Final = 1000
NOTICE_EVERY_S: Final = 1.0
"""Gossip may lose an event, so the notice is repeated."""


class _Query:
    """One pending query of the agents. ``digests`` are those of the secrets that depend on the token."""

    def __init__(self, digests: frozenset[bytes]) -> None:
        self.digests = digests
        self.awaited: set[str] = set()
        """The lowercase names of the running nodes that have not reported yet."""
        self.uses: dict[str, list[TokenUse]] = {}
        """The uses on each node that has reported."""
        self.is_complete = asyncio.Event()

    def add(self, node: str, instances: Sequence[InstanceTokens]) -> None:
        uses = self.uses[fold(node)] = []
        for instance in instances:
            if not self.digests.isdisjoint(instance.renewed_with):
                uses.append(TokenUse(UseKind.RENEWAL, node, instance.service_id))
            elif not self.digests.isdisjoint(instance.registered_with):
                uses.append(TokenUse(UseKind.REGISTRATION, node, instance.service_id))
        self.awaited.discard(fold(node))
        if not self.awaited:
            self.is_complete.set()


class TokenUseFinder:
    """Finds the uses of tokens."""

    def __init__(
        self, parts: CatalogParts, members: MemberTracker, gossip: GossipClient, sessions: SessionExpiry, timers: VirtualTimers
    ) -> None:
        self._access = parts.access
        self._driver = parts.driver
        self._members = members
        self._gossip = gossip
        self._sessions = sessions
        self._timers = timers
        self._queries: set[_Query] = set()

    async def find(self, accessor_id: str) -> TokenUses:
        """Returns the uses of a token. Raises ``NotFound`` unless it exists or was deleted recently."""
        tokens, key = self._store.access.tokens, accessor_id.lower()
        token = tokens.get(key) or next((each for each in reversed(tokens.removed) if each.accessor_id == key), None)
        if token is None:
            raise NotFound("token not found")
        with_agent: list[TokenUse] = []
        uses: list[TokenUse] = []
        async for node, service_ids in in_slices(list((await self._writable_instances(token)).items())):
            if self._has_local_role(node):
                with_agent += (TokenUse(UseKind.UNKNOWN, self._name_of(node), each) for each in service_ids)
            else:
                uses += self._without_agent(token, node, service_ids)
        reported = await self._query_agents(token, {fold(use.node) for use in with_agent})
        uses += (use for use in with_agent if fold(use.node) not in reported)
        uses += (use for on_node in reported.values() for use in on_node)
        uses += self._renewed_sessions(token)
        listed = [use for kind in UseKind for use in sorted((each for each in uses if each.kind is kind), key=_order)][:MAX_LISTED]
        successor = self._store.access.tokens.successor(digest(token.secret_id))
        successor_id = "" if successor is None else successor.accessor_id
        related = tuple(each for each in (token.replaces, successor_id) if each and not self._access.has_ended(each))
        return TokenUses(tuple(listed), len(uses) - len(listed), successor_id in related, related)

    def report(self, node: str, instances: Sequence[InstanceTokens]) -> None:
        """Passes an agent's report to all pending queries."""
        for query in self._queries:
            query.add(node, instances)

    @property
    def _store(self) -> Store:
        return self._driver.state.store

    def _has_local_role(self, node: str) -> bool:
        """Whether the node has an agent that registers services, or may have one."""
        store, tags = self._store, [member.tags for member in self._members.named(node)]
        if tags and all(LOCAL_TAG in each and not misses_local(each, store.services_on(node), store.checks_on(node)) for each in tags):
            return False
        return (node, fold(SERF_HEALTH)) in store.checks

    def _name_of(self, node: str) -> str:
        stored = self._store.nodes.get(node)
        return node if stored is None else stored.name

    async def _writable_instances(self, token: Token) -> dict[str, list[str]]:
        """Returns the IDs of the instances that the token may write, by lowercase node name."""
        permissions = await self._access.permissions_of(token)
        found: dict[str, list[str]] = {}
        if permissions[Resource.SERVICE].highest().level >= Level.WRITE:
            async for (node, _), service in in_slices(self._store.services.capture()):
                if service.id != CONSUL_SERVICE and permissions.allows(Resource.SERVICE, Level.WRITE, service.name):
                    found.setdefault(node, []).append(service.id)
        return found

    def _without_agent(self, token: Token, node: str, service_ids: Sequence[str]) -> Iterator[TokenUse]:
        """Yields the uses among the instances of a node without an agent. They live on heartbeats, or on a session that owns the node."""
        store = self._store
        owners = {self._sessions.renewed_by.get(fold(each.id), "") for each in store.sessions.on(node) if each.owns_node}
        for service_id in service_ids:
            checks = store.checks_of(node, fold(service_id)) if node in store.virtual.nodes else ()
            renewers = owners | {
                self._timers.renewed_by(check) for check in checks if check.definition.ttl_s and check.status is not HealthStatus.CRITICAL
            }
            if token.accessor_id in renewers or "" in renewers:
                yield TokenUse(UseKind.RENEWAL if token.accessor_id in renewers else UseKind.UNKNOWN, self._name_of(node), service_id)

    def _renewed_sessions(self, token: Token) -> Iterator[TokenUse]:
        for key, accessor_id in self._sessions.renewed_by.items():
            if accessor_id == token.accessor_id and (session := self._store.sessions.get(key)) is not None and not session.owns_node:
                yield TokenUse(UseKind.RENEWAL, session.node, session_id=session.id)

    async def _query_agents(self, token: Token, nodes: set[str]) -> dict[str, list[TokenUse]]:
        """Returns the uses on those of the nodes that report in time."""
        if len(self._queries) >= MAX_QUERIES:
            raise Busy(f"too many concurrent queries for the uses of a token (limit: {MAX_QUERIES})", retry_after_s=NOTICE_EVERY_S)
        inherited = token.replaced_digests if self._access.has_ended(token.replaces) else ()
        query = _Query(frozenset((digest(token.secret_id), *inherited)))
        health = ((node, self._store.checks.get((node, fold(SERF_HEALTH)))) for node in nodes)
        query.awaited = {node for node, check in health if check is not None and check.status is not HealthStatus.CRITICAL}
        self._queries.add(query)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(USES_WAIT_S):
                    while query.awaited:
                        with contextlib.suppress(RostraError):
                            await self._gossip.send_user_event(USES_NOTICE, uses_notice(query.awaited))
                        with contextlib.suppress(TimeoutError):
                            await asyncio.wait_for(query.is_complete.wait(), NOTICE_EVERY_S)
        finally:
            self._queries.remove(query)
        return query.uses


def _order(use: TokenUse) -> tuple[str, str, str]:
    return use.node, use.service_id, use.session_id
