"""One fault while it happens."""

import math
import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from ..harness.hardware import Hardware
from .agent import Agent
from .machine import Machine

SECOND_AFTER_S: Final = 2.0
"""The second fault of a round begins within this time. That is too soon for autopilot to remove a victim of the first."""


@dataclass(frozen=True, slots=True)
class Cast:
    """What the faults of a round share. It is settled before they begin."""

    leader: Agent
    etcd_leader: Sequence[Machine]
    """Empty without etcd."""
    doomed: Agent
    """The client that stays off if a fault wants one: mostly the holder of the lock."""
    spared: Agent
    """The other client."""
    copied_s: float
    """When the storage was copied, if the round puts it back."""


@dataclass
class Strike:
    """Each has random numbers of its own. So the seed decides victims and lengths, whatever the other fault of the round does."""

    name: str
    rng: random.Random
    cast: Cast
    victims: list[Machine] = field(default_factory=list)
    began_s: float = math.inf
    repaired_s: float = math.inf

    def hit[Victim: Machine](self, machines: Sequence[Victim]) -> Sequence[Victim]:
        self.victims = list(machines)
        return machines

    def hardware_of(self, agent: Agent) -> Hardware:
        """Returns the clock and the disk of one of the agent's hosts."""
        found = list(agent.hardware.values())
        return self.rng.choice(found) if len(found) > 1 else found[0]

    def follower_among(self, servers: Sequence[Agent]) -> Agent:
        return self.rng.choice([server for server in servers if server is not self.cast.leader])
