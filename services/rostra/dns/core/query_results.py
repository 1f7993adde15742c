"""The results of prepared queries, which the I/O-free DNS core takes as input."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from rostra.common.model.catalog import ServiceInstance
from rostra.dns.core.names import Form
from rostra.dns.core.wire import Request
from rostra.dns.core.zone import Zone


@dataclass(frozen=True, slots=True)
class PreparedQueryResult:
    """The instances that a prepared query returned.

    With ``is_sorted``, answers keep their order. ``ttl_s`` is the TTL of the query, or None to use the TTL of the settings. Several DNS
    queries can share this object, and ``cache`` caches the records that their answers have in common.
    """

    service: str
    datacenter: str
    instances: Sequence[ServiceInstance]
    ttl_s: float | None = None
    is_sorted: bool = False
    is_parent: bool = False
    """Whether there is no such query, but one whose name is under this name."""
    cache: dict[object, Any] = field(default_factory=dict, compare=False)


type PreparedQueryResults = Mapping[str, PreparedQueryResult | None]
"""The results by the query name in the DNS question. None means that there is no such query."""

NO_QUERIES: Final[PreparedQueryResults] = frozendict()


class MissingQuery(Exception):
    """The answer needs a prepared query that has yet to be executed. The caller executes it, and then tries again. ``parsed`` holds the
    parsed request, so that it need not be parsed twice."""

    parsed: tuple[Request, Zone, Form | None] | None = None

    def __init__(self, query: str) -> None:
        super().__init__(query)
        self.query = query
