"""Raft: what another server of the cluster may say, whether it is one or not. It knows the cluster and whom it speaks to."""

import random
import zlib

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Member, PeerId, Suffrage
from rostra.v1 import raft_pb2

from .calls import HELLO, changed, filled, octets, requests, service_methods
from .message import CLIENT_ID, CLUSTER_ID, SERVER_ID, STORE_ID, Message

_PEERS = (PeerId(CLIENT_ID, "s"), PeerId("other", "s"), PeerId(SERVER_ID, "another"))
_KINDS = (raft_pb2.ENTRY_KIND_NO_OP, *[raft_pb2.ENTRY_KIND_COMMAND] * 3, raft_pb2.ENTRY_KIND_CONFIGURATION)


class Raft:
    """Makes calls of other servers. The level in a configuration stays as it is: a higher one ends an agent, as it should."""

    def make(self, rng: random.Random) -> Message:
        kind = rng.random()
        if kind < 0.6:
            name, parts = "Exchange", [raft_pb2.ExchangeRequest(batch=_batch(rng)) for _ in range(rng.choice((1, 2, 4)))]
            sent = [
                raft_pb2.ExchangeRequest(hello=HELLO).SerializeToString(),
                *(part.SerializeToString() if _configures(part) else changed(part, rng) for part in parts),
            ]
        elif kind < 0.75:
            name, pieces = "InstallSnapshot", _snapshot(rng)
            sent = [
                raft_pb2.InstallSnapshotRequest(hello=HELLO).SerializeToString(),
                pieces[0].SerializeToString(),
                changed(pieces[1], rng),
            ]
        else:
            method = rng.choice([each for each in service_methods("RaftService") if not each.client_streaming])
            name, sent = method.name, list(requests(method, rng))
        return Message("server", "server port", tuple(sent), f"/rostra.v1.RaftService/{name}")


def _configures(request: raft_pb2.ExchangeRequest) -> bool:
    entries = (entry for message in request.batch.messages for entry in message.append_request.entries)
    return any(entry.kind == raft_pb2.ENTRY_KIND_CONFIGURATION for entry in entries)


def _batch(rng: random.Random) -> raft_pb2.RaftBatch:
    """Half of it appends of a leader whose log fits somewhere into ours, or nearly."""
    messages = []
    for _ in range(rng.choice((1, 1, 3))):
        message = filled(raft_pb2.RaftMessage, rng)
        message.cluster_id = CLUSTER_ID
        peer = rng.choice(_PEERS)
        message.sender.node_id, message.sender.store_id = peer
        message.receiver.node_id, message.receiver.store_id = SERVER_ID, STORE_ID
        message.term = rng.randrange(1, 300) if rng.random() < 0.995 else 2**62
        if rng.random() < 0.5:
            message.append_request.CopyFrom(_append(rng, message.term))
        messages.append(message)
    return raft_pb2.RaftBatch(messages=messages)


def _append(rng: random.Random, term: int) -> raft_pb2.AppendRequest:
    index, previous_term = rng.choice((0, 1, 5, rng.randrange(60), rng.randrange(5000))), min(term, rng.choice((0, 1, 1, 2, 3)))
    entries = [
        raft_pb2.LogEntry(
            index=index + number, term=rng.choice((previous_term, term)) if number == 1 else term, kind=rng.choice(_KINDS),
            time_ns=rng.choice((0, 10**18, 2**63 - 1, -1)),
        )
        for number in range(1, rng.randrange(5) + 1)
    ]  # fmt: skip
    for entry in entries:
        entry.data = configuration(rng) if entry.kind == raft_pb2.ENTRY_KIND_CONFIGURATION else octets("data", rng)
    commit = rng.choice((0, index, index + len(entries), 2**62))
    return raft_pb2.AppendRequest(
        previous_log_index=index, previous_log_term=previous_term, commit_index=commit, entries=entries, round=rng.randrange(50)
    )


def configuration(rng: random.Random) -> bytes:
    """One that may have us, or not; not more than this version understands, which ends an older version as it should."""
    own = PeerId(SERVER_ID, STORE_ID)
    members = tuple(
        Member(
            peer, rng.choice(list(Suffrage)), rng.choice(("server", "other", "")), rng.choice(("127.0.42.1:8300", "127.0.42.9:1", "", "x"))
        )
        for peer in sorted(rng.sample((own, *_PEERS), rng.randrange(4)))
    )
    return Configuration(CLUSTER_ID, members, 1).encode()


def _snapshot(rng: random.Random) -> list[raft_pb2.InstallSnapshotRequest]:
    """Of bytes that are no catalog, but arrive whole."""
    offer = filled(raft_pb2.InstallSnapshotOffer, rng)
    data = rng.choice((b"", octets("data", rng), rng.randbytes(2000)))
    offer.term, offer.size_bytes, offer.data_crc32 = rng.randrange(200, 400), len(data), zlib.crc32(data)
    offer.receiver.node_id, offer.receiver.store_id = SERVER_ID, STORE_ID
    offer.header.last_index, offer.header.last_term, offer.header.configuration_index = (
        rng.choice((1, 9, 90, 10**6)),
        rng.randrange(1, 9),
        1,
    )
    offer.header.snapshot_id = f"s{rng.randrange(5)}"
    own = raft_pb2.RaftMember(id=raft_pb2.PeerId(node_id=SERVER_ID, store_id=STORE_ID), suffrage=raft_pb2.SUFFRAGE_VOTER)
    offer.header.configuration.CopyFrom(raft_pb2.Configuration(cluster_id=CLUSTER_ID, members=[own], level=1))
    piece = raft_pb2.SnapshotChunk(offset=0, data=data, crc32=zlib.crc32(data), last=True)
    return [raft_pb2.InstallSnapshotRequest(offer=offer), raft_pb2.InstallSnapshotRequest(chunk=piece)]
