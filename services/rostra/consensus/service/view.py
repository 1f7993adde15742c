"""The read-only interface to one server's local knowledge of its cluster and its log, shared by the Raft and etcd backends.

It can be read in the event loop at any time, without waiting. It may be behind the other servers: only ``Engine.read_index`` and its
variants contact them.
"""

from collections.abc import Sequence
from typing import Protocol

from msgspec import Struct

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Entry, PeerId, SnapshotMeta


class Leadership(Struct, frozen=True):
    """The leader, as far as this server knows. ``is_leader``: this server leads, and has committed an entry of its term."""

    term: int
    leader: PeerId | None
    leader_name: str
    leader_address: str
    is_leader: bool
    needs_no_leader: bool = False
    """There is no leader, but this server still serves reads and writes. This happens only with the etcd backend."""
    has_diverged: bool = False
    """The cluster has lost entries that this server has committed. No leader is named then."""


class LogView(Protocol):
    """The entries that this server has."""

    @property
    def base_index(self) -> int:
        """The index before the first entry. A snapshot covers everything up to it."""
        ...

    @property
    def last_index(self) -> int:
        """The index of the last entry."""
        ...

    def term(self, index: int) -> int | None:
        """Returns the term of an entry, including the one at ``base_index``. Returns None if the log does not have it, and 0 for index
        0."""
        ...

    def slice(self, low: int, high: int, *, max_bytes: int = ..., max_count: int = ...) -> Sequence[Entry]:
        """The entries from ``low`` up to but not including ``high``, within the limits, but at least one."""
        ...


class View(Protocol):
    """What this server knows of the cluster and its log."""

    @property
    def cluster_id(self) -> str:
        """The cluster; empty before this server belongs to one."""
        ...

    @property
    def id(self) -> PeerId:
        """This server."""
        ...

    @property
    def configuration(self) -> Configuration:
        """The members, and the highest command level (format version) that the log may hold."""
        ...

    @property
    def log(self) -> LogView:
        """The log on this server."""
        ...

    @property
    def commit_index(self) -> int:
        """The last index that is known to be committed."""
        ...

    @property
    def deliverable_index(self) -> int:
        """The last committed index that this server has, and may give to its state machines."""
        ...

    @property
    def snapshot(self) -> SnapshotMeta | None:
        """The latest snapshot."""
        ...
