"""Prepares a gossip core for a test or a benchmark."""

from rostra.gossip.core import Core


def clear_broadcasts(core: Core) -> None:
    """Empties all queues of broadcasts, as if the pool had settled."""
    for queue in (core._node_queue, *core._serf_queues.in_order):
        queue.clear()
