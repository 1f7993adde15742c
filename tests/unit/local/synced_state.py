"""A local state that is synchronised with a small catalog."""

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Node, Service
from rostra.local.anti_entropy import AntiEntropy, SyncStep
from rostra.local.core import LocalState

from .small_catalog import SmallCatalog

NODE = Node("n1", "127.0.0.1", id="3f8d9e54-2a43-4f0c-9a5e-0d8f3c1b7a11")
WEB = Service("web", "web", tags=("a",), port=80)


class Pair:
    """A state, what follows it, and the catalog that receives its changes."""

    def __init__(self, *, own: tuple[Service, ...] = (), hold_back_s: float = 300.0) -> None:
        self.state = LocalState(NODE, own=own)
        self.entropy = AntiEntropy(self.state, check_update_interval_s=hold_back_s)
        self.catalog = SmallCatalog()

    def compare(self, now: float = 0.0) -> list[str]:
        """Runs a whole comparison, and returns what had to be sent."""
        self.state.take_changes()
        self.entropy.compare(self.catalog.values(), now)
        return self.push(now)

    def push(self, now: float) -> list[str]:
        """Sends what changed."""
        self.entropy.on_local_change(self.state.take_changes(), now)
        steps = self.steps(now)
        for step in steps:
            self.catalog.take(step.command)
            self.entropy.done(step, now)
        return [step.action for step in steps]

    def steps(self, now: float) -> list[SyncStep]:
        """All that is due, under way at once."""
        return list(self.entropy.steps(self.entropy.due(now)))

    def heartbeat(self, status: HealthStatus, output: str, now: float) -> list[str]:
        self.state.update_ttl("service:web", status, output, now)
        return self.push(now)


def ttl(seconds: float = 1e6) -> Check:
    return Check("", "", "", definition=CheckDefinition(ttl_s=seconds))
