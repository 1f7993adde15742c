"""Decides which external nodes (nodes without an agent) this agent checks. Does no I/O.

The agents that run such checks are *runners*. The healthy runners of a group divide the nodes among them; the nodes of one runner are its
*share*.
"""

from collections.abc import Callable, Sequence

from rostra.common.model.catalog import SERF_HEALTH, HealthStatus, Node, ServiceInstance
from rostra.common.model.runners import RUNNER_CHECK, Groups, is_marked_external, is_runner, passing_runners, runner_of
from rostra.views.view import View


class Share:
    """The share of the runner ``name``, computed from one list of runners. A runner that is not in the list counts itself as passing:
    checking a node twice is better than not checking it."""

    def __init__(self, name: str, group: str, runners: Sequence[ServiceInstance]) -> None:
        self._name = name.lower()
        own = next((each for each in runners if is_runner(each) and each.node.name.lower() == self._name), None)
        self.is_listed = own is not None
        self.gossip_index = next((each.modify_index for each in own.checks if each.check_id == SERF_HEALTH), 0) if own else 0
        """Changes if gossip has declared this runner failed, even if it has recovered since."""
        self.has_failed_check = own is not None and any(
            each.check_id == RUNNER_CHECK and each.status is HealthStatus.CRITICAL for each in own.checks
        )
        """Whether the catalog shows the runner's own check as failed."""
        passing = passing_runners(runners).get(group, [])
        self.groups: Groups = {group: passing if self.is_listed else [*passing, name]}

    def has(self, node: Node) -> bool:
        return is_marked_external(node) and runner_of(node, self.groups).lower() == self._name


class ChangedNodes:
    """Collects the changes of the node list, so that a new node does not cost a scan of all others."""

    def __init__(self) -> None:
        self._snapshot_number: int | None = None
        self._keys: set[str] = set()
        self._stop_listening: Callable[[], None] = lambda: None

    def take(self, nodes: View) -> set[str] | None:
        """Returns the keys that have changed since the last call, or None if any may have."""
        keys, self._keys = self._keys, set()
        if nodes.snapshot_number == self._snapshot_number and nodes.history:
            return keys
        self.reset()
        self._snapshot_number = nodes.snapshot_number
        self._stop_listening = nodes.listen(lambda: self._keys.update(entry.key for entry in nodes.delta))
        return None

    def reset(self) -> None:
        self._stop_listening()
        self._snapshot_number = None
