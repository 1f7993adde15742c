"""Prepared queries: stored lookups of a service's instances (https://developer.hashicorp.com/consul/api-docs/query)."""

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

NAME_PREFIX_MATCH: Final = "name_prefix_match"
"""The only type of template."""

MAX_REUSE_S: Final = 10.0
"""How long the result of a query may be reused without a request. A token that expires sooner gets no reusable result."""

EMPTY_MAPPING: Final[Mapping[str, str]] = frozendict()


class QueryTemplate(Struct, frozen=True):
    """Makes a query match all names that start with its name. The texts of the query can refer to the groups of ``regexp``."""

    type: str = ""
    regexp: str = ""
    remove_empty_tags: bool = False


class QueryFailover(Struct, frozen=True):
    """The datacenters that are queried if no local instance is healthy: the ``nearest_n`` nearest ones, then those in ``datacenters``.

    ``targets`` is the newer way to write such a list, and cannot be combined with the other fields.
    """

    nearest_n: int = 0
    datacenters: tuple[str, ...] = ()
    targets: tuple[str, ...] = ()


class ServiceQuery(Struct, frozen=True):
    """The instances that a query selects. ``ignore_check_ids`` names checks that do not count. An instance must have each of the ``tags``,
    or must lack it if it starts with "!". ``near`` sorts by distance from a node, from "_agent" or from "_ip"."""

    service: str = ""
    failover: QueryFailover = QueryFailover()
    only_passing: bool = False
    ignore_check_ids: tuple[str, ...] = ()
    near: str = ""
    tags: tuple[str, ...] = ()
    node_meta: Mapping[str, str] = EMPTY_MAPPING
    service_meta: Mapping[str, str] = EMPTY_MAPPING
    connect: bool = False
    written_empty: tuple[str, ...] = ()
    """The lists and maps that were written as empty, by their names in the HTTP API. Reads show them as empty instead of null."""


class PreparedQuery(Struct, frozen=True):
    """A stored query. If it has a ``session``, it is deleted when that session is. Without a ``token``, it runs with its caller's token.
    ``dns_ttl`` is the text that the client wrote."""

    id: str = ""
    name: str = ""
    session: str = ""
    token: str = ""
    template: QueryTemplate = QueryTemplate()
    service: ServiceQuery = ServiceQuery()
    dns_ttl: str = ""
    create_index: int = 0
    modify_index: int = 0

    @property
    def is_template(self) -> bool:
        return bool(self.template.type)

    def __repr__(self) -> str:
        """Omits the token, so that it cannot leak into logs."""
        return f"PreparedQuery({self.id!r}, {self.name!r})"


class SetQuery(Struct, frozen=True):
    """Creates a query or replaces its whole definition. The catalog that proposes the command has chosen the ID of a new one."""

    query: PreparedQuery
    create: bool = False


class RemoveQuery(Struct, frozen=True):
    """Removes a query."""

    id: str


def parents_of(name: str) -> list[str]:
    """Returns the lowercase DNS parents of a query's name: ``b.c`` and ``c`` for ``a.b.c``."""
    labels = name.lower().split(".")
    return [".".join(labels[start:]) for start in range(1, len(labels))]
