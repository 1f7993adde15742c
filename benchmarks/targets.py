"""What rostra aims at. ``TARGETS`` are ratios to Consul: at least these for rates, and at most for all else."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

OPEN: Final = "without access control"
GUARDED: Final = "with access control"
LARGE: Final = "the large size"
LONGEST_TURN: Final = "the longest turn of the loop"

_ALWAYS: Final = {
    "a first read of the list of nodes at a server": 1.0,
    "a first read of the list of checks at a server": 1.0,
    "a first read of the list of service names at a server": 1.0,
    "a first read of the list of a wide service at a server": 1.1,
    "a first read of the list of all keys at a server": 1.3,
    "a key at a server": 0.8,
    "a folder at a server": 1.0,
    "a first read of health at a server": 0.7,
    "a key through a client": 0.85,
    "a first read of health through a client": 0.75,
    "a lone first read of health through a client": 1.8,
    "a lone write after a pause": 2.3,  # nine tenths of 2.55, the middle of the measured 2.2 to 2.9
    "repeated health at a server": 0.3,  # a kept response costs 0.22, and one that is rendered anew 0.35 or more
    "the mix, cold": 1.3,
    "the mix, warm": 0.5,
    "a lone read": 2.1,
    "client agent: processor time at rest": 0.8,
    "client agent: processor time until its first answer": 5.0,
    "the command `members`": 1.4,
    "the command `kv get`": 1.4,
}

TARGETS: Final[Mapping[str, Mapping[str, float]]] = {
    OPEN: {
        "a first DNS question at a server": 0.8,
        "a first DNS question through a client": 0.7,
        "DNS of 3,000 services, cold": 1.0,
        "DNS of 3,000 services, warm": 1.0,
        **_ALWAYS,
    },
    GUARDED: {"health of 500 changing instances": 17.0, "DNS of a popular service": 6.7, **_ALWAYS},
    LARGE: {"processor time of a restore": 1.3, "processor time at rest": 1.5},
}
"""By part, and by the name of the row."""

LIMITS: Final[Mapping[str, Mapping[str, float]]] = {
    OPEN: {},
    GUARDED: {},
    LARGE: {
        "a small read during a backup, to one without": 2.0,
        "reads that fail during a backup": 0.0,
        "reads that fail during a restore": 0.0,
        "lists that are not answered": 0.0,
        LONGEST_TURN: 150.0,
        "three servers: elections": 0.0,
        "three servers: requests that fail": 0.0,
    },
}
"""The highest values of rostra's own figures. A run fails if it is above a limit of 0."""
