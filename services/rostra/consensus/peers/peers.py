"""The connections to the other servers: a *link* to each (a queue and a stream for Raft messages), forwarded proposals, and snapshots
(implements ``Transport``).

Delivery does not need to be reliable: Raft repeats the messages that a broken stream loses. Gossip gives the address for each node ID, and
the last known one is kept. Until gossip shows one, the address from the configuration is used. When the address of a peer changes, the
channel to the old one is closed, which cancels every stream and call on it. Calls carry a *ticket*, a secret that proves to the receiver
that the caller is a server.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final

from grpc import aio

from rostra.common.files.disk_threads import on_disk
from rostra.common.model.identity import Identity
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.channels import Connector, MetadataChannel
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.leader_calls import LeaderCalls
from rostra.common.rpc.status import error_from_rpc, require_decoded
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.messages import Message
from rostra.consensus.core.model import PeerId, SnapshotMeta
from rostra.consensus.peers.forwarding import Forwarder
from rostra.consensus.peers.link import Link
from rostra.consensus.peers.snapshot_stream import SnapshotStream
from rostra.consensus.service.convert import peer_to_proto, snapshot_header
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.service.tickets import TICKET_KEY, TicketCheck, Tickets
from rostra.consensus.storage.snapshots import SnapshotStore
from rostra.errors import NotLeader, TooOld, Unavailable
from rostra.v1 import common_pb2, consensus_pb2, raft_pb2
from rostra.v1.consensus_pb2_grpc import ConsensusServiceStub
from rostra.v1.raft_pb2_grpc import RaftServiceStub
from rostra.version import OLDEST_LEVEL, too_old_message

if TYPE_CHECKING:
    from rostra.v1.consensus_pb2_grpc import ConsensusServiceAsyncStub

RECONNECT_S: Final = (0.01, 0.5)
"""The shortest and the longest back-off before a reconnect."""
CALL_TIMEOUT_S: Final = 2.0

MAX_LINKS: Final = 64
"""Limits the number of links. Raft responds to every message, also from former or future members and from made-up IDs, and each such sender
needs a link. Once there are this many, new links are opened only to members of the Raft configuration, and to at most this many servers
that gossip shows."""


class AddressBook:
    """The addresses of the servers, by node ID."""

    def __init__(self, configuration: Callable[[], Configuration]) -> None:
        self._configuration = configuration
        self._by_gossip: dict[str, Sequence[str]] = {}
        self.on_change: Callable[[], None] = lambda: None

    def learn(self, node_id: str, addresses: Sequence[str]) -> None:
        """Stores the addresses that gossip shows. There are several if another process runs on a copy of the server's data directory."""
        self._by_gossip[node_id] = addresses
        self.on_change()

    def is_member(self, peer: PeerId) -> bool:
        """Whether the latest configuration has this peer."""
        return peer in self._configuration().by_id

    def members(self) -> Iterable[PeerId]:
        """The peers of the latest configuration."""
        return self._configuration().by_id

    def find(self, peer: PeerId) -> str:
        """Returns the peer's HOST:PORT, or an empty string if it is unknown.

        Gossip shows several addresses if a second process runs on a copy of the peer's data directory. Every server then uses the address
        from the Raft configuration. If some servers used the copy and others the original, the peer could vote twice.
        """
        claimed = self._by_gossip.get(peer.node_id, ())
        if len(claimed) == 1:
            return claimed[0]
        member = self._configuration().by_id.get(peer)
        return "" if member is None else member.address


class Peers:
    """Connects to a peer when there is something to send, and again after a failure, while ``run`` is running."""

    def __init__(self, identity: Identity, book: AddressBook, own: Callable[[], PeerId], connector: Connector, rng: random.Random) -> None:
        self.connector = connector
        self.identity = identity
        self.book = book
        self.own = own
        """Returns this server's own Raft ID."""
        self.rng = rng
        self.cluster_id: Callable[[], str] = lambda: ""
        self.lost: Callable[[PeerId], None] = lambda _: None
        """Called when messages in flight to a peer were lost."""
        self.by_gossip: Callable[[], Iterable[str]] = tuple
        """Returns the node IDs of the servers that gossip shows. They are needed because a new or lagging server may not have its leader in
        its Raft configuration."""
        self.tickets = Tickets()
        self.ticket_check = TicketCheck(self._other_servers, self._request_ticket)
        self._links: dict[PeerId, Link] = {}
        self._forwarders: dict[PeerId, Forwarder] = {}
        self._leader_calls = LeaderCalls[PeerId]()
        self._tasks: asyncio.TaskGroup | None = None
        self._channels: dict[tuple[str, str], tuple[PeerId, aio.Channel]] = {}
        """The open channels by node ID and address, each with the peer for which the address was looked up."""
        self._closing: set[asyncio.Task[None]] = set()
        book.on_change = self._close_outdated

    async def run(self) -> None:
        """Runs the connections until cancelled."""
        try:
            async with asyncio.TaskGroup() as self._tasks:
                await asyncio.get_running_loop().create_future()
        finally:
            self._tasks = None
            for _, channel in tuple(self._channels.values()):
                await channel.close()
            await asyncio.gather(*self._closing)

    def send(self, message: Message) -> None:
        """Queues the message, or drops it. Never blocks."""
        if self._tasks is None:
            return
        peer = message.to
        link = self._links.get(peer)
        if link is None and not self._may_link_to(peer):
            return
        if link is None:
            link = self._links[peer] = Link(self, peer)
            self._tasks.create_task(link.run(), name=f"consensus: messages to {peer.node_id}")
        link.put(message)

    def _may_link_to(self, peer: PeerId) -> bool:
        """Whether ``MAX_LINKS`` allows a new link.

        Links are never removed, so those to former servers can use up the limit. A lagging server must still respond to a new leader that
        is not in its configuration yet. So the servers that gossip shows have a separate allowance.
        """
        if len(self._links) < MAX_LINKS or self.book.is_member(peer):
            return True
        shown = set(self.by_gossip())
        return peer.node_id in shown and sum(each.node_id in shown for each in self._links) < MAX_LINKS

    async def forward(self, leader: PeerId, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> list[Outcome]:
        """Forwards commands to the leader. After ``UnknownOutcome`` they may be committed, after any other error they are not."""
        if self._tasks is None:
            raise Unavailable("this server is starting or stopping")
        return await self._forwarder(leader, self._tasks).propose(commands, only_in_term, level, timeout_s)

    def keep_open(self, leader: PeerId) -> bool:
        """Whether the stream for forwarded commands is open. If not, it is opened in the background."""
        return self._tasks is not None and self._forwarder(leader, self._tasks).keep_open()

    def _forwarder(self, leader: PeerId, tasks: asyncio.TaskGroup) -> Forwarder:
        forwarder = self._forwarders.get(leader)
        if forwarder is None:
            forwarder = self._forwarders[leader] = Forwarder(self, leader)
            tasks.create_task(forwarder.run(), name=f"consensus: proposals for {leader.node_id}")
        return forwarder

    def leader_changed(self, leader: PeerId) -> None:
        """Completes the proposals that were forwarded to any former leader with ``UnknownOutcome``, and the reads with ``Unavailable``."""
        self._leader_calls.on_leader(leader)
        for former, forwarder in self._forwarders.items():
            if former != leader:
                forwarder.give_up("another server has become leader")

    async def send_snapshot(self, peer: PeerId, meta: SnapshotMeta, term: int, snapshots: SnapshotStore) -> bool:
        """Sends a snapshot, from the offset that the peer already has. Returns True once the peer has installed it."""
        channel = self.channel(peer)
        if channel is None:
            return False
        stub = RaftServiceStub(channel)
        size, checksum = await on_disk(snapshots.measure, meta)
        offer = raft_pb2.InstallSnapshotOffer(
            term=term,
            sender=peer_to_proto(self.own()),
            receiver=peer_to_proto(peer),
            header=snapshot_header(meta, meta.cluster_id),
            size_bytes=size,
            data_crc32=checksum,
        )
        hello = raft_pb2.InstallSnapshotRequest(hello=self.hello())
        async with SnapshotStream(stub.InstallSnapshot, hello, raft_pb2.InstallSnapshotRequest(offer=offer)) as stream:
            offset = await stream.resume_at()
            chunks = snapshots.read(meta, offset)
            while (data := await on_disk(next, chunks, None)) is not None:
                await stream.send(offset, data)
                offset += len(data)
            return await stream.finish(offset) >= meta.index

    async def get_status_at(self, address: str) -> consensus_pb2.ConsensusServiceGetStatusResponse:
        """Returns the status of the server at that address."""
        async with self.connector.connect(address) as channel:
            request = consensus_pb2.ConsensusServiceGetStatusRequest()
            return await _await_rpc(ConsensusServiceStub(channel).GetStatus(request, timeout=CALL_TIMEOUT_S))

    async def get_status_of(self, peer: PeerId, timeout_s: float) -> consensus_pb2.ConsensusServiceGetStatusResponse:
        """Returns the status of a known server, using the persistent connection to it."""
        return await _await_rpc(self._consensus_stub(peer).GetStatus(consensus_pb2.ConsensusServiceGetStatusRequest(), timeout=timeout_s))

    async def check_version(self, hello: common_pb2.Hello) -> None:
        """Raises ``TooOld`` unless Raft may exchange messages with the sender of ``hello``, and ``Unavailable`` if that is unknown."""
        if hello.protocol_max >= 2:  # 0.12 sends the same range as the releases before it, so only its status distinguishes it
            return
        peer = next((each for each in self.book.members() if each.node_id == hello.node.id), PeerId(hello.node.id, ""))
        if not self.address(peer):
            raise Unavailable(f"the address of server {hello.node.name} is unknown")
        request = consensus_pb2.ConsensusServiceGetStatusRequest()
        status = await _await_rpc(self._consensus_stub(peer).GetStatus(request, timeout=CALL_TIMEOUT_S, wait_for_ready=True))
        if status.id.node_id != peer.node_id:
            raise Unavailable(f"the address of server {hello.node.name} belongs to node {status.id.node_id}")
        require_supported(f"server {hello.node.name}", status)

    def gossip_of(self, peer: PeerId) -> GossipClient:
        """Returns a client that reads the member list of a known server through its server port."""
        if (channel := self.channel(peer)) is None:
            raise Unavailable(f"the address of server {peer.node_id} is unknown")
        return GossipClient(channel)

    def _other_servers(self) -> Iterable[PeerId]:
        known = (*(PeerId(node_id, "") for node_id in self.by_gossip()), *self.book.members())
        return [peer for peer in known if peer.node_id != self.identity.id]

    async def _request_ticket(self, peer: PeerId) -> consensus_pb2.ConsensusServiceGetStatusResponse:
        """Requests the peer's status in order to verify a ticket, the secret with which a server proves that it is one. Waits for the
        connection, because a restarted server may call before this one has reconnected to it."""
        request = consensus_pb2.ConsensusServiceGetStatusRequest(ticket_for=self.identity.id)
        return await _await_rpc(self._consensus_stub(peer).GetStatus(request, timeout=CALL_TIMEOUT_S, wait_for_ready=True))

    async def forward_member_change(self, leader: PeerId, request: consensus_pb2.ChangeMemberRequest) -> consensus_pb2.ChangeMemberResponse:
        """Forwards a membership change to the leader."""
        return await _await_rpc(self._consensus_stub(leader).ChangeMember(request, timeout=HOLD_S))

    async def forward_leadership_transfer(
        self, leader: PeerId, request: consensus_pb2.TransferLeadershipRequest
    ) -> consensus_pb2.TransferLeadershipResponse:
        """Forwards a leadership transfer to the leader."""
        return await _await_rpc(self._consensus_stub(leader).TransferLeadership(request, timeout=HOLD_S))

    async def get_leader_configuration(self, leader: PeerId) -> consensus_pb2.GetConfigurationResponse:
        """Returns the Raft configuration as the leader knows it."""
        request = consensus_pb2.GetConfigurationRequest()
        async with self._leader_calls.until_replaced(leader):
            return await _await_rpc(self._consensus_stub(leader).GetConfiguration(request, timeout=CALL_TIMEOUT_S))

    def _consensus_stub(self, leader: PeerId) -> ConsensusServiceAsyncStub:
        channel = self.channel(leader)
        if channel is None:
            raise NotLeader(leader.node_id)
        return ConsensusServiceStub(channel)

    def channel(self, peer: PeerId) -> aio.Channel | None:
        """Returns a channel to the current address of the peer, or None if no address is known."""
        self._close_outdated()
        address = self.book.find(peer)
        if not address:
            return None
        key = (peer.node_id, address)
        if key not in self._channels:
            self._channels[key] = (peer, self.connector.connect(address))
        return self.with_ticket(self._channels[key][1], peer.node_id)

    def _close_outdated(self) -> None:
        """Closes the channels of peers whose address has changed. The channel of a peer without a known address stays open, because that
        peer may still be waiting for responses, for example after its removal."""
        if self._tasks is None:
            return
        for (node_id, address), (peer, channel) in tuple(self._channels.items()):
            if self.book.find(peer) not in ("", address):
                del self._channels[node_id, address]
                closing = asyncio.get_running_loop().create_task(channel.close(), name=f"consensus: close the channel to {address}")
                self._closing.add(closing)
                closing.add_done_callback(self._closing.discard)

    def with_ticket(self, channel: aio.Channel, node_id: str) -> aio.Channel:
        """Wraps the channel so that every call carries a ticket, a secret that proves to the receiver that the caller is a server."""
        return MetadataChannel(channel, TICKET_KEY, self.tickets.ticket_for(node_id))

    def address(self, peer: PeerId) -> str:
        """The address of the peer, or empty."""
        return self.book.find(peer)

    def hello(self) -> common_pb2.Hello:
        """Returns the Hello message with which this server identifies itself at the start of a stream."""
        return make_hello(self.identity, "consensus", self.cluster_id())

    def pause_s(self, failures: int) -> float:
        """The delay before the next attempt to connect."""
        shortest, longest = RECONNECT_S
        return float(min(longest, shortest * 2 ** min(failures, 16)) * self.rng.uniform(0.5, 1.0))


def require_supported(server: str, status: consensus_pb2.ConsensusServiceGetStatusResponse) -> None:
    """Raises ``TooOld`` if the server with this status is older than ``OLDEST_PEER``."""
    if status.command_level < OLDEST_LEVEL:
        raise TooOld(too_old_message(server))


async def _await_rpc[T](call: Awaitable[T]) -> T:
    try:
        return require_decoded(await call)
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    except asyncio.CancelledError:  # gRPC also raises this if only the channel was closed
        if (task := asyncio.current_task()) is None or task.cancelling():
            raise
        raise Unavailable("the connection to the server was closed") from None
