"""The place in the log at which a command is applied."""

from __future__ import annotations

from msgspec import Struct


class Moment(Struct, frozen=True):
    """Index and time of the log entry. The time is for durations, in nanoseconds, and never jumps (docs/design/consensus.md#time)."""

    index: int
    time_ns: int
    date_lead_ns: int = 0

    @property
    def date_ns(self) -> int:
        """The leader's wall clock. Older versions do not know it, so it is only for what is shown to people."""
        return self.time_ns + self.date_lead_ns
