"""The limits of the driver, and what happens at each of them."""

from __future__ import annotations

from msgspec import Struct

from rostra.common.model.keys import MAX_COMMAND_BYTES


class Limits(Struct, frozen=True):
    """- ``max_command_bytes``: a larger command is refused with ``BadRequest``. It would not fit into a message between servers.
    - ``max_pending_proposals``, ``max_pending_bytes`` (both of undecided proposals), ``max_pending_reads``: further ones get ``Busy``.
    - ``max_inbox``: further messages are dropped. The protocol tolerates this.
    - ``snapshot_threshold`` (Consul's ``raft_snapshot_threshold``): after this many entries since the last snapshot, the primary is asked
      for a new one. Checked every ``snapshot_interval_s``. Large entries call for one sooner (``retention``).
    - ``primary_grace_s``: a leader without a primary state machine hands over leadership after this time. Infinity: none is expected.
    """

    max_command_bytes: int = MAX_COMMAND_BYTES
    max_pending_proposals: int = 65_536
    max_pending_bytes: int = 32 * 1024 * 1024
    max_pending_reads: int = 65_536
    max_inbox: int = 65_536
    snapshot_threshold: int = 16_384
    snapshot_interval_s: float = 30.0
    primary_grace_s: float = 2.0
