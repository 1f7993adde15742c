"""Implements ``Membership`` for the etcd backend: lets operators list and remove servers, and transfer leadership.

The members are the servers that have a key in etcd.
"""

import asyncio
from typing import Final

from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.driver import EtcdConsensus
from rostra.consensus.etcd.methods import delete, transaction
from rostra.consensus.peers.peers import Peers
from rostra.consensus.service.convert import configuration_to_proto, peer_to_proto
from rostra.errors import BadRequest, NoLeader, NotFound, RostraError, Unsupported
from rostra.v1 import consensus_pb2

STATUS_TIMEOUT_S: Final = 0.5
MIN_REPORTED_SILENCE_MS: Final = 2000
"""An idle server contacts etcd only occasionally, so a shorter time since its last contact is reported as 0."""
NOT_SUPPORTED: Final = "is not supported when the log is in etcd: a server joins automatically when it starts (docs/guides/operate/etcd.md)"


class EtcdMembership:
    """Any server can list and remove members, because all of them follow the same keys in etcd."""

    knows_progress = False
    """False, because ``get_configuration`` must query the other servers for their progress."""

    def __init__(self, consensus: EtcdConsensus, access: Access, peers: Peers) -> None:
        self._consensus = consensus
        self._access = access
        self._peers = peers

    async def get_configuration(self, request: consensus_pb2.GetConfigurationRequest) -> consensus_pb2.GetConfigurationResponse:
        """Returns the members and, on the leader, their progress. With ``from_leader``, queries the leader, and raises ``NoLeader`` if
        there is none."""
        leadership, view = self._consensus.leadership, self._consensus.view
        leader = leadership.leader
        if request.from_leader and leader is None:
            raise NoLeader
        if request.from_leader and leader is not None and not leadership.is_leader:
            return await self._peers.get_leader_configuration(leader)
        others = [member.id for member in view.configuration.members if member.id != view.id] if leadership.is_leader else []
        return consensus_pb2.GetConfigurationResponse(
            index=view.log.last_index,
            configuration=configuration_to_proto(view.configuration),
            leader=peer_to_proto(leader) if leader is not None else None,
            progress=[each for each in await asyncio.gather(*map(self._progress, others)) if each is not None],
            engine="etcd",
        )

    async def _progress(self, peer: PeerId) -> consensus_pb2.MemberProgress | None:
        """Requests another server's commit index and last contact, which the leader has no other way to learn. Returns None if the server
        does not respond."""
        try:
            leadership = (await self._peers.get_status_of(peer, STATUS_TIMEOUT_S)).leadership
        except RostraError:
            return None
        silent_ms = leadership.last_contact_ms if leadership.last_contact_ms > MIN_REPORTED_SILENCE_MS else 0
        return consensus_pb2.MemberProgress(id=peer_to_proto(peer), match_index=leadership.commit_index, last_contact_ms=silent_ms)

    async def change_member(self, request: consensus_pb2.ChangeMemberRequest) -> consensus_pb2.ChangeMemberResponse:
        """Removes a server by deleting its key. Raises ``Unsupported`` for the other changes."""
        if request.action == consensus_pb2.MEMBER_CHANGE_ACTION_UNSPECIFIED:
            raise BadRequest("action is required: add learner, promote or remove", field="action")
        if request.action != consensus_pb2.MEMBER_CHANGE_ACTION_REMOVE:
            raise Unsupported(f"adding or promoting a server {NOT_SUPPORTED}")
        state, node_id = self._consensus.view, request.member.id.node_id
        if node_id not in state.servers:
            raise NotFound(f"node {node_id} is not a member")
        await self._access.txn(transaction((), [delete(state.keys.server(node_id))]))
        return consensus_pb2.ChangeMemberResponse(index=state.log.last_index)

    async def transfer_leadership(self, request: consensus_pb2.TransferLeadershipRequest) -> consensus_pb2.TransferLeadershipResponse:
        """Makes any other server the leader."""
        if request.node_id:
            raise Unsupported("the new leader cannot be chosen when the log is in etcd: omit the target server")
        leader = self._consensus.leadership
        if leader.leader is None:
            raise NoLeader
        if not leader.is_leader:
            return await self._peers.forward_leadership_transfer(leader.leader, request)
        return consensus_pb2.TransferLeadershipResponse(leader=(await self._consensus.transfer_leadership()).leader_name)

    def bootstrap(self, request: consensus_pb2.BootstrapRequest) -> consensus_pb2.BootstrapResponse:
        """Raises ``Unsupported``."""
        raise Unsupported("bootstrap is not needed when the log is in etcd: the first server that starts creates the cluster")
