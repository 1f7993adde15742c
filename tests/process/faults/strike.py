"""One fault while it happens."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from .agent import Agent
from .machine import Machine

Victim = TypeVar("Victim", bound=Machine)


@dataclass
class Strike:
    """Each has random numbers of its own. So the seed decides victims and lengths, whatever the other fault of the round does."""

    name: str
    rng: random.Random
    leader: Agent
    """When the round began."""
    client: Agent
    """The one that no fault of this round leaves off."""
    victims: list[Machine] = field(default_factory=list)
    began_s: float = math.inf
    mended_s: float = math.inf

    def hit(self, machines: Sequence[Victim]) -> Sequence[Victim]:
        self.victims = list(machines)
        return machines
