"""The access control mode (off, report-only or on) that a process is configured with. The processes of a cluster compare their modes to
detect a mismatch."""

import enum
from collections.abc import Mapping
from typing import Final

NODE_TAG: Final = "acls"
"""A gossip member has this tag if the process with its gossip role has access control: ``1`` if it enforces it, and else ``report``."""
CHOOSE_POLICY: Final = (
    'set acl { default_policy = "allow" } to keep serving requests that no rule covers, or acl { default_policy = "deny" } to refuse them'
)


class AccessMode(enum.Enum):
    """The mode of a process. Only ``OFF`` and ``ON`` conflict with each other. ``UNKNOWN`` is for a peer that reports none. The values
    match the protobuf enum."""

    UNKNOWN = 0
    OFF = 1
    REPORT = 2
    ON = 3

    @classmethod
    def of(cls, *, enabled: bool, report_only: bool) -> AccessMode:
        return cls.OFF if not enabled else cls.REPORT if report_only else cls.ON

    @classmethod
    def _missing_(cls, value: object) -> AccessMode:
        """Treats an unknown mode from a newer version as ``ON``, so that it grants nothing."""
        return cls.ON

    @property
    def has_tokens(self) -> bool:
        """Whether tokens are looked up."""
        return self in (AccessMode.REPORT, AccessMode.ON)


def enforces(tags: Mapping[str, str]) -> bool:
    """Whether the gossip role of the member with these tags is ``ON``."""
    return tags.get(NODE_TAG) == "1"


def disagreement(off: str, on: str) -> str:
    """Returns the text about a mismatch, for logs and errors. Each argument describes a process, such as ``catalog of node a``."""
    return f"the {off} has no acl block, but the {on} enforces access control"
