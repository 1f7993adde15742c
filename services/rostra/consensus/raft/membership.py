"""Implements ``Membership`` for Raft: lets operators list and change the members, and transfer leadership.

A Raft member is a *store*: a node ID together with the ID of that node's log on disk.
"""

from typing import Final

import msgspec

from rostra.consensus.core.model import ChangeAction, Member, PeerId
from rostra.consensus.peers.peers import Peers, require_supported
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.service.convert import configuration_to_proto, member_from_proto, peer_to_proto
from rostra.errors import BadRequest, Conflict, NoLeader, NotFound
from rostra.v1 import consensus_pb2

_ACTIONS: Final = {
    consensus_pb2.MEMBER_CHANGE_ACTION_ADD_LEARNER: ChangeAction.ADD_LEARNER,
    consensus_pb2.MEMBER_CHANGE_ACTION_PROMOTE: ChangeAction.PROMOTE,
    consensus_pb2.MEMBER_CHANGE_ACTION_REMOVE: ChangeAction.REMOVE,
}


class RaftMembership:
    """Serves reads from the Raft configuration, and forwards to the leader the requests that only the leader can handle."""

    knows_progress = True
    """``get_configuration`` can report the members' replication progress without querying other servers."""

    def __init__(self, consensus: Consensus, peers: Peers) -> None:
        self._consensus = consensus
        self._peers = peers

    async def get_configuration(self, request: consensus_pb2.GetConfigurationRequest) -> consensus_pb2.GetConfigurationResponse:
        core = self._consensus.core
        if request.from_leader and core.leader is None:
            raise NoLeader()
        if request.from_leader and core.leader is not None and core.leader != core.id:
            return await self._peers.get_leader_configuration(core.leader)
        ages = self._consensus.contact_ages_s()
        progress = [
            consensus_pb2.MemberProgress(
                id=peer_to_proto(peer),
                match_index=each.match_index,
                last_contact_ms=round(ages.get(peer, 0.0) * 1000),
                cannot_write=each.cannot_write,
            )
            for peer, each in core.progress.items()
        ]
        if core.cannot_write and core.leader == core.id:
            progress.append(consensus_pb2.MemberProgress(id=peer_to_proto(core.id), match_index=core.log.stable_index, cannot_write=True))
        return consensus_pb2.GetConfigurationResponse(
            index=core.history.latest_index,
            configuration=configuration_to_proto(core.configuration),
            leader=peer_to_proto(core.leader) if core.leader is not None else None,
            progress=progress,
        )

    async def change_member(self, request: consensus_pb2.ChangeMemberRequest) -> consensus_pb2.ChangeMemberResponse:
        action = _ACTIONS.get(request.action)
        if action is None:
            raise BadRequest("action is required: add learner, promote or remove", field="action")
        core = self._consensus.core
        if core.leader is not None and core.leader != core.id:
            return await self._peers.forward_member_change(core.leader, request)
        member = member_from_proto(request.member)
        if not member.id.store_id:
            store = await self._store_at(member) if action is ChangeAction.ADD_LEARNER else self._member_of(member.id.node_id).store_id
            member = msgspec.structs.replace(member, id=PeerId(member.id.node_id, store))
        index = await self._consensus.change_membership(action, member, only_at_index=request.only_at_index)
        return consensus_pb2.ChangeMemberResponse(index=index)

    async def _store_at(self, member: Member) -> str:
        """Returns the store ID of a server that is about to be added. Raises ``Conflict`` if that server cannot join this cluster."""
        status = await self._peers.get_status_at(member.address)
        if status.id.node_id != member.id.node_id:
            raise Conflict(f"{member.address} is node {status.id.node_id}, not {member.id.node_id}")
        if status.cluster_id not in ("", self._consensus.core.cluster_id):
            raise Conflict(f"the server at {member.address} belongs to cluster {status.cluster_id}")
        require_supported(f"the server at {member.address}", status)
        if status.command_level < (level := self._consensus.core.configuration.level):
            raise Conflict(
                f"the server at {member.address} supports only command level {status.command_level}, but the cluster uses level {level}"
            )
        return str(status.id.store_id)

    async def transfer_leadership(self, request: consensus_pb2.TransferLeadershipRequest) -> consensus_pb2.TransferLeadershipResponse:
        core = self._consensus.core
        if core.leader is not None and core.leader != core.id:
            return await self._peers.forward_leadership_transfer(core.leader, request)
        target = self._member_of(request.node_id) if request.node_id else None
        leads_already = target is not None and target == core.leader and core.transfer_target is None
        leadership = self._consensus.leadership if leads_already else await self._consensus.transfer_leadership(target)
        return consensus_pb2.TransferLeadershipResponse(leader=leadership.leader_name)

    def bootstrap(self, request: consensus_pb2.BootstrapRequest) -> consensus_pb2.BootstrapResponse:
        members = [member_from_proto(member) for member in request.members]
        return consensus_pb2.BootstrapResponse(cluster_id=self._consensus.bootstrap(members=members, node_name=self._peers.identity.name))

    def _member_of(self, node_id: str) -> PeerId:
        """Returns the only member with this node ID. Raises ``NotFound`` if there is none, and ``BadRequest`` if there are several."""
        stores = [member.id for member in self._consensus.core.configuration.members if member.id.node_id == node_id]
        if not stores:
            raise NotFound(f"node {node_id} is not a member")
        if len(stores) > 1:
            raise BadRequest(
                f"node {node_id} has several stores ({', '.join(each.store_id for each in stores)}): specify one", field="member.id"
            )
        return stores[0]
