"""Lists the admitted nodes of a secure cluster, changes their policies, and removes them (docs/design/admission.md#members).

Admitting a node stores a token for it, its *record*. The record names the invitation that the node joined with. An *edge* is a *replica* (a
DNS or gateway process that runs without a node) or a *link* (another cluster that reads this one). The type ``Link`` is unrelated: it
refers to a policy.
"""

import asyncio
import logging
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final, NoReturn

from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.admission.edges import ReplicaFailures, edge_state
from rostra.catalog.admission.heartbeats import Heartbeats
from rostra.catalog.admission.invitations import invitation_of_files
from rostra.catalog.admission.link_policies import LINK_SCOPE, link_tokens
from rostra.catalog.admission.node_policies import NODE_SCOPE, checked_links
from rostra.catalog.authorization.access_reads import with_link_names
from rostra.catalog.cluster.admitted import is_admitted_server, matches_records, membership_of
from rostra.catalog.cluster.autopilot import is_lost
from rostra.catalog.cluster.member_tracker import MemberTracker
from rostra.catalog.core.results import CommandOutcome
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.store.access_tables import link_name, member_name
from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import AccessKind, AdmittedNode, Link, Membership, RemoveAccess, SetAccess, Token
from rostra.common.model.admission import NodeRemoval
from rostra.common.model.authors import Author
from rostra.common.model.catalog import CONSUL_SERVICE, Deregistration
from rostra.common.model.members import MemberStatus
from rostra.common.role_clients.consensus import Configuration, ConsensusClient, RaftMember
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import Conflict, NotFound, NotLeader, RostraError

log = logging.getLogger("rostra.catalog")

RETRY_DELAY_S: Final = 0.1


class Members:
    """The operations on members. The caller must check permissions, and must have waited for a fresh state."""

    def __init__(
        self, parts: CatalogParts, tracker: MemberTracker, consensus: ConsensusClient, gossip: GossipClient, heartbeats: Heartbeats
    ) -> None:
        self.heartbeats = heartbeats
        self._parts = parts
        self._tracker = tracker
        self._consensus = consensus
        self._gossip = gossip

    def listed(self, after: str, failures: ReplicaFailures, *, only_edges: bool = False) -> Iterator[tuple[str, AdmittedNode]]:
        """Yields the nodes after the case-folded name ``after``, in order, each with its case-folded name."""

        def next_name(name: str) -> str:
            tokens = self._store.access.tokens
            names = tokens.members.irange(name, inclusive=(False, True))
            return next(
                (each for each in names if not only_edges or ((found := tokens.get(tokens.members[each])) and found.is_replica)), ""
            )

        while after := next_name(after):
            if (record := self._store.access.member(after)) is not None:
                yield after, self._describe(record, failures)

    async def set_policies(self, name: str, wanted: Sequence[Link], author: Author) -> AdmittedNode:
        """Replaces the policies of the node's token.

        The command includes the token's secret, so it fails if another machine has taken the name meanwhile.
        """
        before = self._store.access.member(name)
        is_link = before is not None and before.is_link
        policies = await checked_links(self._store.access, wanted, LINK_SCOPE if is_link else NODE_SCOPE)
        if (record := self._store.access.member(name)) is None or record.is_link != is_link:
            raise NotFound("no admitted node has this name; rostra node list shows the names")
        changed = replace(record, policies=policies, roles=tuple(link for link in record.roles if link.id in self._store.access.roles))
        await self._write(SetAccess(replace(changed, membership=None)), author)  # the state machine keeps the stored membership
        return self._describe(changed, await self.heartbeats.failures())

    async def remove(self, name: str, *, revokes: bool, author: Author) -> NodeRemoval:
        """Removes a node from Raft, the catalog and gossip and, with ``revokes``, revokes its invitation. Every step is idempotent.

        The record is deleted after the Raft membership and the invitation, because the machine could return through either.
        """
        record = self._store.access.member(name)
        if record is not None and record.is_link:
            return await self._remove_link(record, revokes=revokes, author=author)
        is_unlisted = record is None and not self._tracker.named(name)
        if is_unlisted and not await self._leave_raft(name):
            raise NotFound("no admitted node or gossip member has this name")
        known = Membership() if record is None else membership_of(self._store, record)
        services = sorted({each.name for each in self._store.services_on(fold(name))} - {CONSUL_SERVICE}) if record is not None else []
        is_server = is_unlisted or await self._leave_raft(name) or known.is_server
        invitation = self._store.access.tokens.get(known.invitation_id)
        if known.is_server and not known.invitation_id:  # it has started with the secrets of cluster.json
            invitation = invitation_of_files(self._store.access, for_servers=True)
        invitation_id = invitation.accessor_id if invitation is not None and _is_usable_invitation(invitation) else ""
        if revokes and invitation_id:
            await self._write(RemoveAccess(AccessKind.TOKEN, invitation_id), author)
        if record is not None:
            await self._write(RemoveAccess(AccessKind.TOKEN, record.accessor_id), author)
            metrics.REMOVED_MEMBERS.labels("removed").inc()
            log.info("removed a node", extra={"node": member_name(record)})
            await self._write(Deregistration(name), author)
        for member in self._tracker.named(name):
            with suppress(RostraError):  # the member is no longer trusted, and a running one refutes this anyway
                await self._gossip.force_leave(member.name)
        return NodeRemoval(record is not None, is_server, invitation_id, revokes and bool(invitation_id), tuple(services), known.is_edge)

    async def hand_over_before_removal(self) -> NoReturn:
        """Transfers leadership so that another server can remove this one, and then raises ``NotLeader``.

        A server cannot finish its own removal once it is out of Raft.
        """
        _require_quorum(await self._consensus.get_configuration(from_leader=True), self._parts.identity.name)
        await self._consensus.transfer_leadership()
        raise NotLeader

    def refuse_deletion(self, accessor_id: str) -> None:
        """Raises ``Conflict`` if the token is a server's record, because that server would store it again."""
        token = self._store.access.tokens.get(accessor_id.lower())
        if token is not None and (name := member_name(token)) and is_admitted_server(self._store, name):
            raise Conflict(f"this is the token of the server {name}: run rostra node remove {name}")

    @property
    def _store(self) -> Store:
        return self._parts.driver.state.store

    async def _write(self, command: SetAccess | RemoveAccess | Deregistration, author: Author) -> None:
        with self._parts.audit.record(command) as recording:
            recording.outcome = CommandOutcome(await self._parts.writes.write(command, author=author))

    async def _remove_link(self, record: Token, *, revokes: bool, author: Author) -> NodeRemoval:
        """Removes a link, which has no node. Its own invitation is used up, but ``revokes`` deletes a newer one that could readmit it."""
        name, tokens = link_name(record), await link_tokens(self._store.access)
        invitation_id = next((each.accessor_id for each in tokens if each.invited_link == name and _is_usable_invitation(each)), "")
        is_revoked = revokes and bool(invitation_id)
        if is_revoked:
            await self._write(RemoveAccess(AccessKind.TOKEN, invitation_id), author)
        await self._write(RemoveAccess(AccessKind.TOKEN, record.accessor_id), author)
        log.info("revoked a link", extra={"link": name})
        return NodeRemoval(
            was_admitted=True, is_server=False, invitation_id=invitation_id, is_revoked=is_revoked, services=(), is_edge=True, is_link=True
        )

    async def _leave_raft(self, name: str) -> bool:
        """Removes the node from Raft, and returns whether it was a member.

        Raft makes one membership change at a time, so this waits up to ``HOLD_S`` for a change by autopilot to finish.
        """
        clock = asyncio.get_running_loop().time
        deadline, was_member = clock() + HOLD_S, False
        while True:
            configuration = await self._consensus.get_configuration(from_leader=True)
            found = [each for each in configuration.members if fold(each.node_name) == fold(name)]
            _require_quorum(configuration, name)
            was_member = was_member or bool(found)
            try:
                await self._remove_from_raft(found, configuration)
                return was_member
            except Conflict:
                if clock() >= deadline:
                    raise
            await asyncio.sleep(RETRY_DELAY_S)

    async def _remove_from_raft(self, members: Sequence[RaftMember], configuration: Configuration) -> None:
        index = configuration.index
        for member in members:
            if member.node_id == configuration.leader_id:
                await self._consensus.transfer_leadership()
            index = await self._consensus.remove(member, only_at_index=index)

    def _describe(self, record: Token, failures: ReplicaFailures) -> AdmittedNode:
        name, known = member_name(record), membership_of(self._store, record)
        node = self._store.nodes.get(fold(name))
        address = known.address if node is None else node.address
        policies = with_link_names(self._store.access, record).policies
        state = edge_state(name, known, failures, time.time_ns()) if known.is_edge else self._state(name)
        return AdmittedNode(
            name, known.is_server, address, known.renewed_ns, known.invitation_id, state, policies, known.is_edge, known.is_link
        )

    def _state(self, name: str) -> str:
        """Returns the node's status in gossip. "unverified" means alive, but not with the ID and address that its agent registered."""
        if not self._tracker.is_current:
            return "unknown"
        member = self._tracker.members.get(name)
        if member is None:
            return "absent"
        return "unverified" if member.status is MemberStatus.ALIVE and not matches_records(self._store, member) else member.status.value


def _is_usable_invitation(token: Token) -> bool:
    terms = token.invitation
    return terms is not None and not token.is_expired(time.time_ns()) and not 0 < terms.max_uses <= terms.uses


def _require_quorum(configuration: Configuration, name: str) -> None:
    """Raises ``Conflict`` if the node is a voter, and the leader cannot reach a majority of the other voters.

    An engine with its own quorum, such as etcd, needs only one other server.
    """
    voters: list[RaftMember] = [each for each in configuration.members if each.voter]
    others = [each for each in voters if fold(each.node_name) != fold(name)]
    reachable = sum(each.node_id == configuration.leader_id or not is_lost(each) for each in others)
    if len(others) == len(voters):
        return
    if configuration.engine and not others:
        raise Conflict(f"{name} is the only running server: start another one first")
    if not configuration.engine and reachable <= len(others) // 2:
        raise Conflict(
            f"without {name} the cluster would have no quorum: {reachable} of the other {len(others)} voters are responding. "
            "First add a server, or remove one that has failed"
        )
