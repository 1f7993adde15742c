"""Runs work to its end that a pool does in steps."""

from rostra.gossip.wire.serf_messages import SerfState, serf_state_steps
from rostra.gossip.wire.work_queue import CooperativeTask


def finish[T](work: CooperativeTask[T]) -> T:
    try:
        while True:
            next(work)
    except StopIteration as end:
        return end.value


def decode_serf_state(data: bytes) -> SerfState:
    return finish(serf_state_steps(data))
