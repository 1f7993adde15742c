"""A ring buffer of the user events or queries seen at the most recent Lamport times, so that each is processed only once
(docs/design/gossip-wire.md, section 12.6)."""

from collections.abc import Collection, Hashable, Iterator
from typing import Final, NamedTuple

from rostra.gossip.serf.lamport import LamportClock
from rostra.gossip.wire.errors import Reason, WireError

RING_SLOTS: Final = 512
BYTES_MAX: Final = 8 * 1024 * 1024


class _Slot[Identity: Hashable](NamedTuple):
    ltime: int
    seen: dict[Identity, int]
    """Each identity with its size in bytes."""


class Ring[Identity: Hashable]:
    """The identities seen in the last ``RING_SLOTS`` Lamport times. At ``BYTES_MAX`` in total, the oldest Lamport time is removed first."""

    def __init__(self) -> None:
        self.clock = LamportClock()
        self._forgotten_before = 0
        self._slots: dict[int, _Slot[Identity]] = {}
        self._bytes = 0

    def add(self, ltime: int, identity: Identity, size: int) -> bool:
        """Returns True if the identity is new, and records it with its ``size`` in bytes. Raises ``WireError`` if it is too old to know
        whether it is new, or if there is no room even after everything older was removed."""
        if size > BYTES_MAX:
            raise WireError(Reason.OVERSIZED, "event")
        self.clock.witness(ltime)
        if ltime < max(self._forgotten_before, self.clock.time - RING_SLOTS):
            raise WireError(Reason.STALE, "Lamport time")
        slot = self._slots.get(ltime % RING_SLOTS)
        if slot is not None and slot.ltime != ltime:
            self._forget(slot)
            slot = None
        if slot is not None and identity in slot.seen:
            return False
        while self._bytes + size > BYTES_MAX:
            oldest = min(self._slots.values())
            if oldest.ltime >= ltime:
                raise WireError(Reason.QUEUE_FULL, "one Lamport time")
            self._forget(oldest)
            self._forgotten_before = oldest.ltime + 1
        if slot is None:
            slot = self._slots[ltime % RING_SLOTS] = _Slot(ltime, {})
        slot.seen[identity] = size
        self._bytes += size
        return True

    def __iter__(self) -> Iterator[tuple[int, Collection[Identity]]]:
        """Yields each Lamport time with its identities, unordered."""
        return ((slot.ltime, slot.seen.keys()) for slot in self._slots.values())

    def _forget(self, slot: _Slot[Identity]) -> None:
        del self._slots[slot.ltime % RING_SLOTS]
        self._bytes -= sum(slot.seen.values())
