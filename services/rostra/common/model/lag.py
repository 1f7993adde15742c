"""The measure by which a process is judged (``rostra.agent.vitals``)."""

from msgspec import Struct


class Lag(Struct, frozen=True):
    """Something that should have happened, and has not: a change is not in the log, or no server has confirmed the views."""

    since: float
    """When it was due, on the clock of the event loop."""
    details: str = ""
    """What is known about it, in whole sentences. It only helps the operator, and never decides."""
