"""The ratios to Consul that rostra aims at: at least these for rates, and at most for all else."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

OPEN: Final = "without access control"
GUARDED: Final = "with access control"

_ALWAYS: Final = {
    "the mix, warm": 0.5,
    "a lone write": 1.5,
    "a lone read": 1.2,
    "client agent: memory": 1.35,
    "client agent: processor time at rest": 0.8,
    "client agent: processor time until its first answer": 5.0,
    "the command `members`": 1.4,
    "the command `kv get`": 1.4,
}
_VARIED: Final = ("keys", "lists", "keys on new connections", "puts", "DNS of 3,000 services")

TARGETS: Final[Mapping[str, Mapping[str, float]]] = {
    OPEN: {**{f"{name}, {state}": 1.0 for name in _VARIED for state in ("cold", "warm")}, "status": 1.0, **_ALWAYS},
    GUARDED: {"health of 500 changing instances": 17.0, "DNS of a popular service": 6.7, **_ALWAYS},
}
"""By setting, and by the name of the row."""
