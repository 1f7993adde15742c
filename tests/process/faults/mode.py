"""The modes that rostra offers, and the few that the tests run."""

from __future__ import annotations

import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Literal


@dataclass(frozen=True, slots=True)
class Mode:
    """How a cluster is set up."""

    engine: Literal["raft", "etcd"]
    security: Literal["open", "secure"]
    """Set up by hand, or by ``rostra init``."""
    datacenters: Literal[1, 2]
    processes: Literal[1, 6]
    """Of a server. With six, each role of a client has its own process too."""

    def __str__(self) -> str:
        return f"{self.engine}-{self.security}-{self.datacenters}dc-{self.processes}p"

    @property
    def is_offered(self) -> bool:
        return self.security == "open" or self.datacenters == 1


_ALL: Final = itertools.starmap(Mode, itertools.product(("raft", "etcd"), ("open", "secure"), (1, 2), (1, 6)))
OFFERED: Final[Mapping[str, Mode]] = {str(mode): mode for mode in _ALL if mode.is_offered}
"""By their names."""
COVER: Final = (
    Mode("etcd", "open", 2, 6),
    Mode("etcd", "secure", 1, 1),
    Mode("raft", "secure", 1, 6),
    Mode("raft", "open", 2, 1),
    Mode("raft", "open", 1, 1),
)
"""A smallest set in which every offered pair of values occurs. The slowest come first."""
