"""Which faults a run has, and which of them happen at once. The seed and the length of the run decide all of it."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import Final, TypeAlias

Round: TypeAlias = tuple[str, ...]
"""Faults that happen at once; a seed gives one or two. After each round, every agent must tell the truth again."""

PUT_BACK: Final = "put storage back"
SOME_STAY_OFF: Final = "power cut, some stay off"
PROCESSES: Final = (
    "kill a server",
    "kill the leader",
    "kill a majority",
    "kill all servers",
    "kill a client",
    "pause the leader",
    "pause an agent",
    "stop a server",
    "a client leaves",
    "a service fails",
    "power cut",
    SOME_STAY_OFF,
)
NETWORK: Final = (
    "cut off the leader",
    "split in two",
    "the leader is not heard",
    "the leader hears nothing",
    "delay packets",
    "lose packets",
    "links come and go",
)
DISKS: Final = ("fill a disk", "fill all disks")
LARGE_VALUES: Final = ("large values, a restart", "large values, one misses", "more than a disk holds")
MOVES: Final = (
    "new addresses",
    "servers swap addresses",
    "clients swap addresses",
    "all swap addresses",
    "a new name",
    "a name in another case",
)
INTRUDERS: Final = ("a namesake", "a cloned data folder")
CLOCKS: Final = ("the leader's clock is ahead", "the leader's clock is behind", "a clock is wrong")
ROLES: Final = ("the leader's catalog stops", "a role stops")
"""In a run with one of these, the servers have their roles in several processes."""
HANGING_DISKS: Final = ("the leader's disk hangs", "a disk hangs")
TOKENS: Final = "tokens come and go"
ALL: Final = (*PROCESSES, *NETWORK, *DISKS, *LARGE_VALUES, PUT_BACK, *MOVES, *INTRUDERS, *CLOCKS, *HANGING_DISKS, *ROLES, TOKENS)
ETCD_NETWORK: Final = ("cut off etcd's leader", "the leader loses etcd", "the servers lose a member", "etcd's answers are lost")
FILL_ETCD: Final = "fill etcd"
ETCD: Final = ("kill etcd's leader", "kill most of etcd", "pause a member", "revoke and compact", FILL_ETCD, *ETCD_NETWORK)
"""In addition to ``ALL``, with the log on etcd."""

BESIDE_INTRUDERS: Final = (
    "kill a server", "kill the leader", "pause the leader", "stop a server", "a service fails", "large values, one misses",
    "kill etcd's leader", "the leader's disk hangs", *ROLES, *CLOCKS, TOKENS,
)  # fmt: skip
"""With other faults, the first machine may seem dead. Then the second one is right to take its place."""

IN_BRIEF: Final[Sequence[Round]] = (
    ("kill the leader", "delay packets"),
    ("pause the leader", "fill all disks"),
    ("cut off the leader", "kill a client"),
    (PUT_BACK, "lose packets"),
    ("large values, one misses", "stop a server", TOKENS),
    ("a namesake", "the leader's clock is ahead"),
    (SOME_STAY_OFF, "all swap addresses"),
)
"""One of each sort, for a run of about a minute."""
IN_BRIEF_ON_ETCD: Final[Sequence[Round]] = (
    ("the leader loses etcd", "kill etcd's leader"),
    ("cut off etcd's leader", "large values, one misses"),
    ("etcd's answers are lost", "kill the leader"),
    ("power cut", "servers swap addresses"),
)

ROUND_S: Final = 15.0
"""About the time of a round on an idle machine, with the recovery."""
PAIR_SHARE: Final = 0.8
DEALT: Final = 4
"""The first faults of a run are dealt from one deck for all seeds, so that a few seeds in a row have all faults."""


def rounds_of(seed: int, seconds: float, faults: Sequence[str] = ALL) -> list[Round]:
    """Faults are drawn from a shuffled deck, so a long run has all of them. Half of the runs end with machines that stay off."""
    rng = random.Random(seed)
    shared = random.Random(0).sample(faults, len(faults))
    deck = [shared[(seed * DEALT + place) % len(shared)] for place in range(DEALT)]
    rounds: list[Round] = []

    def draw(beside: str = "") -> str:
        while not (fitting := [name for name in deck if _fit(name, beside)]):
            deck.extend(rng.sample([*faults, PUT_BACK], len(faults) + 1))  # twice, because it changes what every check expects
        deck.remove(fitting[0])
        return fitting[0]

    for left in reversed(range(math.ceil(seconds / ROUND_S))):
        first = SOME_STAY_OFF if left == 0 and rng.random() < 0.5 else draw()
        rounds.append(tuple(rng.sample([first, draw(first)], 2)) if rng.random() < PAIR_SHARE else (first,))
    return rounds


def has_access_control(seed: int) -> bool:
    """Every tenth seed runs without. With it, a server ends a connection that was meant for another one, which hides old connections."""
    return seed % 10 != 0


def _fit(one: str, other: str) -> bool:
    """Two floods of large values would write the same keys. After two moves, no machine might know an address of another one."""
    if other and (one in INTRUDERS or other in INTRUDERS):
        return one in BESIDE_INTRUDERS or other in BESIDE_INTRUDERS
    return one != other and not any(one in group and other in group for group in (LARGE_VALUES, MOVES))
