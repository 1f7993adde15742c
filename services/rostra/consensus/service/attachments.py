"""The base class that tracks the state machines (catalogs) attached to one server's log, and whether they make progress.

The Raft and etcd backends subclass it to store snapshots (``Attachments.read_snapshot`` and ``save_snapshot``). The server is *stalled*,
and unfit to lead, when work that it waits for has not advanced for too long. ``Awaited`` maps each kind of such work to a value that
changes when it advances.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Sequence

from msgspec.structs import replace

from rostra.consensus.core.model import SnapshotMeta
from rostra.consensus.service.attachment import DEFAULT_WINDOW_BYTES, Attachment
from rostra.consensus.service.stalls import NO_CATALOG, Awaited, Stalls
from rostra.consensus.service.view import View
from rostra.errors import Conflict, NotReady


class Attachments(ABC):
    """Any number of attached state machines. At most one is primary: it makes the snapshots, and a leader needs it."""

    def __init__(self, view: View, primary_grace_s: float) -> None:
        self.view = view
        """What this server knows of the cluster and its log (not a view of the catalog)."""
        self.stalls = Stalls()
        self.link_faults: dict[str, Awaited] = {}
        """The connectivity faults that checks outside Raft or etcd have found, by the name of the check."""
        self._no_primary: Awaited = {} if primary_grace_s == math.inf else {replace(NO_CATALOG, stall_s=primary_grace_s): None}
        """What the server awaits while it has no primary. That becomes a stall after ``primary_grace_s``."""
        self._closed = False
        self._attachments: set[Attachment] = set()
        self._primary: Attachment | None = None
        self.in_process: Attachment | None = None
        """The attachment of the state machine in this process."""

    def close(self) -> None:
        """Detaches every state machine, and refuses new ones."""
        self._closed = True
        for attachment in list(self._attachments):
            attachment.detach()

    def attach(
        self,
        *,
        cluster_id: str,
        applied_index: int,
        applied_term: int,
        primary: bool,
        window_bytes: int = DEFAULT_WINDOW_BYTES,
        in_process: bool = False,
    ) -> Attachment:
        """Attaches a state machine of that cluster that has applied the log up to ``applied_index``, an entry of ``applied_term``.
        ``in_process`` says whether it runs in this process.

        If this log has that entry, delivery continues after it. Otherwise the state machine first gets a snapshot, or starts empty. Raises
        ``Conflict`` if it belongs to another cluster, or if it wants to be primary and there is a primary already.
        """
        view = self.view
        if self._closed:
            raise NotReady("this server is stopping")
        if cluster_id and cluster_id != view.cluster_id:
            if not view.cluster_id:
                raise NotReady("this server does not belong to a cluster yet")
            raise Conflict(f"the state machine belongs to cluster {cluster_id}, but this server belongs to {view.cluster_id}")
        if applied_index > view.log.last_index:
            raise NotReady(
                f"this server's log ends at index {view.log.last_index}, before the state machine's applied index {applied_index}"
            )
        if primary and self._primary is not None:
            raise Conflict(
                "another primary catalog is already attached to this consensus process: stop it, or start this catalog with -observer"
            )
        known = view.log.term(applied_index) == applied_term
        attachment = Attachment(self, applied_index=applied_index, restore=not known, primary=primary, window_bytes=window_bytes)
        self._attachments.add(attachment)
        if primary:
            self._primary = attachment
        if in_process:
            self.in_process = attachment
        return attachment

    def detached(self, attachment: Attachment) -> None:
        """Removes an attachment that has been detached."""
        self._attachments.discard(attachment)
        if self.in_process is attachment:
            self.in_process = None
        if self._primary is attachment:
            self._primary = None

    def wake(self) -> None:
        """Notifies the attachments that there may be new entries to deliver."""
        for attachment in self._attachments:
            attachment.wake()

    def update_stalls(self, now: float) -> None:
        """Updates ``stalls`` from the work that this server is currently waiting for, and from its connectivity faults."""
        awaited = dict(self._awaited())
        for faults in self.link_faults.values():
            awaited.update(faults)
        self.stalls.update(awaited, now)

    @property
    def has_primary(self) -> bool:
        """Whether a state machine is attached that can do a leader's work."""
        return self._primary is not None

    @property
    def unreached_servers(self) -> Sequence[str]:
        """The node IDs of the servers that the primary cannot reach."""
        return () if self._primary is None else self._primary.unreached_servers

    def _awaited(self) -> Awaited:
        if self._primary is not None:
            return self._primary.awaited()
        return self._no_primary if self.view.cluster_id else {}  # nothing can attach before the server has a cluster

    @property
    def applied_index(self) -> int:
        """The index up to which the primary has applied the log. Without a primary: the last index that could be delivered to it."""
        return self.view.deliverable_index if self._primary is None else self._primary.applied_index

    @abstractmethod
    def read_snapshot(self, meta: SnapshotMeta) -> AsyncIterator[bytes]:
        """The data of a snapshot, in chunks."""

    @abstractmethod
    async def save_snapshot(self, index: int, chunks: AsyncIterator[bytes]) -> SnapshotMeta:
        """Stores a snapshot of the state after ``index``. The log before it may then be removed."""
