"""Runs work to its end that a pool does in steps."""

from typing import TypeVar

from rostra.gossip.wire.serf_messages import SerfState, serf_state_steps
from rostra.gossip.wire.work_queue import CooperativeTask

T = TypeVar("T")


def finish(work: CooperativeTask[T]) -> T:
    try:
        while True:
            next(work)
    except StopIteration as end:
        return end.value


def decode_serf_state(data: bytes) -> SerfState:
    return finish(serf_state_steps(data))
