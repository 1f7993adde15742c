"""A member of a gossip pool, as the other roles see it."""

import enum
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

MAX_MISSING: Final = 512
"""The maximum number of members in each list of ``GossipService.ReportMissing``."""


class MemberStatus(enum.Enum):
    """Serf's status of a member. The values are the words in ``rostra members`` and in Consul."""

    ALIVE = "alive"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"


class Member(Struct, frozen=True, gc=False):
    """The state of one member.

    A higher ``incarnation`` is newer, in whatever order messages arrive. ``status_ltime`` is the Lamport time of the intent that last
    changed the status. The six version numbers are memberlist's (p) and Serf's (d).
    """

    name: str
    address: str
    port: int
    tags: Mapping[str, str]
    status: MemberStatus
    incarnation: int
    status_ltime: int = 0
    pmin: int = 1
    pmax: int = 5
    pcur: int = 2
    dmin: int = 2
    dmax: int = 5
    dcur: int = 4

    @property
    def is_recalled(self) -> bool:
        """Whether gossip knows this member only from the catalog, and has not heard from it since it started."""
        return self.incarnation == 0


class MemberChangeKind(enum.Enum):
    """What happened to a member. REAPED: the member was removed from the list, because it failed or left long ago, or was pruned."""

    JOINED = "joined"
    UPDATED = "updated"
    LEAVING = "leaving"
    LEFT = "left"
    FAILED = "failed"
    RETURNED = "returned"
    REAPED = "reaped"


class MemberChange(Struct, frozen=True):
    """One change. ``member`` is the member after the change; for REAPED, its last state."""

    kind: MemberChangeKind
    member: Member
