"""Estimates how much memory a subscriber's view of a topic would need, before anything is built or sent (``Subscribe.max_bytes``)."""

from collections.abc import Sequence
from statistics import median_low
from typing import Final

from rostra.catalog.store.store import Store
from rostra.catalog.store.topic_types import check_entry, instance_entry, normalized
from rostra.catalog.store.topic_walks import STATES, count_entries, is_large
from rostra.catalog.store.visibility import shows
from rostra.common.access.caller import Caller
from rostra.common.model.topics import Entry, Topic, TopicKind, node_key, weight
from rostra.errors import VIEW_LIMIT, NoRoomForView
from rostra.views.limits import REFUSED_S

SAMPLE_SIZE: Final = 32
"""The number of entries from which the size of a topic is extrapolated."""


def check_view_fits(store: Store, topic: Topic, caller: Caller | None, max_bytes: int) -> None:
    """Raises ``Busy`` if the view would need more than ``max_bytes``. 0 means no limit."""
    if max_bytes and estimate_view_bytes(store, normalized(topic), caller) > max_bytes:
        text = f"caching this part of the catalog needs more than {max_bytes} bytes ({VIEW_LIMIT})"
        raise NoRoomForView(text, retry_after_s=REFUSED_S)


def estimate_view_bytes(store: Store, topic: Topic, caller: Caller | None) -> int:
    """Returns the estimated memory of the entries that the caller may see, or 0 for a topic that is not large.

    The median is used, so a few very large entries are ignored. The subscriber detects those itself.
    """
    if not is_large(store, topic):
        return 0
    sample = _sample(store, topic)
    weights = [weight(entry) for entry in sample if caller is None or shows(topic, entry, caller, store)]
    return min(median_low(weights) * len(weights), sum(weights)) * count_entries(store, topic) // len(sample) if weights else 0


def _sample(store: Store, topic: Topic) -> list[Entry]:
    match topic.kind:
        case TopicKind.NODES:
            return [Entry(node_key(name), 0, store.node(name)) for name in _evenly_spaced(store.nodes.keys())]
        case TopicKind.SERVICES:
            return [Entry(name, 0, store.summary(name)) for name in _evenly_spaced(list(store.name_uses))]
        case TopicKind.SERVICE:
            return [instance_entry(found) for key in _evenly_spaced(store.instance_keys(topic.name)) if (found := store.instance(key))]
        case TopicKind.CHECKS:
            checks, status = store.checks.values(), STATES.get(topic.name)
            return list(
                map(check_entry, _evenly_spaced(checks if status is None else [check for check in checks if check.status is status]))
            )
        case _:
            return []


def _evenly_spaced[T](items: Sequence[T]) -> Sequence[T]:
    return items[:: len(items) // SAMPLE_SIZE or 1]
