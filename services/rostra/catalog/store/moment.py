"""The log index and time at which a command is applied."""

from msgspec import Struct


class Moment(Struct, frozen=True):
    """The index and time of a log entry. ``time_ns`` is for measuring durations, and never jumps (docs/design/consensus.md#time)."""

    index: int
    time_ns: int
    date_lead_ns: int = 0
    """How far the leader's wall clock is ahead of ``time_ns``."""

    @property
    def date_ns(self) -> int:
        """Returns the leader's wall-clock time. Old log entries lack it, so it must be used only for display."""
        return self.time_ns + self.date_lead_ns
