"""The modes that rostra offers, and the few that the tests run."""

import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, Literal


@dataclass(frozen=True, slots=True)
class Mode:
    """How a cluster is set up."""

    engine: Literal["raft", "etcd"]
    security: Literal["open", "secure"]
    """Set up manually, or by ``rostra init``."""
    datacenters: Literal[1, 2]
    processes: Literal[1, 3, 6]
    """Of a server. Three have a host each. Six share one, and then each role of a client has its own process too."""
    has_replicas: bool = False
    """Whether DNS and the gateway also run as replicas, which belong to no node."""

    def __str__(self) -> str:
        layout = "split" if self.is_split else f"{self.processes}p"
        return f"{self.engine}-{self.security}-{self.datacenters}dc-{layout}{'-replicas' if self.has_replicas else ''}"

    @property
    def is_split(self) -> bool:
        return self.processes == 3

    @property
    def is_offered(self) -> bool:
        if self.security == "open":
            return True
        return self.datacenters == 1 and not (self.is_split and self.engine == "etcd")


_ALL: Final = itertools.starmap(Mode, itertools.product(("raft", "etcd"), ("open", "secure"), (1, 2), (1, 3, 6), (False, True)))
OFFERED: Final[Mapping[str, Mode]] = {str(mode): mode for mode in _ALL if mode.is_offered}
"""By their names."""
COVER: Final = (
    Mode("etcd", "open", 2, 6),
    Mode("etcd", "secure", 1, 1),
    Mode("raft", "secure", 1, 6),
    Mode("raft", "open", 2, 1),
    Mode("raft", "open", 1, 1),
)
"""A smallest set in which every offered pair of values occurs, without split servers and replicas. The slowest come first."""
INDEPENDENT: Final = Mode("raft", "secure", 1, 3, has_replicas=True)
TESTED: Final = (*COVER, INDEPENDENT)
