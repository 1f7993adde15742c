"""The limits of a consensus server, and what happens when each is exceeded."""

from msgspec import Struct

from rostra.common.model.keys import MAX_COMMAND_BYTES


class Limits(Struct, frozen=True):
    """The limits for commands, queues and snapshots.

    - ``max_command_bytes``: a larger command is refused with ``BadRequest``. It would not fit into a message between servers.
    - ``max_pending_proposals`` and ``max_pending_bytes``: further proposals get ``Busy`` while so many are undecided.
    - ``max_pending_reads``: further reads get ``Busy``.
    - ``max_inbox``: further Raft messages are dropped. The protocol tolerates this.
    - ``snapshot_threshold`` (Consul's ``raft_snapshot_threshold``): a snapshot is requested after this many entries since the last one.
      This is checked every ``snapshot_interval_s``. Large entries trigger a snapshot sooner (see ``retention``).
    - ``primary_grace_s``: a leader hands over leadership after this time without a primary state machine, which is the catalog that takes
      the snapshots and does the leader's work. Infinity means that none is expected.
    """

    max_command_bytes: int = MAX_COMMAND_BYTES
    max_pending_proposals: int = 65_536
    max_pending_bytes: int = 32 * 1024 * 1024
    max_pending_reads: int = 65_536
    max_inbox: int = 65_536
    snapshot_threshold: int = 16_384
    snapshot_interval_s: float = 30.0
    primary_grace_s: float = 2.0
