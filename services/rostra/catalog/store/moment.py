"""The place in the log at which a command is applied."""

from __future__ import annotations

from msgspec import Struct


class Moment(Struct, frozen=True):
    """Index and time of the log entry. The time is in nanoseconds since 1970, and never goes back."""

    index: int
    time_ns: int
