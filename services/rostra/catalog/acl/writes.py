"""Turns an ACL record that a client sends into a command for the log. The module performs no I/O.

It resolves *links* (references to policies and roles) by name, chooses IDs and secrets, and sets times. The state machine applies the
command later, and rechecks whatever may have changed meanwhile. A record's ``origin`` names the datacenter that it was replicated from. In
a secure cluster, a token with ``invitation`` admits nodes, and one with ``membership`` belongs to an admitted node. ``account`` identifies
the person behind an OIDC login.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from typing import Final

from msgspec import json
from msgspec.structs import replace

from rostra.catalog.store.access_tables import AccessTable, AccessTables, member_name
from rostra.common.access.identities import render
from rostra.common.filters import compile_filter
from rostra.common.filters.logins import LOGIN, LOGIN_BY_TYPE
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    RESERVED,
    AccessRecord,
    AuthMethod,
    BindingRule,
    Link,
    Policy,
    Role,
    ServiceIdentity,
    SetAccess,
    Token,
    digest,
)
from rostra.common.model.access_rules import MAX_TTL_S, MIN_TTL_S, check_lookup, is_uuid, known_variables, method_variables, variables_in
from rostra.common.text.durations import format_go_duration
from rostra.errors import BadRequest, NotFound, UnknownToken
from rostra.hidden import HIDDEN

_ESCAPED: Final = str.maketrans({letter: f"\\u{ord(letter):04x}" for letter in "<>&"})
"""The characters that Go escapes in JSON."""
MAX_META: Final = 4096
"""The maximum length of a login's metadata, in characters."""
MAX_TIME_NS: Final = 2**63 - 1


class AccessWriter:
    """Builds the commands for one request.

    ``new_id`` returns a UUID for a new record, the same one for a retried request. ``new_secret`` returns a random UUID.
    """

    def __init__(self, tables: AccessTables, time_ns: int, new_id: Callable[[], str], new_secret: Callable[[], str]) -> None:
        self._tables = tables
        self._time_ns = time_ns
        self._new_id = new_id
        self._new_secret = new_secret

    def command(self, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> SetAccess:
        """Returns the command that stores the record. ``ttl_ns`` is the time until a new or a replaced token expires."""
        match record:
            case Policy():
                return SetAccess(replace(record, id=self._record_id(record.id, "Policy", create), origin=""), create)
            case Role():
                return SetAccess(self._with_resolved_links(replace(record, id=self._record_id(record.id, "Role", create))), create)
            case Token():
                return SetAccess(
                    self._with_resolved_links(self._new_token(record, ttl_ns) if create else self._changed_token(record, ttl_ns)), create
                )
            case AuthMethod():
                _check_variables(
                    "Auth Method", "TokenNameFormat", record.token_name_format, {*known_variables(record), *method_variables(record)}
                )
                return SetAccess(record, create)
            case BindingRule():
                rule = replace(record, id=self._record_id(record.id, "Binding Rule", create))
                if rule.selector:
                    check_selector(rule.selector)
                return SetAccess(self._with_auth_method(rule, create), create)

    def clone(self, accessor_id: str, description: str) -> SetAccess:
        """Returns the command that creates a token with the links and the expiration time of another one."""
        check_accessor(accessor_id)
        token = self._tables.tokens.get(accessor_id.lower())
        if token is None or token.is_expired(self._time_ns):
            raise UnknownToken()
        if token.auth_method:
            raise BadRequest("Cannot clone a token created from an auth method", field="AuthMethod")
        policies = tuple(link for link in token.policies if link.id in self._tables.policies)
        roles = tuple(link for link in token.roles if link.id in self._tables.roles)
        new = replace(
            token,
            accessor_id=self._new_id(),
            secret_id=self._new_secret(),
            description=description or token.description,
            origin="",
            invitation=None,
            membership=None,
            policies=policies,
            roles=roles,
            replaces="",
            replaced_digests=(),
            create_time_ns=self._time_ns,
        )
        return SetAccess(new, create=True)

    def login(self, links: Token, method: AuthMethod, meta: Mapping[str, str]) -> SetAccess:
        """Returns the command that creates the token for a login through ``method``. ``meta`` is the client's free-form metadata."""
        ttl_ns = method.max_token_ttl_ns
        new = replace(
            self._with_resolved_links(links),
            accessor_id=self._new_id(),
            secret_id=self._new_secret(),
            description=describe_login(meta),
            is_local=method.token_locality != "global",  # noqa: S105 (a locality, not a secret)
            auth_method=method.name,
            create_time_ns=self._time_ns,
            expiration_time_ns=self._time_ns + ttl_ns if ttl_ns else 0,
        )
        return SetAccess(new, create=True)

    def _record_id(self, record_id: str, kind: str, create: bool) -> str:
        if create and record_id:
            raise BadRequest(f"Cannot specify the ID when creating a new {kind.lower()}", field="ID")
        if not create and not is_uuid(record_id):
            raise BadRequest(f"{kind} ID invalid UUID", field="ID")
        return record_id.lower() or self._new_id()

    def _new_token(self, token: Token, ttl_ns: int) -> Token:
        if token.accessor_id:
            check_accessor(token.accessor_id)
        if token.secret_id and not is_uuid(token.secret_id):
            raise BadRequest("Invalid Token: SecretID is not a valid UUID", field="SecretID")
        if token.accessor_id.startswith(RESERVED) or token.secret_id.startswith(RESERVED):
            raise BadRequest(f'Invalid Token: UUIDs with the prefix "{RESERVED}" are reserved', field="AccessorID")
        if token.auth_method:
            raise BadRequest("AuthMethod field is disallowed outside of Login", field="AuthMethod")
        return replace(
            token,
            accessor_id=token.accessor_id.lower() or self._new_id(),
            secret_id=token.secret_id or self._new_secret(),
            create_time_ns=self._time_ns,
            expiration_time_ns=self._expiration_ns(token.expiration_time_ns, ttl_ns),
            membership=None,
            account="",
            replaces=token.replaces.lower(),
            replaced_digests=(),
        )

    def _changed_token(self, token: Token, ttl_ns: int) -> Token:
        check_accessor(token.accessor_id)
        if (old := self._tables.tokens.get(token.accessor_id.lower())) is not None:
            _check_admission_kept(old, token)
        elif self._tables.tokens.find(digest(token.accessor_id)) is not None:
            raise NotFound(f'Cannot find token "{HIDDEN}": this is the SecretID of a token, not its AccessorID')
        if ttl_ns:
            if ttl_ns < 0 or old is None or self._tables.tokens.successor(digest(old.secret_id)) is None:
                raise BadRequest(f"Cannot change expiration time of {token.accessor_id}", field="ExpirationTTL")
            token = replace(token, expiration_time_ns=min(self._time_ns + ttl_ns, MAX_TIME_NS))
        # The state machine keeps the stored values of these fields.
        return replace(token, accessor_id=token.accessor_id.lower(), membership=None, account="", replaces="", replaced_digests=())

    def _expiration_ns(self, expiration_ns: int, ttl_ns: int) -> int:
        """Returns when a new token expires, or 0 for never."""
        if ttl_ns < 0:
            raise BadRequest(f"Token Expiration TTL '{format_go_duration(ttl_ns / 1e9)}' should be > 0", field="ExpirationTTL")
        if ttl_ns and expiration_ns:
            raise BadRequest("Token Expiration TTL and Expiration Time cannot both be set", field="ExpirationTTL")
        if not ttl_ns and not expiration_ns:
            return 0
        remaining_s = (ttl_ns or expiration_ns - self._time_ns) / 1e9
        if remaining_s < 0:
            raise BadRequest("ExpirationTime cannot be before CreateTime", field="ExpirationTime")
        for is_wrong, word, limit_s in ((remaining_s < MIN_TTL_S, "less", MIN_TTL_S), (remaining_s > MAX_TTL_S, "more", MAX_TTL_S)):
            if is_wrong:
                limits = f"{format_go_duration(limit_s)} in the future (was {format_go_duration(remaining_s)})"
                raise BadRequest(f"ExpirationTime cannot be {word} than {limits}", field="ExpirationTime")
        return expiration_ns or self._time_ns + ttl_ns

    def _with_resolved_links[T: (Role, Token)](self, record: T) -> T:
        """Returns the record with its links resolved to IDs, and without duplicates."""
        for templated in record.templated_policies:
            render(templated.template, templated.name)  # refuses unknown templates, and missing names
        linked = replace(
            record,
            policies=self._ids(record.policies, self._tables.policies, "policy"),
            service_identities=merge_identities(record.service_identities),
            node_identities=tuple(dict.fromkeys(record.node_identities)),
            templated_policies=tuple(dict.fromkeys(record.templated_policies)),
            origin="",
        )
        return replace(linked, roles=self._ids(linked.roles, self._tables.roles, "role")) if isinstance(linked, Token) else linked

    def _ids[N: (Policy, Role)](self, links: Iterable[Link], table: AccessTable[N], kind: str) -> tuple[Link, ...]:
        found: dict[Link, None] = {}
        for link in links:
            if link.id:
                check_link(link.id, kind)
                record = table.get(link.id.lower())
            else:
                record = table.find(link.name.lower())
            if record is None:
                named = f'ID "{link.id}"' if link.id else f'name "{link.name}"'
                raise BadRequest(f"No such ACL {kind} with {named}", field="Policies" if kind == "policy" else "Roles")
            found[Link(record.id)] = None
        return tuple(found)

    def _with_auth_method(self, rule: BindingRule, create: bool) -> BindingRule:
        """Returns the rule with its auth method, which an update may omit. Checks that the rule uses only that method's variables."""
        old = None if create else self._tables.binding_rules.get(rule.id)
        if old is not None and not rule.auth_method:
            rule = replace(rule, auth_method=old.auth_method)
        if rule.bind_type == "templated-policy":
            render(rule.bind_name, rule.template_variable)
        method = self._tables.auth_methods.get(rule.auth_method.lower())
        if method is None:
            return rule  # the state machine refuses it
        if rule.selector:
            check_selector(rule.selector, method.type)
        for field, text in (("BindName", rule.bind_name), ("BindVars", rule.template_variable)):
            _check_variables("Binding Rule", field, text, known_variables(method))
        return rule


def _check_admission_kept(old: Token, new: Token) -> None:
    """Refuses an update that would turn the token of an admitted node, or an invitation, into an ordinary token."""
    if (node := member_name(old)) and not member_name(new):
        advice = f"use rostra node grant {node} to change its policies, or rostra node remove {node}"
        raise BadRequest(f"NodeIdentities: the token of an admitted node must keep its node identity; {advice}", field="NodeIdentities")
    is_built_in = bool(node) or old.accessor_id == ANONYMOUS_TOKEN  # rostra rotate all resets these with an update
    if old.invitation is not None and new.invitation is None and not is_built_in:
        raise BadRequest("AccessorID: this token is an invitation; to change it, revoke it and create another one", field="AccessorID")


def _check_variables(kind: str, field: str, text: str, known: Set[str]) -> None:
    for name in variables_in(text):
        if name not in known:
            raise BadRequest(f"Invalid {kind}: invalid {field}: 1:{text.index(name) + 1}: unknown variable accessed: {name}", field=field)


def check_accessor(accessor_id: str) -> None:
    """Checks the accessor ID of a token that is written."""
    try:
        check_lookup(accessor_id, "token")
    except BadRequest as error:
        raise BadRequest(f"Failed acl token lookup by accessor: {error}", field="AccessorID") from None


def check_link(record_id: str, kind: str) -> None:
    """Checks the ID in a link."""
    try:
        check_lookup(record_id, kind)
    except BadRequest as error:
        raise BadRequest(f'Error looking up {kind} for id "{record_id}": {error}', field="Policies") from None


def check_selector(selector: str, method_type: str = "") -> None:
    """Checks the selector of a binding rule."""
    try:
        compile_filter(selector, LOGIN_BY_TYPE.get(method_type, LOGIN))
    except BadRequest as error:
        reason = str(error).removeprefix("Failed to create boolean expression evaluator: ")
        raise BadRequest(f"invalid Binding Rule: Selector is invalid: {reason}", field="Selector") from None


def merge_identities(identities: Iterable[ServiceIdentity]) -> tuple[ServiceIdentity, ...]:
    """Returns one identity per service, sorted by name, with the union of the datacenters. One without datacenters is valid in all."""
    found: dict[str, list[ServiceIdentity]] = {}
    for identity in identities:
        found.setdefault(identity.service, []).append(identity)
    return tuple(ServiceIdentity(name, _merged_datacenters(found[name])) for name in sorted(found))


def _merged_datacenters(same: Sequence[ServiceIdentity]) -> tuple[str, ...]:
    if not all(identity.datacenters for identity in same):
        return ()
    return tuple(sorted({datacenter for identity in same for datacenter in identity.datacenters}))


def describe_login(meta: Mapping[str, str]) -> str:
    """Returns the description of a token that a login creates, including the client's metadata."""
    if not meta:
        return "token created via login"
    text = json.encode(dict(sorted(meta.items()))).decode().translate(_ESCAPED)
    if len(text) > MAX_META:
        raise BadRequest(f"Meta exceeds the limit of {MAX_META} characters", field="Meta")
    return f"token created via login: {text}"
