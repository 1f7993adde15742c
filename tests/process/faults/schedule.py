"""Which faults a run has, and which of them happen at once. The mode, the seed and the length of the run decide all of it."""

import math
import random
from collections.abc import Mapping, Sequence
from typing import Final

from .mode import INDEPENDENT, TESTED, Mode

type Round = tuple[str, ...]
"""Faults that happen at once; a seed gives one or two. After each round, every agent must respond correctly again."""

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
RENAMES: Final = ("a new name", "a name in another case")
"""Not in a secure cluster, where a member keeps its name."""
MOVES: Final = ("new addresses", "servers swap addresses", "clients swap addresses", "all swap addresses", *RENAMES)
INTRUDERS: Final = ("a namesake", "a cloned data folder")
CLOCKS: Final = ("the leader's clock is ahead", "the leader's clock is behind", "a clock is wrong")
ROLES: Final = ("the leader's catalog stops", "a role stops")
"""Only with six processes."""
HANGING_DISKS: Final = ("the leader's disk hangs", "a disk hangs")
TOKENS: Final = "tokens come and go"
ALL: Final = (*PROCESSES, *NETWORK, *DISKS, *LARGE_VALUES, PUT_BACK, *MOVES, *INTRUDERS, *CLOCKS, *HANGING_DISKS, *ROLES, TOKENS)
ETCD_NETWORK: Final = ("cut off etcd's leader", "the leader loses etcd", "the servers lose a member", "etcd's answers are lost")
FILL_ETCD: Final = "fill etcd"
ETCD: Final = ("kill etcd's leader", "kill most of etcd", "pause a member", "revoke and compact", FILL_ETCD, *ETCD_NETWORK)
"""In addition to ``ALL``, with the log on etcd."""
KILL_HOST: Final = "kill the host of {}"
FREEZE_HOST: Final = "freeze the host of {}"
PART_HOST: Final = "the host of {} loses its siblings"
HOSTS: Final = {way.format(role): (way, role) for way in (KILL_HOST, FREEZE_HOST, PART_HOST) for role in ("gossip", "consensus", "catalog")}
"""With split servers: what each fault does, and to which process."""
REPLICAS: Final = ("replace a replica", "stop two replicas", "freeze a replica", "cut off a replica")

LEADER_LOSES_AGENTS: Final = "the leader loses the agents"
FOLLOWER_LOSES_AGENTS: Final = "a follower loses the agents"
SERVICE_TOKEN: Final = "a service loses its token and fails"
STARTS_ALONE: Final = "a client starts without servers"
RUNNERS: Final = "a runner dies, and the other is cut off"
FULL_ETCD: Final = "a service fails while etcd is full"
RESTORE_ETCD: Final = "etcd is restored"
PASSWORD: Final = "etcd refuses the leader's password"
TOKEN_SOURCE: Final = "the source of copied tokens is cut off"
VIEW_SOURCE: Final = "the source of a view is cut off"
REPLICATION_TOKEN: Final = "replication loses its token"
LOST_HOST: Final = "a host of the leader stays away"
LONE_REPLICAS: Final = "replicas miss changes"
REVOCATION: Final = "tokens are revoked while a follower lags"
JUMP: Final = "the leader dies during the jump of a restore"
"""These fifteen are scenes: faults with several steps, which last until the agents have shown what they make of them. Each is a round."""
UNREAD_LOGS: Final = "nobody reads the logs"
FROZEN_DISKS: Final = "disks are frozen"
FIREWALL: Final = "a firewall forgets idle connections"
SURROUNDINGS: Final = (UNREAD_LOGS, FROZEN_DISKS, FIREWALL)
"""Three more scenes. The tests play them in ``tests/process/test_surroundings.py``."""
CUT_OFF: Final = (LEADER_LOSES_AGENTS, FOLLOWER_LOSES_AGENTS, TOKEN_SOURCE, VIEW_SOURCE)

BESIDE_INTRUDERS: Final = (
    "kill a server", "kill the leader", "pause the leader", "stop a server", "a service fails", "large values, one misses",
    "kill etcd's leader", "the leader's disk hangs", *ROLES, *CLOCKS, TOKENS,
)  # fmt: skip
"""With other faults, the first machine may seem dead. Then the second one is right to take its place."""

IN_BRIEF: Final[Mapping[Mode, Sequence[Round]]] = {
    Mode("etcd", "open", 2, 6): (
        (JUMP,),
        (REVOCATION,),
        (PASSWORD,),
        ("cut off etcd's leader", "large values, one misses"),
        (FOLLOWER_LOSES_AGENTS,),
    ),
    Mode("etcd", "secure", 1, 1): (
        ("the leader loses etcd", "kill etcd's leader"),
        (RESTORE_ETCD,),
        (FULL_ETCD,),
        ("etcd's answers are lost", "kill the leader"),
        (LEADER_LOSES_AGENTS,),
        ("power cut", "servers swap addresses"),
    ),
    Mode("raft", "secure", 1, 6): (
        (SERVICE_TOKEN,),
        (REVOCATION,),
        ("the leader's catalog stops", "a clock is wrong"),
        (STARTS_ALONE,),
    ),
    Mode("raft", "open", 2, 1): (
        (REPLICATION_TOKEN,),
        (TOKEN_SOURCE,),
        (VIEW_SOURCE,),
        (RUNNERS,),
    ),
    Mode("raft", "open", 1, 1): (
        ("kill the leader", "delay packets"),
        (JUMP,),
        ("pause the leader", "fill all disks"),
        ("cut off the leader", "kill a client"),
        (PUT_BACK, "lose packets"),
        ("large values, one misses", "stop a server", TOKENS),
        ("a namesake", "the leader's clock is ahead"),
        (SOME_STAY_OFF, "all swap addresses"),
    ),
    INDEPENDENT: (
        (REVOCATION,),
        (LOST_HOST,),
        ("kill the host of consensus", "replace a replica"),
        ("freeze the host of catalog", "cut off a replica"),
        (LONE_REPLICAS,),
    ),
}
"""The runs of the tests. Together they have every scene but ``SURROUNDINGS``, and a fault of each sort."""

ROUND_S: Final = 15.0
"""About the time of a round on an idle machine, with the recovery."""
SCENE_EVERY_S: Final = 60.0
PAIR_SHARE: Final = 0.8
DEALT: Final = 4
"""The first faults of a run are dealt from one deck for all seeds, so that a few seeds in a row have all faults."""


def faults_of(mode: Mode) -> list[str]:
    """Without the scenes."""
    impossible = (*(RENAMES if mode.security == "secure" else ()), *(ROLES if mode.processes != 6 else ()))
    faults = [*ALL, *(ETCD if mode.engine == "etcd" else ()), *(HOSTS if mode.is_split else ()), *(REPLICAS if mode.has_replicas else ())]
    return [name for name in faults if name not in impossible]


def scenes_of(mode: Mode) -> list[str]:
    """Those that only this kind of mode has come first, so that the first seeds have them."""
    scenes = [LOST_HOST] if mode.is_split else []
    scenes += [LONE_REPLICAS] if mode.has_replicas else []
    scenes += [TOKEN_SOURCE, VIEW_SOURCE, REPLICATION_TOKEN] if mode.datacenters == 2 else []
    scenes += [RESTORE_ETCD, FULL_ETCD, PASSWORD] if mode.engine == "etcd" else []
    return [*scenes, LEADER_LOSES_AGENTS, SERVICE_TOKEN, STARTS_ALONE, FOLLOWER_LOSES_AGENTS, RUNNERS, *SURROUNDINGS, JUMP, REVOCATION]


def rounds_of(mode: Mode, seed: int, seconds: float) -> list[Round]:
    """Faults are drawn from a shuffled deck, so a long run has all of them. Half of the runs end with machines that stay off.
    The seeds have the scenes in turn."""
    rng, faults, scenes = random.Random(f"{mode} {seed}"), faults_of(mode), scenes_of(mode)
    shared = random.Random(str(mode)).sample(faults, len(faults))
    deck = [shared[(seed * DEALT + position) % len(shared)] for position in range(DEALT)]
    rounds: list[Round] = []

    def draw(beside: str = "") -> str:
        while not (fitting := [name for name in deck if _fit(name, beside)]):
            deck.extend(rng.sample([*faults, PUT_BACK], len(faults) + 1))  # twice, because it changes what every check expects
        deck.remove(fitting[0])
        return fitting[0]

    for left in reversed(range(math.ceil(seconds / ROUND_S))):
        first = SOME_STAY_OFF if left == 0 and rng.random() < 0.5 else draw()
        rounds.append(tuple(rng.sample([first, draw(first)], 2)) if rng.random() < PAIR_SHARE else (first,))
    count = math.ceil(seconds / SCENE_EVERY_S)
    for turn in range((seed - 1) * count, seed * count):
        rounds.insert(rng.randrange(len(rounds)), (scenes[turn % len(scenes)],))
    return rounds


def every_fault(seed: int) -> dict[Mode, list[Round]]:
    """Returns runs that together have each fault and each scene once. The seed decides in which mode, and beside which other fault."""
    rng = random.Random(seed)
    allowed = {mode: [*faults_of(mode), *scenes_of(mode)] for mode in TESTED}
    modes_of = {name: [mode for mode in TESTED if name in allowed[mode]] for names in allowed.values() for name in names}
    deck = rng.sample(list(modes_of), len(modes_of))
    runs: dict[Mode, list[Round]] = {mode: [] for mode in rng.sample(TESTED, len(TESTED))}
    while deck:
        first = min(deck, key=lambda name: len(modes_of[name]))  # the rare ones first, so that the others can level the runs
        mode = min((mode for mode in runs if mode in modes_of[first]), key=lambda mode: len(runs[mode]))
        faults = faults_of(mode)
        partners = [name for name in deck if first in faults and name in faults and _fit(first, name)]
        names = [first, *partners[:1]]
        deck = [name for name in deck if name not in names]
        runs[mode].append(tuple(rng.sample(names, len(names))))
    return {mode: rng.sample(rounds, len(rounds)) for mode, rounds in runs.items()}


def has_access_control(mode: Mode, seed: int) -> bool:
    """Every tenth seed of one open datacenter runs without. With it, a server ends a connection that was meant for another one, which
    hides old connections."""
    return seed % 10 != 0 or mode.security == "secure" or mode.datacenters == 2


def _fit(one: str, other: str) -> bool:
    """Two floods of large values would write the same keys. After two moves, no machine might know an address of another one."""
    if other and (one in INTRUDERS or other in INTRUDERS):
        return one in BESIDE_INTRUDERS or other in BESIDE_INTRUDERS
    return one != other and not any(one in group and other in group for group in (LARGE_VALUES, MOVES))
