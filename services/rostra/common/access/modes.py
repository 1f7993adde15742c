"""Access control in the configuration of a process, which the processes of a cluster compare."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Final

NODE_TAG: Final = "acls"
"""A gossip member has this tag, with the value 1, if the process with its gossip role enforces access control."""


class AccessMode(enum.Enum):
    """Only ``OFF`` and ``ON`` contradict each other. ``UNKNOWN`` is the mode of an older version. The values are those of the contract."""

    UNKNOWN = 0
    OFF = 1
    REPORT = 2
    ON = 3

    @classmethod
    def of(cls, *, enabled: bool, report_only: bool) -> AccessMode:
        return cls.OFF if not enabled else cls.REPORT if report_only else cls.ON

    @classmethod
    def _missing_(cls, value: object) -> AccessMode:
        """A mode of a newer version grants nothing."""
        return cls.ON

    @property
    def has_tokens(self) -> bool:
        """Whether tokens are looked up."""
        return self in (AccessMode.REPORT, AccessMode.ON)


def enforces(tags: Mapping[str, str]) -> bool:
    """Whether the gossip role of the member with these tags is ``ON``."""
    return tags.get(NODE_TAG) == "1"


def disagreement(off: str, on: str) -> str:
    """The text for logs and errors. The arguments describe two processes: ``catalog of node a``."""
    return f"the {off} lacks the acl block, but the {on} enforces access control"
