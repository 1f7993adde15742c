"""How fresh a read must be, and how fresh the answering server is (docs/architecture.md, "A read")."""

from __future__ import annotations

import enum

from msgspec import Struct

SOUND_MS = 2000
"""A server without a fault has heard from the leader within this time."""


class Consistency(enum.Enum):
    """The consistency of a read. The value is the number in the contract."""

    DEFAULT = 1
    """Linearizable if clocks run at about the right speed, because the leader relies on its lease."""
    CONSISTENT = 2
    """Linearizable without any assumption about clocks: the leader asks a quorum first."""
    STALE = 3
    """Answers at once with the state of the asked server, even without a leader."""

    __hash__ = object.__hash__  # faster: Enum's own is a Python function, and each read looks up by consistency


class Contact(Struct, frozen=True):
    """How fresh a server is. ``last_contact_ms`` is the age of its state; 0 on a leader that keeps up with its log.
    ``leader`` is a node name or empty. ``caught_up``: the server has been as fresh as the leader at least once since it started.
    Before that, things may exist that it does not show.
    ``next_within_ms``: when its next report is due on a Watch stream; 0: in a second. ``clock_ms``: its wall clock; 0: not told.
    ``hindrance``: why it cannot reach barriers now, unless that is only the lack of a leader."""

    known_leader: bool = False
    last_contact_ms: int = 0
    applied_index: int = 0
    leader: str = ""
    leader_address: str = ""
    caught_up: bool = False
    next_within_ms: int = 0
    clock_ms: int = 0
    hindrance: str = ""
    consensus_process: str = ""
    """The consensus process whose hint is valid for this catalog, if any."""

    @property
    def is_sound(self) -> bool:
        return self.known_leader and self.last_contact_ms <= SOUND_MS and not self.hindrance
