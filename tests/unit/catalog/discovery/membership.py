"""Raft membership for the fake consensus."""

from rostra.errors import NoLeader, NotFound, UnknownOutcome
from rostra.v1 import consensus_pb2 as pb
from rostra.v1 import raft_pb2

from ..conftest import World

LOST_MS = 60_000
ADDRESS = "10.0.0.1:8300"


class Servers:
    """The membership of the fake consensus: it does what it is asked, and keeps what that was."""

    def __init__(self, world: World, *names: str) -> None:
        self.names = list(names)
        self.lost: set[str] = set()
        self.asked: list[str] = []
        world.consensus.servers = self

    def configuration(self, request: pb.GetConfigurationRequest) -> pb.GetConfigurationResponse:
        self.asked.append("leader" if request.from_leader else "any")
        ids = {name: raft_pb2.PeerId(node_id=f"id-{name}", store_id="store") for name in self.names}
        members = [
            raft_pb2.RaftMember(id=ids[name], node_name=name, address=ADDRESS, suffrage=raft_pb2.SUFFRAGE_VOTER) for name in self.names
        ]
        progress = [
            pb.MemberProgress(id=ids[name], match_index=7, last_contact_ms=LOST_MS if name in self.lost else 1) for name in self.names[1:]
        ]
        configuration = raft_pb2.Configuration(cluster_id="cluster", members=members)
        return pb.GetConfigurationResponse(index=7, configuration=configuration, leader=ids[self.names[0]], progress=progress)

    def change(self, request: pb.ChangeMemberRequest) -> pb.ChangeMemberResponse:
        name = request.member.id.node_id.removeprefix("id-")
        if request.action != pb.MEMBER_CHANGE_ACTION_REMOVE:
            raise UnknownOutcome("not what is tested here")
        if name not in self.names:
            raise NotFound(f"node {name} is not a member")
        self.names.remove(name)
        return pb.ChangeMemberResponse(index=8)

    def transfer(self, request: pb.TransferLeadershipRequest) -> pb.TransferLeadershipResponse:
        if not request.node_id:
            raise NoLeader
        return pb.TransferLeadershipResponse(leader=request.node_id.removeprefix("id-"))
