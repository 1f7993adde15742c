"""The steps of a graceful leave, which makes other members see this one as left rather than failed (docs/design/gossip-wire.md, section
12.4).

The member broadcasts a leave intent, then a message that it has left, and then waits while that message spreads.
"""

import enum
import math
from collections.abc import Callable

from msgspec import Struct

from rostra.gossip.swim.broadcasts import BroadcastQueue
from rostra.gossip.swim.timing import Timing


class LeaveStep(enum.Enum):
    """The steps of a graceful leave. The values are log texts."""

    INTENT = "broadcasting the intent to leave"
    GOODBYE = "broadcasting the leave"
    LINGER = "waiting for the leave to propagate"
    DONE = "left"


class LeaveProgress(Struct, frozen=True):
    step: LeaveStep


class Departure(Struct):
    """Runs the steps in order. Each of the first two finishes when its broadcast has no transmissions left, or at its timeout.

    ``broadcast_left`` adds the second message to ``node_queue`` and returns its number. ``alone`` means that this member knows no other
    alive member, so no step waits.
    """

    timing: Timing
    intents: BroadcastQueue
    node_queue: BroadcastQueue
    broadcast_left: Callable[[float], int]
    alone: bool
    step: LeaveStep = LeaveStep.INTENT
    deadline: float = math.inf
    _broadcast: int = 0

    def start(self, intent: int, now: float) -> LeaveProgress:
        """Starts the first step. ``intent`` is the number of the leave intent in the queue ``intents``."""
        self._broadcast = intent
        self.deadline = now if self.alone else now + self.timing.broadcast_timeout_s
        return LeaveProgress(LeaveStep.INTENT)

    def tick(self, now: float) -> LeaveProgress | None:
        """Enters the next step if the current one has finished, and returns it; otherwise returns None."""
        due = self.deadline <= now
        match self.step:
            case LeaveStep.INTENT if due or not self.intents.is_pending(self._broadcast):
                self._broadcast = self.broadcast_left(now)
                self._enter(LeaveStep.GOODBYE, now + self.timing.broadcast_timeout_s, now)
            case LeaveStep.GOODBYE if due or not self.node_queue.is_pending(self._broadcast):
                self._enter(LeaveStep.LINGER, now + self.timing.leave_propagate_delay_s, now)
            case LeaveStep.LINGER if due:
                self._enter(LeaveStep.DONE, math.inf, math.inf)
            case _:
                return None
        return LeaveProgress(self.step)

    def _enter(self, step: LeaveStep, deadline: float, now: float) -> None:
        self.step = step
        self.deadline = now if self.alone else deadline
