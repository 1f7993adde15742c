"""A cluster of agents for a test, with a network that the test can partition."""

import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Protocol

from rostra.testing.agent import Agent, Endpoint
lazy from rostra.testing.launcher import Launcher

AGENTS_MAX: Final = 9
LEADER_LIMIT_S: Final = 20.0
_POLL_INTERVAL_S: Final = 0.02
_FLAGS: Final = (
    "-log-level=debug",
    "-data-dir=data",
    "-retry-interval=1s",
    "-hcl=performance { raft_multiplier = 1 }",
    '-hcl=gossip_lan { gossip_interval = "50ms" probe_interval = "200ms" probe_timeout = "100ms" suspicion_mult = 3 }',
    '-hcl=autopilot { server_stabilization_time = "1s" }',
)
"""Short timeouts, because tests wait for them: a leader is replaced within 1.5 s, and a failed member is detected within about 3 s."""


class StartCluster(Protocol):
    """The type of the fixture ``rostra_cluster``."""

    def __call__(self, servers: int = 3, *flags: str, clients: int = 0, token: str = "") -> Cluster: ...


class Cluster:
    """``servers``, which elect a leader, and ``clients``, agents that query them. Applications usually talk to a client."""

    def __init__(self, launcher: Launcher, servers: int, clients: int, flags: Sequence[str] = (), token: str = "") -> None:
        """Starts all agents, and does not wait for them. Tests use the fixture ``rostra_cluster``."""
        if servers < 1 or clients < 0 or servers + clients > AGENTS_MAX:
            raise ValueError(f"{servers} servers and {clients} clients: specify 1 to {AGENTS_MAX} agents, with at least one server")
        self.servers: list[Agent] = []
        self.clients: list[Agent] = []
        self._cuts: set[tuple[Agent, Agent]] = set()
        """The blocked directions, each as sender and receiver."""
        for number in range(1, servers + clients + 1):
            joins = [f"-retry-join={server.host}:{server.ports.serf_lan}" for server in self.servers]
            is_server = number <= servers
            kind = ["-server", f"-bootstrap-expect={servers}"] if is_server else []
            name = f"server-{number}" if is_server else f"client-{number - servers}"
            agent = launcher.fork([*kind, *_FLAGS, *joins, *flags], name, token)
            (self.servers if is_server else self.clients).append(agent)

    @property
    def agents(self) -> Sequence[Agent]:
        """All agents, servers first."""
        return (*self.servers, *self.clients)

    def wait_until_ready(self) -> None:
        """Returns when every agent serves, and finds all servers healthy."""
        for agent in self.agents:
            agent.wait_until_ready(len(self.servers))
        # The first write to a key uses a newer version of a log command, which every server must confirm (docs/design/versions.md). Do it
        # now, before a test partitions one.
        self.servers[0].request("DELETE", "/v1/kv/rostra-testing")

    @property
    def leader(self) -> Agent:
        """The server that a majority of the servers follows. Waits for an election. A partitioned leader is still followed for up to a
        second."""
        deadline = time.monotonic() + LEADER_LIMIT_S
        while time.monotonic() < deadline:
            for address, votes in Counter(_leader_of(server) for server in self.servers).items():
                if address and 2 * votes > len(self.servers):
                    return self._server_at(address)
            time.sleep(_POLL_INTERVAL_S)
        raise TimeoutError(f"no leader was elected by a majority of the servers within {LEADER_LIMIT_S:.0f} s")

    def cut(self, one: Agent | Iterable[Agent], other: Agent | Iterable[Agent], *, one_way: bool = False) -> None:
        """Partitions the network between the agents ``one`` and the agents ``other``, until ``heal``. Their clients still reach all of
        them.

        With ``one_way``, gossip of ``other`` still reaches ``one``. Connections need both directions, so none gets through.
        """
        receivers = list(_agents(other))
        for sender in _agents(one):
            for receiver in receivers:
                if sender is receiver:
                    raise ValueError(f"{sender.name} is on both sides of the partition")
                self._cuts |= {(sender, receiver)} if one_way else {(sender, receiver), (receiver, sender)}
        self._apply_partitions()

    def heal(self) -> None:
        """Heals all partitions. TCP now retransmits the data that was sent on open connections. The agents rejoin immediately, instead of
        at their next 30 s retry of failed members."""
        partitioned, self._cuts = self._cuts, set()
        self._apply_partitions()
        for one, other in partitioned:
            if one.is_running and other.is_running:
                one.request("PUT", f"/v1/agent/join/{other.host}:{other.ports.serf_lan}")

    def _server_at(self, address: str) -> Agent:
        """Returns the server with this address. Compares the port only where servers share a host, because the flags of a test may override
        it."""
        host, _, port = address.rpartition(":")
        found = [server for server in self.servers if server.host == host]
        return next((server for server in found if server.ports.server == int(port)), found[0])

    def _apply_partitions(self) -> None:
        for agent in self.agents:
            unreachable = [receiver for sender, receiver in self._cuts if sender is agent]
            partitioned = {*unreachable, *(sender for sender, receiver in self._cuts if receiver is agent)}
            agent.set_network(
                [_gossip_endpoint(other) for other in unreachable],
                [endpoint for other in partitioned for endpoint in (_gossip_endpoint(other), _server_endpoint(other))],
            )


def _agents(some: Agent | Iterable[Agent]) -> Iterator[Agent]:
    yield from (some,) if isinstance(some, Agent) else some


def _gossip_endpoint(agent: Agent) -> Endpoint:
    return agent.host, agent.ports.serf_lan


def _server_endpoint(agent: Agent) -> Endpoint:
    return agent.host, agent.ports.server


def _leader_of(server: Agent) -> str:
    """Returns the address of the leader that a server follows, or an empty string if it has none or does not respond."""
    try:
        response = server.request("GET", "/v1/status/leader")
    except OSError:
        return ""
    return str(response.value) if response.status == 200 else ""
