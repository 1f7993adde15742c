"""Manual recovery after a lost quorum: ``peers.json``, as https://developer.hashicorp.com/consul/tutorials/operate-consul/recovery-outage
describes it. The operator stops every surviving server, gives each the same list of the remaining servers, and starts them again.

The list replaces every configuration in this server's log and snapshot, and the term jumps. Entries keep their index and term, so the
survivors elect a server with the most complete log, as always. Entries that only the lost servers had are lost. The file is removed after
the recovery.
"""

import logging
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from rostra.common.files.durable import sync_directory
from rostra.common.model.first_index import SKIPPED_TERMS
from rostra.common.text.document import plain_json
from rostra.common.text.text_files import decode
from rostra.consensus.core.configuration import Configuration, decode_configuration
from rostra.consensus.core.model import Member, PeerId, Recovered, SnapshotMeta, Suffrage
from rostra.consensus.storage.disk_store import DiskStore
from rostra.consensus.storage.snapshots import SnapshotStore
from rostra.errors import BadRequest, Conflict

log = logging.getLogger("rostra.consensus")

FILE: Final = "peers.json"


class Peer(msgspec.Struct, forbid_unknown_fields=True):
    """One server of the list. ``id`` is its node ID."""

    id: str
    address: str
    non_voter: bool = False


def recover_from_file(path: Path, store: DiskStore, snapshots: SnapshotStore, node_id: str) -> None:
    """Replaces the configuration if the file exists. Raises ``BadRequest`` for an invalid file, without changing anything."""
    if not path.exists():
        return
    found = store.recover()
    former = _latest(found)
    if former is None:
        raise Conflict(f"{path}: this server does not belong to a cluster, so there is nothing to recover")
    configuration = _configuration(path, former, PeerId(node_id, found.store_id))
    data = configuration.encode()
    snapshot = None if found.snapshot is None else _copy(found.snapshot, data, snapshots)
    # The lost servers may have held elections without this one. Those terms must not be reused, because Raft cannot distinguish two entries
    # with the same index and term.
    state = msgspec.structs.replace(found.hard_state, term=found.hard_state.term + SKIPPED_TERMS, vote=None)
    store.replace_configurations(data, snapshot, state)
    path.unlink()
    sync_directory(path.parent)  # otherwise a power cut might restore the file, and the next start would undo later membership changes
    log.warning("manually recovered the raft configuration", extra={"file": path, "servers": len(configuration.members)})


def _latest(found: Recovered) -> Configuration | None:
    if found.configurations:
        return decode_configuration(found.configurations[-1][1])
    return None if found.snapshot is None else decode_configuration(found.snapshot.configuration)


def _configuration(path: Path, former: Configuration, own: PeerId) -> Configuration:
    try:
        peers = msgspec.convert(plain_json(decode(path.read_bytes())), type=list[Peer])
    except (msgspec.DecodeError, ValueError, OSError) as error:
        raise BadRequest(f"{path}: {error}", field=FILE) from None
    peers = [msgspec.structs.replace(peer, id=_plain_id(peer.id)) for peer in peers]
    members = [_member(path, peer, former, own) for peer in peers]
    configuration = Configuration(former.cluster_id, tuple(sorted(members, key=lambda member: member.id)), former.level)
    if len({peer.id for peer in peers}) < len(peers):
        raise BadRequest(f"{path}: a server is listed twice", field=FILE)
    if not configuration.voters:
        raise BadRequest(f"{path}: no voter is listed", field=FILE)
    if own not in configuration.by_id:
        raise BadRequest(
            f"{path}: this server, node {own.node_id}, is not listed; do not start a server that should be excluded", field=FILE
        )
    return configuration


def _plain_id(text: str) -> str:
    """Returns the standard form of a UUID, which may be written with capitals, with braces or without dashes."""
    try:
        return str(uuid.UUID(text.strip()))
    except ValueError:
        return text


def _member(path: Path, peer: Peer, former: Configuration, own: PeerId) -> Member:
    """Returns the Raft member for a server in the file. Consul's file lists only node IDs, but rostra's Raft members also have a store ID,
    which identifies their log on disk. It is taken from the last configuration."""
    known: Sequence[Member] = [member for member in former.members if member.id.node_id == peer.id]
    suffrage = Suffrage.LEARNER if peer.non_voter else Suffrage.VOTER
    if peer.id == own.node_id:
        return Member(own, suffrage, known[0].node_name if known else "", peer.address)
    if len(known) != 1:
        raise BadRequest(
            f"{path}: node {peer.id} was not a server of this cluster: remove it from the file, and start it later; "
            "the cluster then adds it",
            field=FILE,
        )
    return Member(known[0].id, suffrage, known[0].node_name, peer.address)


def _copy(meta: SnapshotMeta, configuration: bytes, snapshots: SnapshotStore) -> SnapshotMeta:
    """Copies the snapshot with the new configuration. Its ID is derived from the old one, so a second attempt makes the same file."""
    if meta.configuration == configuration:
        return meta
    snapshot_id = uuid.uuid5(uuid.NAMESPACE_OID, meta.snapshot_id).hex  # other servers refuse a long ID
    copy = msgspec.structs.replace(meta, snapshot_id=snapshot_id, configuration=configuration)
    writer = snapshots.create(copy)
    for chunk in snapshots.read(meta):
        writer.write(chunk)
    writer.finish()
    return copy
