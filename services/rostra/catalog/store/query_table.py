"""The catalog's table of prepared queries, with lookup by name and by template prefix."""

from collections import Counter
from functools import partial

from rostra.catalog.store.tables import Table
from rostra.catalog.store.undo import Journal
from rostra.common.model.queries import PreparedQuery, parents_of
from rostra.common.model.rules import MAX_NAME_LENGTH
from rostra.common.model.topics import QUERIES_TOPIC


class QueryTable(Table[str, PreparedQuery]):
    """Prepared queries by lowercase ID, also indexed by lowercase name and by lowercase session ID."""

    __slots__ = ("_by_name", "_by_session", "_journal", "_parents")

    def __init__(self, journal: Journal) -> None:
        super().__init__()
        self._journal = journal
        self._by_name: dict[str, str] = {}
        self._by_session: dict[str, set[str]] = {}
        self._parents: Counter[str] = Counter()
        """For each DNS parent of a name, the number of queries under it."""

    def set(self, key: str, record: PreparedQuery | None) -> None:
        """Stores the query under its lowercase ID. None removes it."""
        old = self.get(key)
        self._journal.undo_with(partial(self.set, key, old))
        self._journal.touch(QUERIES_TOPIC, key)
        if old is not None:
            if self._by_name.get(old.name.lower()) == key:  # a corrupt backup can have a name twice
                del self._by_name[old.name.lower()]
            for parent in parents_of(old.name):
                self._parents[parent] -= 1
                if not self._parents[parent]:
                    del self._parents[parent]
            if old.session:
                bound = self._by_session[old.session.lower()]
                bound.discard(key)
                if not bound:
                    del self._by_session[old.session.lower()]
        if record is not None:
            if record.name or record.is_template:
                self._by_name[record.name.lower()] = key
            self._parents.update(parents_of(record.name))
            if record.session:
                self._by_session.setdefault(record.session.lower(), set()).add(key)
        super().set(key, record)

    def named(self, name: str) -> PreparedQuery | None:
        """Returns the query or template with this name, ignoring case. The empty name returns the catch-all template."""
        key = self._by_name.get(name.lower())
        return None if key is None else self.get(key)

    def select(self, name: str) -> PreparedQuery | None:
        """Returns the query with this name, or else the template with the longest matching prefix."""
        for length in range(min(len(name), MAX_NAME_LENGTH), -1, -1):
            found = self.named(name[:length])
            if found is not None and (found.is_template or length == len(name)):
                return found
        return None

    def is_only_parent(self, name: str) -> bool:
        """Whether the name selects no query, but is the DNS parent of a query's name, as ``b`` is of ``a.b``."""
        return name.lower() in self._parents and self.get(name.lower()) is None and self.select(name) is None

    def bound_to(self, session: str) -> list[str]:
        """Returns the sorted keys of the queries that are deleted together with the session that has this lowercase ID."""
        return sorted(self._by_session.get(session, ()))
