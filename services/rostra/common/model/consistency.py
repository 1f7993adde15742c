"""How fresh a read must be, and how fresh the responding server is (docs/architecture.md, "A read")."""

import enum

from msgspec import Struct

HEALTHY_CONTACT_MS = 2000
"""A healthy server has heard from the leader within this time."""


class Consistency(enum.Enum):
    """The consistency of a read. The value is the number in the protobuf enum."""

    DEFAULT = 1
    """Linearizable if clocks run at about the right speed, because the leader relies on its lease."""
    CONSISTENT = 2
    """Linearizable without any assumption about clocks: the leader contacts a quorum first."""
    STALE = 3
    """The queried server responds immediately from its own state, even without a leader."""

    __hash__ = object.__hash__  # faster: Enum's own is a Python function, and each read looks up by consistency


class Contact(Struct, frozen=True):
    """A server's heartbeat, which says how fresh its state is.

    - ``last_contact_ms`` is the age of its state. It is 0 on a leader that keeps up with its log.
    - ``leader`` is a node name, or empty.
    - ``caught_up`` is true if the server has been as fresh as the leader at least once since it started. Before that, its state may lack
      records.
    - ``next_within_ms`` is when its next heartbeat is due on a Watch stream; 0 means in a second.
    - ``clock_ms`` is its wall clock, or 0 if it is not reported.
    - ``barrier_problem`` is the reason why it cannot currently serve read barriers, unless that is only the lack of a leader.
    """

    known_leader: bool = False
    last_contact_ms: int = 0
    applied_index: int = 0
    leader: str = ""
    leader_address: str = ""
    caught_up: bool = False
    next_within_ms: int = 0
    clock_ms: int = 0
    barrier_problem: str = ""
    consensus_process: str = ""
    """The ID of the consensus process whose hint (its read index in shared memory) is valid for this catalog, if any."""
    small_lists: int = 0
    """A bit for each of ``rostra.common.model.selections.LISTS`` that has at most ``SMALL_TOPIC_ENTRIES`` records."""

    @property
    def is_healthy(self) -> bool:
        return self.known_leader and self.last_contact_ms <= HEALTHY_CONTACT_MS and not self.barrier_problem
