"""``Lag``: an overdue effect, by whose age ``rostra.agent.vitals`` decides whether a process is healthy."""

from msgspec import Struct


class Lag(Struct, frozen=True):
    """Something that should have happened by now, but has not. For example, a change is not in the log, or no server has confirmed the
    views."""

    since: float
    """When it was due, on the clock of the event loop."""
    details: str = ""
    """An explanation for the operator, in whole sentences. No decision depends on it."""
