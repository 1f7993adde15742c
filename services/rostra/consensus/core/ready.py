"""The output and the limits of the Raft core. The core does no I/O: it returns its effects as a ``Ready``, and its driver performs them."""

from collections.abc import Sequence

from msgspec import Struct

from rostra.consensus.core.events import Event
from rostra.consensus.core.messages import Message
from rostra.consensus.core.model import PeerId, ReadResult, SnapshotMeta, Write
from rostra.version import COMMAND_LEVEL


class Ready(Struct, frozen=True):
    """Effects that the driver must perform, in field order.

    None of them has to wait for the disk. The core holds back each message that claims something durable until ``Core.persisted`` has
    reported the write, and returns it in a later ``Ready``. Writes are performed in the order of their numbers. Each is on disk either
    completely or not at all. The driver may combine several writes into one.
    """

    messages: Sequence[Message]  # 1. send
    write: Write | None  # 2. pass to the storage thread; call Core.persisted(write.number) when it is on disk
    snapshots: Sequence[tuple[PeerId, SnapshotMeta]]  # 3. start to send; call Core.snapshot_sent(peer, delivered=...) at the end
    restored: SnapshotMeta | None  # 4. the log now starts after this snapshot: the state machine must load it
    deliverable_index: int  # 5. deliver committed entries up to this index to the state machine
    reads: Sequence[ReadResult]  # 6. respond to the readers
    events: Sequence[Event]  # 7. log and count
    again: bool = False  # call ready() again now: there may be more effects. Otherwise there are none before the next input


class Options(Struct, frozen=True):
    """The limits of the core, and what happens at each of them.

    - ``max_append_bytes``, ``max_append_entries``: a larger append is split.
    - ``max_inflight``, ``max_inflight_bytes``: a peer with this much unacknowledged gets no further appends.
    - ``max_inflight_partial``: a peer with this many unacknowledged appends gets only appends of the full size. A smaller one waits for an
      acknowledgement. So entries that arrive one by one under load are sent, and synced, in batches.
    - ``max_unstable_bytes``: if this much waits for the disk, a leader refuses proposals (``Busy``), and a follower drops appends, which
      the leader repeats.
    - ``max_uncommitted_bytes``: a leader refuses proposals (``Busy``).
    - ``trailing_logs``: the number of entries before a snapshot that are kept for peers that are slightly behind.
    - ``log_bytes``: after a small snapshot, this many bytes of entries trigger the next. It also limits trailing entries (``retention``).
    - ``cached_bytes``: the size of the stable entries that are kept in memory. Older entries are read from the store.
    - ``command_level``: the newest command level that this version understands. A cluster with a newer level is refused.
    - ``grants_from``: from this many default reads per second, a follower requests a read grant: a lease to serve them locally.
    - ``grant_s``: the maximum length of a grant. A follower that dies delays writes for about as long.
    - ``max_delay_s``: how long a leader may delay messages that no request waits for (``pacing``).
    """

    max_append_bytes: int = 256 * 1024
    max_append_entries: int = 1024
    max_inflight: int = 64
    max_inflight_partial: int = 1
    max_inflight_bytes: int = 4 * 1024 * 1024
    max_unstable_bytes: int = 32 * 1024 * 1024
    max_uncommitted_bytes: int = 32 * 1024 * 1024
    trailing_logs: int = 10240
    log_bytes: int = 64 * 1024 * 1024
    cached_bytes: int = 16 * 1024 * 1024
    command_level: int = COMMAND_LEVEL
    grants_from: float = 50.0
    grant_s: float = 0.3
    max_delay_s: float = 0.0
