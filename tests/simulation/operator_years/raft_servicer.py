"""A stand-in for Raft. While a voter with the whole log reaches a majority, it leads, and all that it reaches have each entry at once."""

import asyncio
import time
import uuid
from dataclasses import dataclass, field

from msgspec.structs import replace

from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.model.consensus import Configuration, RaftMember, encode_date
from rostra.common.role_clients.consensus import configuration_to_proto
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.status import detail_from_error
from rostra.errors import Conflict, NoLeader, Unavailable
from rostra.v1 import consensus_pb2 as pb
from rostra.v1 import raft_pb2
from rostra.version import COMMAND_LEVEL
from tests.unit.catalog.partial import Partial

LOST_MS = 60_000


@dataclass(eq=False)
class Store:
    """What Raft keeps on one disk: a log up to ``last_index``."""

    id: str = field(default_factory=lambda: str(uuid.uuid4()))
    log: Log | None = None
    last_index: int = 0


class Log:
    """The log of one cluster, and its configuration."""

    def __init__(self, founders):
        self.cluster_id = str(uuid.uuid4())
        self.base_index = max(each.first_index() for each in founders) - 1
        """That of the empty snapshot after which the log begins."""
        self.entries = []
        self.members = {each.store.id: each.as_member(voter=True) for each in founders}
        self.configuration_index = self.base_index or 1
        self.term = 0
        self.leader = None
        self.followers = []
        """The servers that the leader reaches, with itself."""
        for each in founders:
            each.store.log, each.store.last_index = self, self.base_index

    @property
    def last_index(self):
        return self.base_index + len(self.entries)

    def tick(self, servers, *, preferred=None):
        """Keeps the leader, or elects one among the running ``servers``."""
        members = [each for each in servers if each.store.id in self.members]
        voters = [each for each in members if self.members[each.store.id].voter]
        majority = sum(each.voter for each in self.members.values()) // 2 + 1
        candidates = sorted(voters, key=lambda each: (each is not preferred, each is not self.leader))
        complete = (each for each in candidates if each.store.last_index == self.last_index)
        leader = next((each for each in complete if sum(map(each.reaches, voters)) >= majority), None)
        self.followers = [each for each in members if leader is not None and leader.reaches(each)]
        is_new, self.leader = leader is not self.leader, leader
        if is_new and leader is not None:
            self.term += 1
            self.append(encode_date(time.time_ns()), raft_pb2.ENTRY_KIND_NO_OP)
        for each in servers:
            each.follow()

    def append(self, data, kind=raft_pb2.ENTRY_KIND_COMMAND):
        index = self.last_index + 1
        self.entries.append(raft_pb2.LogEntry(index=index, term=self.term, kind=kind, time_ns=time.time_ns(), data=data))
        for each in self.followers:
            each.follow()
        return index


class Raft(Partial):
    """The consensus role of one server. ``expect`` is ``-bootstrap-expect``. ``first_index()`` returns where it would start a log."""

    def __init__(self, machine, identity, expect, first_index):
        self.machine = machine
        self.identity = identity
        self.expect = expect
        self.first_index = first_index
        self.store = machine.store
        self._leadership = pb.Leadership()
        self._changed = asyncio.Event()

    @property
    def has_leader(self):
        return self.store.log is not None and self in self.store.log.followers

    def as_member(self, *, voter):
        return RaftMember(self.identity.id, self.store.id, self.identity.name, f"{self.identity.address}:8300", voter)

    def reaches(self, other):
        return other is self or self.machine.connects_to(other.machine)

    def follow(self):
        """Takes the entries of the leader, if that reaches this server."""
        log, now = self.store.log, pb.Leadership(term=self._leadership.term, commit_index=self.store.last_index)
        if self.has_leader:
            self.store.last_index, leader = log.last_index, log.leader.identity
            now = pb.Leadership(
                term=log.term,
                leader=leader.name,
                leader_address=f"{leader.address}:8300",
                is_leader=log.leader is self,
                commit_index=self.store.last_index,
            )
        if now != self._leadership:
            self._leadership = now
            changed, self._changed = self._changed, asyncio.Event()
            changed.set()

    def _led_log(self):
        if not self.has_leader:
            raise NoLeader
        return self.store.log

    def _hello(self):
        return make_hello(self.identity, "consensus", self.store.log.cluster_id if self.store.log else "")

    async def Attach(self, requests, context):
        await anext(requests)
        sent = (await anext(requests)).open.applied_index
        while not self.store.last_index:
            await self._changed.wait()
        async with StreamTasks() as tasks:
            yield pb.AttachResponse(hello=self._hello())
            tasks.start(_ignore(requests), "reports")
            log = self.store.log
            if sent < log.base_index:
                sent = log.base_index
                header = raft_pb2.SnapshotHeader(format_version=1, cluster_id=log.cluster_id, last_index=sent, last_term=1)
                yield pb.AttachResponse(snapshot=pb.SnapshotPart(header=header))
                yield pb.AttachResponse(snapshot=pb.SnapshotPart(chunk=raft_pb2.SnapshotChunk(last=True)))
            while True:
                if sent == self.store.last_index:
                    await self._changed.wait()
                elif entries := log.entries[sent - log.base_index : self.store.last_index - log.base_index]:
                    sent = self.store.last_index
                    yield pb.AttachResponse(entries=pb.CommittedEntries(entries=entries, commit_index=sent))

    async def Propose(self, requests, context):
        await anext(requests)
        yield pb.ProposeResponse(hello=self._hello())
        async for request in requests:
            yield pb.ProposeResponse(results=pb.ProposalResults(results=[self._decide(each) for each in request.batch.proposals]))

    def _decide(self, proposal):
        log = self.store.log
        if not self.has_leader or proposal.only_in_term not in (0, log.term):
            return pb.ProposalResult(sequence=proposal.sequence, error=detail_from_error(NoLeader()))
        return pb.ProposalResult(sequence=proposal.sequence, index=log.append(proposal.data), term=log.term)

    async def ConfirmFailures(self, request, context):
        return pb.ConfirmFailuresResponse()

    async def ReadIndex(self, requests, context):
        await anext(requests)
        yield pb.ReadIndexResponse(hello=self._hello())
        async for request in requests:
            while not self.has_leader:
                await self._changed.wait()
            yield pb.ReadIndexResponse(result=pb.ReadRoundResult(round=request.round.round, index=self.store.last_index))

    async def WatchLeadership(self, request, context):
        yield pb.WatchLeadershipResponse(hello=self._hello())
        while True:
            changed = self._changed
            yield pb.WatchLeadershipResponse(leadership=self._leadership)
            await changed.wait()

    async def GetStatus(self, request, context):
        own = raft_pb2.PeerId(node_id=self.identity.id, store_id=self.store.id)
        return pb.ConsensusServiceGetStatusResponse(cluster_id=self._hello().cluster_id, id=own, leadership=self._leadership)

    async def GetConfiguration(self, request, context):
        if (log := self._led_log() if request.from_leader else self.store.log) is None:
            return pb.GetConfigurationResponse()
        members = list(log.members.values())
        if request.from_leader or log.leader is self:
            heard = {each.store.id for each in log.followers}
            members = [
                replace(each, match_index=log.last_index, last_contact_ms=1 if each.store_id in heard else LOST_MS)
                if each.store_id != log.leader.store.id
                else each
                for each in members
            ]
        leader_id = log.leader.identity.id if self.has_leader else ""
        response = configuration_to_proto(Configuration(log.configuration_index, log.cluster_id, members, leader_id))
        response.configuration.level = COMMAND_LEVEL
        return response

    async def ChangeMember(self, request, context):
        log, wish = self._led_log(), request.member
        if request.only_at_index not in (0, log.configuration_index):
            raise Conflict("the configuration has changed")
        if request.action == pb.MEMBER_CHANGE_ACTION_ADD_LEARNER:
            agent = self.machine.site.agent_at(wish.address.partition(":")[0])
            found = agent and agent.raft
            if not found or not log.leader.reaches(found) or found.identity.id != wish.id.node_id or found.store.log not in (None, log):
                raise Unavailable(f"{wish.address} does not answer as this node")
            found.store.log = log
            log.members[found.store.id] = found.as_member(voter=found.store.id in log.members and log.members[found.store.id].voter)
        elif request.action == pb.MEMBER_CHANGE_ACTION_PROMOTE:
            log.members[wish.id.store_id] = replace(log.members[wish.id.store_id], voter=True)
        else:
            for each in tuple(log.members.values()):
                if each.node_id == wish.id.node_id and wish.id.store_id in ("", each.store_id):
                    del log.members[each.store_id]
        log.configuration_index = log.append(b"", raft_pb2.ENTRY_KIND_CONFIGURATION)
        self.machine.site.tick()
        return pb.ChangeMemberResponse(index=log.configuration_index)

    async def TransferLeadership(self, request, context):
        log = self._led_log()
        others = [each for each in log.followers if each is not log.leader and log.members[each.store.id].voter]
        if not others:
            raise Conflict("no other voter answers")
        log.tick([each for each in self.machine.site.rafts() if each.store.log is log], preferred=others[0])
        return pb.TransferLeadershipResponse(leader=log.leader.identity.name)


def elect(servers, logs):
    """Lets servers without a log begin a cluster, as ``-bootstrap-expect`` does, and each cluster choose its leader."""
    for one in servers:
        if one.store.log is None and one.expect:
            seen = one.machine.agent.gossip.members
            met = [each for each in servers if each.identity.name in seen and one.reaches(each)]
            founders = [one] if one.expect == 1 else [each for each in met if each.expect == one.expect]
            if len(founders) >= one.expect and not any(each.store.log for each in (met if one.expect == 1 else founders)):
                logs.append(Log(founders))
    for log in logs:
        log.tick([each for each in servers if each.store.log is log])


async def _ignore(messages):
    async for _ in messages:
        pass
