"""Serves lookups of single nodes from the list of all nodes. Does no I/O.

Each lookup normally costs a request to the server, whose response is cached for outages. After many distinct names, it is cheaper to
subscribe to the list. But a list that the hub has released is not served during an outage. So the list stays *pinned* (protected from
release) until each name that it has served has a cached response of its own. There is one list for each *visible set*, the name for what a
token may read.

An agent with the list receives every node change. Replicas do not know the cluster size, and always subscribe after 32 names.
"""

from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from typing import Final

from rostra.common.model.topics import Topic, TopicKind
from rostra.errors import Busy
from rostra.views import read_rules
from rostra.views.subscriptions.subscription import TopicSubscription
from rostra.views.subscriptions.table import Subscriptions

BATCH_SIZE: Final = 32
"""Maximum number of names that are fetched at a time before a list is released. Other reads wait behind no more than these."""


class NodeNames:
    """Tracks the node names that were looked up. ``population`` returns the number of agents; 0: unknown."""

    def __init__(self, subscriptions: Subscriptions, population: Callable[[], int], idle_s: float) -> None:
        self._subscriptions = subscriptions
        self._population = population
        self._idle_s = idle_s
        self._looked_up_at: dict[str, float] = {}
        """The recent names that were looked up without a list."""
        self._served_names: dict[TopicSubscription, set[str]] = {}
        """The pinned lists, with the existing names that each has served."""

    def list_for(self, node: Topic, now: float) -> TopicSubscription | None:
        """Returns the list if it can serve this node, whose name is in lower case. Subscribes to the list after enough distinct names."""
        topic = Topic(TopicKind.NODES, "", node.visible_set)
        nodes = self._subscriptions.get(topic, now)
        if nodes is None:
            self._count(topic, node.name, now)
        if nodes is None or not nodes.loaded:
            return None
        entry = nodes.view.get(node.name)
        # a list that is preloaded for DNS does not prove absence: the name may be new, or the catalog may hang
        if entry is None and nodes.is_preloaded:
            return None
        if entry is None:  # only a list that receives every change, from a server that does not lag, proves that a name does not exist
            return None if nodes.live_seq is None or self._subscriptions.history.unconfirmed_index else nodes
        if nodes not in self._served_names:
            self._served_names[nodes] = set()
            nodes.pins += 1
        self._served_names[nodes].add(entry.key)
        return nodes

    def _count(self, topic: Topic, name: str, now: float) -> None:
        self._looked_up_at[name] = now
        if read_rules.node_list_gets_view(len(self._looked_up_at), self._population()):
            self._looked_up_at.clear()
            with suppress(Busy):  # without room for the list, each name is still requested separately
                self._subscriptions.get_or_add(topic, now)

    def nodes_to_fetch(self, now: float) -> list[Topic]:
        """Returns the next nodes to fetch, because their list is idle or was refused. Call ``fetched`` for each."""
        for nodes, names in self._served_names.items():
            if names and (now - nodes.last_used >= self._idle_s or not self._subscriptions.holds(nodes)):
                return [Topic(TopicKind.NODE, name, nodes.topic.visible_set) for name in islice(names, BATCH_SIZE)]
        return []

    def fetched(self, node: Topic) -> None:
        """Notes that a node no longer depends on its list."""
        for nodes, names in self._served_names.items():
            if nodes.topic.visible_set == node.visible_set:
                names.discard(node.name)

    def sweep(self, now: float) -> None:
        """Forgets old lookups and removed nodes, and unpins the lists that no name depends on."""
        self._looked_up_at = {name: at for name, at in self._looked_up_at.items() if now - at < self._idle_s}
        for nodes, names in tuple(self._served_names.items()):
            names.difference_update([name for name in names if name not in nodes.view])
            if not names:
                del self._served_names[nodes]
                nodes.pins -= 1
