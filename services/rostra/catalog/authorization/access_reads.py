"""Looks up ACL records (tokens, policies, roles, auth methods and binding rules) in the current state. Pure.

A link is a reference from a token or role to a policy or role.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.store.access_tables import AccessTable, AccessTables
from rostra.common.model.access import (
    ANONYMOUS_SECRET,
    AccessKind,
    AccessRecord,
    AuthMethod,
    Link,
    Policy,
    Role,
    Token,
    digest,
)
from rostra.common.model.access_rules import check_lookup, config_of

HIDDEN: Final = "<hidden>"
"""Consul's placeholder for a secret that the caller may not see."""
SECRET_SETTINGS: Final = frozenset({"ServiceAccountJWT", "OIDCClientSecret"})
"""Settings of auth methods that are credentials."""
UUID_KIND_NAMES = {AccessKind.POLICY: "policy", AccessKind.ROLE: "role", AccessKind.TOKEN: "token", AccessKind.BINDING_RULE: "binding rule"}
"""The kinds of record that are identified by a UUID, with their names in error messages."""


class ResolvedToken(Struct, frozen=True):
    """A valid token with everything that determines its permissions: its roles, and the policies of the token and of those roles."""

    token: Token
    policies: tuple[Policy, ...]
    roles: tuple[Role, ...]


def resolve(tables: AccessTables, secret: str, time_ns: int) -> ResolvedToken | None:
    """Returns the token with this secret, or None if it is unknown or has expired. An empty secret means the anonymous token."""
    return resolve_digest(tables, digest(secret or ANONYMOUS_SECRET), time_ns)


def resolve_digest(tables: AccessTables, secret_digest: bytes, time_ns: int) -> ResolvedToken | None:
    """Like ``resolve``, but takes the digest of the secret."""
    token = tables.tokens.find(secret_digest)
    if token is None or token.is_expired(time_ns):
        return None
    return expand_token(tables, token)


def expand_token(tables: AccessTables, token: Token) -> ResolvedToken:
    """Returns the token with its roles, and the policies of both."""
    roles = tuple(_linked(tables.roles, token.roles))
    links = dict.fromkeys(link.id for link in _policy_links(token, roles))
    return ResolvedToken(
        with_link_names(tables, token),
        tuple(_linked(tables.policies, map(Link, links))),
        tuple(with_link_names(tables, role) for role in roles),
    )


def linked_ids(tables: AccessTables, token: Token) -> frozenset[str]:
    """Returns the IDs of a token's policies and roles. Includes those that do not exist, because replication may deliver them later."""
    roles = tuple(_linked(tables.roles, token.roles))
    links = _policy_links(token, roles)
    found: Iterable[Link | Policy | Role] = (*links, *token.roles, *roles, *_linked(tables.policies, links))
    return frozenset(each.id for each in found)


def with_link_names[A: AccessRecord](tables: AccessTables, record: A) -> A:
    """Returns the record as responses show it: its links include names, and links to deleted records are omitted."""
    if isinstance(record, Role):
        return replace(record, policies=_named(tables.policies, record.policies))
    if isinstance(record, Token):
        terms = record.invitation and replace(record.invitation, policies=_named(tables.policies, record.offered_policies))
        return replace(
            record, policies=_named(tables.policies, record.policies), roles=_named(tables.roles, record.roles), invitation=terms
        )
    return record


def without_secrets[A: AccessRecord](record: A) -> A:
    """Returns the record for a caller with only read permission. Unlike in Consul, an auth method's credentials are hidden too."""
    if isinstance(record, Token):
        return replace(record, secret_id=HIDDEN if record.secret_id else "")
    if isinstance(record, AuthMethod):
        config = {key: "" if key in SECRET_SETTINGS else value for key, value in config_of(record).items()}
        return replace(record, config=msgspec.json.encode(config).decode())
    return record


def find_record(tables: AccessTables, kind: AccessKind, record_id: str, name: str = "") -> AccessRecord | None:
    """Returns the record with this ID, the policy or role with this name, or None. Raises ``BadRequest`` if the ID is not a UUID."""
    if not record_id and kind in (AccessKind.POLICY, AccessKind.ROLE):
        found: AccessRecord | None = tables.by_kind[kind].find(name.lower())
    else:
        if kind in UUID_KIND_NAMES:
            check_lookup(record_id, UUID_KIND_NAMES[kind])
        found = tables.find(kind, record_id)
    return None if found is None else with_link_names(tables, found)


def _policy_links(token: Token, roles: Sequence[Role]) -> Sequence[Link]:
    return (*token.policies, *(link for role in roles for link in role.policies))


def _linked[N: (Policy, Role)](table: AccessTable[N], links: Iterable[Link]) -> Iterator[N]:
    return (record for link in links if (record := table.get(link.id)) is not None)


def _named[N: (Policy, Role)](table: AccessTable[N], links: Sequence[Link]) -> tuple[Link, ...]:
    return tuple(Link(record.id, record.name) for record in _linked(table, links))
