"""The documented layouts of a split node, and the steps that a seed generates for one. Pure: the same seed gives the same steps."""

import enum
import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final

NODE: Final = "node"
"""In place of a process: all processes of the node together."""
LENGTH: Final = 8
MOST_DOWN: Final = 2


class Local(enum.Enum):
    """Where the role ``local`` runs."""

    OWN_PROCESS = enum.auto()
    FULL_GATEWAY = enum.auto()
    ABSENT = enum.auto()


class Access(enum.Enum):
    OPEN = enum.auto()
    ACL = enum.auto()
    """The configuration has a default token."""
    SECURE = enum.auto()
    """A secure cluster. A server with separate directories has a node key."""


@dataclass(frozen=True, kw_only=True)
class Layout:
    """How the node under test is deployed."""

    is_server: bool
    shares_directory: bool
    """The processes meet at the sockets of one directory. Otherwise, each has a host and a directory, and a server spans hosts."""
    local: Local
    access: Access = Access.ACL
    other_servers: int = 0
    """They are whole agents, and no step touches them."""
    is_on_etcd: bool = False

    @property
    def processes(self) -> tuple[str, ...]:
        storage = ("consensus", "catalog") if self.is_server else ()
        local = ("local",) if self.local is Local.OWN_PROCESS else ()
        return ("gossip", *storage, *local, "dns", "gateway")

    @property
    def has_only_raft_log(self) -> bool:
        return self.is_server and not self.other_servers and not self.is_on_etcd


def _server(*, shared: bool, local: Local, access: Access = Access.ACL, others: int = 0, etcd: bool = False) -> Layout:
    return Layout(is_server=True, shares_directory=shared, local=local, access=access, other_servers=others, is_on_etcd=etcd)


def _client(*, shared: bool, local: Local, access: Access = Access.ACL) -> Layout:
    return Layout(is_server=False, shares_directory=shared, local=local, access=access, other_servers=1)


LAYOUTS: Final = {
    "server-shared": _server(shared=True, local=Local.OWN_PROCESS),
    "server-shared-full": _server(shared=True, local=Local.FULL_GATEWAY, access=Access.OPEN),
    "server-shared-bare": _server(shared=True, local=Local.ABSENT),
    "server-hosts": _server(shared=False, local=Local.OWN_PROCESS),
    "server-hosts-full": _server(shared=False, local=Local.FULL_GATEWAY),
    "server-hosts-bare": _server(shared=False, local=Local.ABSENT),
    "server-hosts-three": _server(shared=False, local=Local.FULL_GATEWAY, others=2),
    "server-hosts-secure": _server(shared=False, local=Local.FULL_GATEWAY, access=Access.SECURE),
    "server-hosts-etcd": _server(shared=False, local=Local.FULL_GATEWAY, etcd=True),
    "client-shared": _client(shared=True, local=Local.OWN_PROCESS),
    "client-shared-bare": _client(shared=True, local=Local.ABSENT),
    "client-hosts": _client(shared=False, local=Local.OWN_PROCESS),
    "client-hosts-full": _client(shared=False, local=Local.FULL_GATEWAY, access=Access.OPEN),
    "client-hosts-bare": _client(shared=False, local=Local.ABSENT),
}


class Action(enum.Enum):
    STOP = "stop"
    """SIGTERM. The process stays down."""
    KILL = "kill"
    """SIGKILL. The process stays down."""
    START = "start"
    RESTART = "restart"
    """SIGTERM, and an immediate start."""
    EMPTY = "empty"
    """Kills the process if it runs, and starts it with the same name and an empty directory."""
    RENAME = "rename"
    """Stops the process if it runs, and starts it with its directory and a new host name. The node has the name of gossip's host."""
    ADD_LOCAL = "add-local"
    """Starts the process ``local``, or restarts the process ``gateway`` with ``full_gateway``."""
    REPLACE_TOKEN = "replace-token"
    """Replaces the node's default token through the API. The former token remains valid, but the node must not use it again."""
    WAIT = "wait"
    """Lets every timer of the reference expire."""


WEIGHTS: Final = {
    Action.STOP: 2,
    Action.KILL: 2,
    Action.START: 2,
    Action.RESTART: 3,
    Action.EMPTY: 3,
    Action.RENAME: 2,
    Action.ADD_LOCAL: 2,
    Action.REPLACE_TOKEN: 3,
    Action.WAIT: 1,
}
GOSSIP_WEIGHT: Final = 3
"""Every other process takes its identity from gossip, so a step chooses gossip this many times as often."""


@dataclass(frozen=True)
class Step:
    action: Action
    process: str = NODE

    def __str__(self) -> str:
        return f"{self.action.value}:{self.process}"

    @classmethod
    def parse(cls, text: str) -> Step:
        """The inverse of ``str``."""
        action, _, process = text.partition(":")
        return cls(Action(action), process or NODE)


@dataclass(frozen=True)
class State:
    """What the steps so far have made of a layout."""

    layout: Layout
    down: frozenset[str] = frozenset()
    emptied: frozenset[str] = frozenset()
    """The processes that have lost their directories since the node was last whole."""

    @property
    def is_like_new(self) -> bool:
        """Whether DNS or the gateway has only its configuration, as on a new node, because it and gossip have lost their directories."""
        return "gossip" in self.emptied and not self.emptied.isdisjoint({"dns", "gateway"})

    def after(self, step: Step) -> State:
        named = frozenset(self.layout.processes if step.process == NODE else [step.process])
        emptied = (self.emptied if self.down else frozenset()) | (named if step.action is Action.EMPTY else frozenset())
        return replace(self._after(step, named), emptied=emptied)

    def _after(self, step: Step, named: frozenset[str]) -> State:
        match step.action:
            case Action.STOP | Action.KILL:
                return replace(self, down=self.down | named)
            case Action.START | Action.RESTART | Action.EMPTY | Action.RENAME:
                return replace(self, down=self.down - named)
            case Action.ADD_LOCAL:
                local = Local.OWN_PROCESS if step.process == "local" else Local.FULL_GATEWAY
                return State(replace(self.layout, local=local), self.down - named)
            case Action.REPLACE_TOKEN | Action.WAIT:
                return self

    def targets(self, action: Action) -> list[str]:
        """Returns the processes to which the action can be applied now."""
        layout = self.layout
        running = [each for each in layout.processes if each not in self.down]
        match action:
            case Action.STOP | Action.KILL:
                return running if len(self.down) < MOST_DOWN else []
            case Action.START:
                return [each for each in layout.processes if each in self.down]
            case Action.RESTART:
                return [*running, NODE]
            case Action.EMPTY:
                targets = [NODE] if layout.shares_directory else layout.processes
                return [each for each in targets if not (layout.has_only_raft_log and each in (NODE, "consensus"))]
            case Action.RENAME:
                return [NODE] if layout.shares_directory else list(layout.processes)
            case Action.ADD_LOCAL:
                return ["local", "gateway"] if layout.local is Local.ABSENT else []
            case Action.REPLACE_TOKEN:
                return [NODE] if layout.access is not Access.OPEN and not self.down else []
            case Action.WAIT:
                return [NODE]


def generate(seed: int, layout: Layout, length: int = LENGTH) -> list[Step]:
    """Returns ``length`` random steps, and then those that start what is still down. No step empties the cluster's only Raft log."""
    return list(_steps(random.Random(f"{seed} {layout.processes} {layout.shares_directory}"), State(layout), length))


def _steps(rng: random.Random, state: State, length: int) -> Iterator[Step]:
    for _ in range(length):
        actions = [each for each in Action if state.targets(each)]
        [action] = rng.choices(actions, [WEIGHTS[each] for each in actions])
        targets = state.targets(action)
        [process] = rng.choices(targets, [GOSSIP_WEIGHT if each == "gossip" else 1 for each in targets])
        yield (step := Step(action, process))
        state = state.after(step)
    for process in rng.sample(sorted(state.down), len(state.down)):
        yield Step(Action.START, process)
