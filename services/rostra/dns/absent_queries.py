"""Proves from the list of prepared queries that a name selects none, without a request to the catalog.

The list is valid until the next commit, so this works only on the leader's host. It needs a DNS token that may read all queries, as the
template ``builtin/dns`` does, because any token may execute a query whose name it knows.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from rostra.common.access.levels import Resource
from rostra.common.model.queries import PreparedQuery, parents_of
from rostra.common.model.query_rules import is_query_id
from rostra.common.role_clients.queries import QueryClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import RostraError
from rostra.views import read_rules
from rostra.views.access.callers import TokenPermissions

TIMEOUT_S: Final = 0.25
"""The longest that a lookup waits for the list."""


class _Names:
    """The lowercase names that the catalog may resolve, besides IDs."""

    def __init__(self, queries: Sequence[PreparedQuery]) -> None:
        self._exact = {name for query in queries for name in (query.name.lower(), *parents_of(query.name))}
        self._prefixes = tuple(query.name.lower() for query in queries if query.is_template)

    def __contains__(self, name: str) -> bool:
        return name in self._exact or name.startswith(self._prefixes)


class AbsentQueries:
    """For this datacenter. ``permissions`` and ``catalog_version`` are those of ``AbsentNames``."""

    def __init__(
        self, queries: QueryClient, permissions: Callable[[], TokenPermissions | None], catalog_version: Callable[[], object]
    ) -> None:
        self._queries = queries
        self._permissions = permissions
        self._catalog_version = catalog_version
        self._version: object = None
        self._names: _Names | None = None
        """The names at ``_version``."""
        self._misses = 0
        """The unknown names that the catalog has reported at ``_version``."""
        self._list_size = 0
        """The number of queries in the last list."""

    def is_absent(self, name: str) -> bool:
        """Whether the name selects no query after every acknowledged write, and is no parent of one."""
        if self._names is None or self._version != self._current_version():
            return False
        return name.isascii() and name.lower() not in self._names and not is_query_id(name)

    async def count_miss(self, token: str) -> None:
        """Counts a name that the catalog did not know, and requests the list once that costs less. ``token`` is that of DNS."""
        if (version := self._current_version()) is None:
            return
        if version != self._version:
            self._version, self._names, self._misses = version, None, 0
        self._misses += 1
        if self._misses != read_rules.misses_before_query_list(self._list_size):
            return
        try:
            async with asyncio.timeout(TIMEOUT_S):
                with acting_for(token):
                    listed = await self._queries.list()
        except RostraError, TimeoutError:
            self._list_size = 2 * self._misses * read_rules.QUERIES_PER_MISS  # the next attempt takes twice as many misses
            return
        if version == self._version:
            self._names = None if listed.may_hide else _Names(listed.value)
        self._list_size = len(listed.value)

    def _current_version(self) -> object:
        permissions = self._permissions()
        if permissions is None or permissions.caller.hides_any(Resource.QUERY) or (version := self._catalog_version()) is None:
            return None
        return version, permissions
