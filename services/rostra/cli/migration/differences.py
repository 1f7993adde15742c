"""Finds the differences between the records of two clusters or snapshots, for ``rostra move diff``.

The records are stored in a temporary SQLite database on disk, so memory does not grow with their number. It holds only digests of their
fields.
"""

import enum
import hashlib
import sqlite3
from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgpack
from msgspec import Struct

from rostra.cli.migration.comparable_records import node_entry_key, to_comparable
from rostra.common.backup.records import KINDS, Record, identify
from rostra.common.model.access import Token
from rostra.common.model.catalog import Check, HealthStatus
from rostra.common.model.keys import KeyValue
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session, SessionBehavior

_RANKS: Final = {kind: rank for rank, kind in enumerate(KINDS)}
"""The order of comparison. Checks precede the sessions that depend on them, and sessions precede their keys and queries, so that an expiry
can explain the later differences."""
_UNEQUAL: Final = """
    SELECT a.rank, a.key, a.kind, a.name, a.digests, b.digests, a.facts, b.facts FROM first a LEFT JOIN second b USING (rank, key)
    WHERE a.digests IS NOT b.digests
    UNION ALL
    SELECT b.rank, b.key, b.kind, b.name, NULL, b.digests, NULL, b.facts FROM second b LEFT JOIN first a USING (rank, key)
    WHERE a.digests IS NULL
    ORDER BY 1, 2
"""


class DifferenceKind(enum.Enum):
    """How a record differs. ``EXPIRED`` means that elapsed time alone explains it, and ``UNKNOWN`` that it could not be compared."""

    ONLY_FIRST = "only in the first"
    ONLY_SECOND = "only in the second"
    DIFFERS = "differs"
    EXPIRED = "expired"
    UNKNOWN = "unknown"


class Difference(Struct, frozen=True, rename="pascal"):
    """One difference. ``detail`` names the fields that differ, or gives a reason. It never contains a secret or a value."""

    kind: str
    name: str
    how: DifferenceKind
    detail: str = ""

    def __str__(self) -> str:
        return f"{f'{self.kind} {self.name}'.strip()}: {self.how.value}{f' ({self.detail})' if self.detail else ''}"


class Differences:
    """Stores the records of the sides ``first`` and ``second``, and yields their differences. Raises ``sqlite3.Error``."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database = database
        self._expired_checks: set[str] = set()
        self._expired_sessions: dict[str, bool] = {}
        """The expired sessions by ID, each with whether it deletes its keys."""

    def add(self, side: str, records: Iterable[Record]) -> int:
        """Stores the records of one side, and returns how many of them are compared."""
        self._database.execute(f"CREATE TABLE {side} (rank, key, kind, name, digests, facts, PRIMARY KEY (rank, key)) WITHOUT ROWID")
        rows = filter(None, map(_row, records))
        return self._database.executemany(f"INSERT OR REPLACE INTO {side} VALUES (?, ?, ?, ?, ?, ?)", rows).rowcount  # noqa: S608

    def find(self, *, expired_at_ns: int | None) -> Iterator[Difference]:
        """Yields the differences. If ``expired_at_ns`` gives the current time, those that elapsed time explains are marked ``EXPIRED``."""
        for _, key, kind, name, *packed in self._database.execute(_UNEQUAL):
            first, second, before, after = (None if each is None else msgpack.unpackb(each) for each in packed)
            fields = [] if first is None or second is None else [each for each in first | second if first.get(each) != second.get(each)]
            if kind == "check" and first and second and ("Type" in first) != ("Type" in second):
                fields.remove("Type")  # Consul 1.8.7 has none for the top-level checks of a configuration file
                if not fields:
                    continue
            if expired_at_ns is not None and before is not None and self._has_expired(kind, key, before, after, fields, expired_at_ns):
                yield Difference(kind, name, DifferenceKind.EXPIRED, "its lock" if kind == "key" else "")
            else:
                how = (
                    DifferenceKind.ONLY_SECOND if first is None else DifferenceKind.ONLY_FIRST if second is None else DifferenceKind.DIFFERS
                )
                yield Difference(kind, name, how, ", ".join(sorted(fields)))

    def _has_expired(self, kind: str, key: bytes, before: Any, after: Any, fields: list[str], now_ns: int) -> bool:
        """Whether expiry explains a difference.

        ``before`` and ``after`` are the ``_expiry_facts`` of the first and second side. ``after`` is None if the second side lacks the
        record.
        """
        match kind:
            case "check" if fields == ["Status"] and after["is_critical"] and (before["is_ttl"] or after["is_ttl"]):
                self._expired_checks.add(key.decode())
                return True
            case "session" if after is None and (before["has_ttl"] or self._expired_checks.intersection(before["checks"])):
                self._expired_sessions[key.decode()] = before["deletes"]
                return True
            case "key" if before["session"] in self._expired_sessions:
                if self._expired_sessions[before["session"]]:
                    return after is None
                return after is not None and not after["session"] and set(fields) <= {"Session", "ModifyIndex"}
            case "query":
                return after is None and before["session"] in self._expired_sessions
            case "token":
                return after is None and 0 < before["expires_ns"] <= now_ns
            case _:
                return False


def _row(record: Record) -> tuple[object, ...] | None:
    found = to_comparable(record)
    if found is None:
        return None
    digests = {name: hashlib.blake2b(msgpack.packb(value), digest_size=12).digest() for name, value in found.fields.items()}
    return _RANKS[type(record)], found.key, *identify(record), msgpack.packb(digests), msgpack.packb(_expiry_facts(record))


def _expiry_facts(record: Record) -> dict[str, object]:
    """Returns the properties that decide whether the record can expire."""
    match record:
        case Check():
            return {"is_ttl": record.type == "ttl", "is_critical": record.status is HealthStatus.CRITICAL}
        case Session():
            checks = [node_entry_key(record.node, each) for each in (*record.node_checks, *record.service_checks, *record.checks)]
            return {"has_ttl": has_ttl(record), "checks": checks, "deletes": record.behavior is SessionBehavior.DELETE}
        case KeyValue() | PreparedQuery():
            return {"session": record.session}
        case Token():
            return {"expires_ns": record.expiration_time_ns}
        case _:
            return {}


def has_ttl(session: Session) -> bool:
    """Whether the session has a TTL. ``0s`` counts as none."""
    return any(digit in session.ttl for digit in "123456789")
