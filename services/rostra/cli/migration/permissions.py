"""Compares what each token may do in two running clusters, for ``rostra move diff``.

Equal records can still give different permissions: the default policy may differ, and so may the interpretation of an unusual rule.

Both clusters get the same authorization checks. They cover each name in the token's rules and identities, a longer name with that prefix,
and a name that no rule has. Tokens with the same policies, roles and identities have the same permissions, so only one of them is checked.
A cluster is sent only secrets that are in its own snapshot.
"""

import json
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from rostra.cli.http_api import Api, Refused
from rostra.cli.migration.differences import Difference, DifferenceKind
from rostra.cli.migration.sources import Source
from rostra.cli.output import with_progress
from rostra.common.access import Resource, read_rules
from rostra.common.access.authorization_checks import MAX_AUTHORIZATION_CHECKS
from rostra.common.access.levels import NAMED
from rostra.common.backup.records import Record, identify, shown
from rostra.common.model.access import Policy, Role, Token
from rostra.errors import BadRequest

ANY_NAME: Final = "~"
"""Stands for a name that no rule has. Appended to a rule's name, it gives a longer name with that prefix."""
MAX_EXAMPLES: Final = 3
_RESOURCES: Final = frozenset({*NAMED, Resource.ACL, Resource.KEYRING, Resource.OPERATOR})

type Subject = tuple[str, str]
"""A resource and a name."""


class Grant(msgspec.Struct):
    """The resources that a policy, role or token names, and the IDs of the policies and roles that it links to."""

    subjects: list[Subject]
    links: list[str]


class PermissionComparison:
    """Collects the tokens of both sides while their records are read, and then compares their permissions."""

    def __init__(self, database: sqlite3.Connection, now_ns: int) -> None:
        self._database = database
        self._now_ns = now_ns
        database.execute("CREATE TABLE grants (id PRIMARY KEY, content)")
        database.execute("CREATE TABLE tokens (side, accessor, secret, name, content, PRIMARY KEY (side, accessor))")

    def collecting(self, side: str, records: Iterable[Record]) -> Iterator[Record]:
        """Yields the records unchanged, and stores the policies, roles and unexpired tokens among them."""
        for record in records:
            if isinstance(record, Policy | Role):
                self._database.execute("INSERT OR IGNORE INTO grants VALUES (?, ?)", (record.id, _grant(record)))
            elif isinstance(record, Token) and not 0 < record.expiration_time_ns <= self._now_ns:
                row = side, record.accessor_id, record.secret_id, identify(record)[1], _grant(record)
                self._database.execute("INSERT OR REPLACE INTO tokens VALUES (?, ?, ?, ?, ?)", row)
            yield record

    def find(self, first: Source, second: Source) -> Iterator[Difference]:
        """Yields a difference for each group of equal tokens whose permissions differ between the clusters, or cannot be checked."""
        groups = self._database.execute("""
            SELECT min(a.rowid), count(*) FROM tokens a JOIN tokens b USING (accessor, secret, content)
            WHERE a.side = 'first' AND b.side = 'second' GROUP BY a.content
        """).fetchall()
        for row, count in with_progress(groups, "Comparing permissions"):
            secret, name, content = self._database.execute("SELECT secret, name, content FROM tokens WHERE rowid = ?", (row,)).fetchone()
            name += f" and {count - 1} more with the same policies, roles and identities" if count > 1 else ""
            checks = self._authorization_checks(content)
            try:
                first_results, second_results = (_authorize(source.api(secret), checks) for source in (first, second))
            except (Refused, BadRequest) as error:
                yield Difference("rights of token", name, DifferenceKind.UNKNOWN, shown(str(error).replace(secret, "…")))
                continue
            if unequal := [check for check, one, other in zip(checks, first_results, second_results, strict=True) if one != other]:
                examples = ", ".join("{Resource} {Segment!r} {Access}".format(**each) for each in unequal[:MAX_EXAMPLES])
                yield Difference(
                    "rights of token", name, DifferenceKind.DIFFERS, shown(examples + (", …" if len(unequal) > MAX_EXAMPLES else ""))
                )

    def _authorization_checks(self, content: bytes) -> list[dict[str, str]]:
        subjects = {(resource.value, ANY_NAME if resource in NAMED else "") for resource in _RESOURCES}
        waiting, seen = [content], set[str]()
        while waiting:
            grant = msgspec.msgpack.decode(waiting.pop(), type=Grant)
            subjects.update(grant.subjects)
            for link in set(grant.links) - seen:
                seen.add(link)
                waiting += [row[0] for row in self._database.execute("SELECT content FROM grants WHERE id = ?", (link,))]
        return [
            {"Resource": resource, "Segment": name, "Access": level.word}
            for resource, name in sorted(subjects)
            for level in Resource(resource).levels[1:]
        ]


def _grant(record: Policy | Role | Token) -> bytes:
    if isinstance(record, Policy):
        try:
            rules = read_rules(record.rules).rules
        except BadRequest:
            rules = ()  # the reader of the snapshot reports it
        named = [(rule.resource.value, rule.name + more) for rule in rules if rule.resource in NAMED for more in ("", ANY_NAME)]
        return msgspec.msgpack.encode(Grant(named, []))
    subjects = [("service", each.service) for each in record.service_identities] + [("node", each.node) for each in record.node_identities]
    subjects += [(resource, each.name) for each in record.templated_policies for resource in ("service", "node")]
    links = [each.id for each in (*record.policies, *(record.roles if isinstance(record, Token) else ()))]
    links += [each.template for each in record.templated_policies]
    return msgspec.msgpack.encode(Grant(sorted(subjects), sorted(links)))


def _authorize(api: Api, checks: Sequence[dict[str, str]]) -> list[bool]:
    responses = []
    for start in range(0, len(checks), MAX_AUTHORIZATION_CHECKS):
        part = checks[start : start + MAX_AUTHORIZATION_CHECKS]
        body = api.request("POST", "/v1/internal/acl/authorize", "querying permissions", body=json.dumps(part).encode()).body
        try:
            responses += [each.allow for each, _ in zip(msgspec.json.decode(body, type=list[_Authorization]), part, strict=True)]
        except msgspec.DecodeError, ValueError:
            raise BadRequest("invalid response to the permissions query") from None
    return responses


class _Authorization(msgspec.Struct, rename="pascal"):
    allow: bool
