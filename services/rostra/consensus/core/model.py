"""The values that the Raft core, its storage and its driver (which performs the core's I/O) exchange.

They are ``msgspec`` structs because most of them are encoded to bytes, and because one is created for each entry of the log: a frozen
dataclass takes ten times as long to create.
"""

import enum
from collections.abc import Sequence
from typing import NamedTuple

import msgspec


class PeerId(NamedTuple):
    """A Raft member: one store on one node. A node with a wiped disk has a new store ID, and a node with a copied disk has another node ID.
    Both are different members from the original."""

    node_id: str
    store_id: str


class Suffrage(enum.IntEnum):
    """Whether a member votes (thesis section 4.2.1)."""

    VOTER = 1
    LEARNER = 2


class Member(msgspec.Struct, frozen=True):
    """One member of a configuration. ``address`` is its last known address; the one from gossip is more recent."""

    id: PeerId
    suffrage: Suffrage
    node_name: str = ""
    address: str = ""


class EntryKind(enum.IntEnum):
    """The kind of a log entry."""

    NO_OP = 1
    COMMAND = 2
    CONFIGURATION = 3


class Entry(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """One entry of the log. ``kind`` is an ``EntryKind``, stored as a plain int since there are millions of entries.

    ``time_ns`` is the time of the log, which never decreases (``clock``). The data of a no-op is the date (``encode_date``).
    """

    index: int
    term: int
    kind: int
    time_ns: int
    data: bytes


class HardState(msgspec.Struct, frozen=True):
    """The state, apart from the log, that a server must find again after a crash (thesis figure 3.1).

    ``promise_s`` is the longest time for which this store may have promised a leader to grant no vote. After a restart it grants none for
    that long. ``commit_index`` may be too low. It lets a restarted server deliver entries before it hears from a leader.
    ``common_level`` is the last common command level that a leader has sent (``AppendRequest``).
    """

    term: int = 0
    vote: PeerId | None = None
    commit_index: int = 0
    promise_s: float = 0.0
    cluster_id: str = ""
    common_level: int = 0


class SnapshotMeta(msgspec.Struct, frozen=True):
    """The description of a snapshot that covers everything up to and including ``index``."""

    snapshot_id: str
    cluster_id: str
    index: int
    term: int
    time_ns: int
    configuration: bytes
    configuration_index: int


class Recovered(msgspec.Struct, frozen=True):
    """The state that a store found at the start. ``base_*`` describe the entry before the first one in the log. ``lengths`` has the length
    of the data of each entry in the log."""

    store_id: str
    hard_state: HardState
    base_index: int = 0
    base_term: int = 0
    base_time_ns: int = 0
    last_index: int = 0
    snapshot: SnapshotMeta | None = None
    configurations: tuple[tuple[int, bytes], ...] = ()
    lengths: Sequence[int] = ()


class Write(msgspec.Struct, frozen=True):
    """One batch for the disk, written completely or not at all. ``number`` counts from 1 without gaps.

    The store performs the parts in this order:

    1. ``hard_state`` is stored.
    2. ``restore`` empties the log, which then starts after the snapshot.
    3. ``entries`` replace everything from the index of the first one on.
    4. ``snapshot`` becomes the latest snapshot.
    5. The entries up to ``compact_to`` may be removed.

    With ``shrink``, disk space is low, so the store releases the space that it does not use.
    """

    number: int
    hard_state: HardState | None = None
    restore: bool = False
    entries: Sequence[Entry] = ()
    snapshot: SnapshotMeta | None = None
    compact_to: int = 0
    shrink: bool = False


class ChangeAction(enum.Enum):
    """The single-server changes of the membership (thesis section 4.1)."""

    ADD_LEARNER = "add learner"
    PROMOTE = "promote"
    REMOVE = "remove"


class ReadMode(enum.Enum):
    """How a leader confirms that it still leads before it serves a read (thesis section 6.4)."""

    LEASE = "lease"
    QUORUM = "quorum"


class ReadResult(msgspec.Struct, frozen=True):
    """The response to ``Core.read_index``: the index to apply before the read, or 0 if this server could not determine one."""

    context: int
    index: int
