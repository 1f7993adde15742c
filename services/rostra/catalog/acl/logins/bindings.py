"""Applies an auth method's binding rules to a verified identity. The module performs no I/O.

The result is the *links* of the new token: its policies, roles, and service and node identities.
"""

from collections.abc import Callable

from rostra.catalog.store.access_tables import AccessTables
from rostra.common.access.identities import NODE
from rostra.common.filters import compile_filter
from rostra.common.filters.logins import LOGIN, Identity, MappedClaims
from rostra.common.filters.selectors import UnknownValue
from rostra.common.model.access import AuthMethod, BindingRule, Link, NodeIdentity, ServiceIdentity, TemplatedPolicy, Token
from rostra.common.model.access_rules import fill_variables, is_identity, token_name
from rostra.errors import PermissionDenied


class Binder:
    """Collects what the matching rules grant. ``is_registered`` returns whether the catalog has a service or node with this exact name."""

    def __init__(self, tables: AccessTables, identity: Identity, datacenter: str, is_registered: Callable[[str, str], bool]) -> None:
        self._tables = tables
        self._identity = identity
        self._datacenter = datacenter
        self._is_registered = is_registered
        self._services: list[ServiceIdentity] = []
        self._nodes: list[NodeIdentity] = []
        self._roles: list[Link] = []
        self._policies: list[Link] = []
        self._templated: list[TemplatedPolicy] = []
        self._unreadable: set[str] = set()
        """Why claims could not be read, for the selectors that did not match. The reasons are added to a refusal."""

    def add(self, rule: BindingRule) -> None:
        """Adds what the rule grants, if its selector matches. Roles and policies that do not exist are left out, as in Consul. Raises
        ``BadRequest`` for a selector that this version cannot read."""
        if rule.selector and not compile_filter(rule.selector, LOGIN)(self._identity):
            for claims in self._identity.values():
                if isinstance(claims, MappedClaims):
                    self._unreadable.update(reason for name, reason in claims.unknown.items() if name in rule.selector)
            return
        match rule.bind_type:
            case "service":
                self._services.append(ServiceIdentity(self._name(rule.bind_name, rule)))
            case "node":
                self._nodes.append(NodeIdentity(self._name(rule.bind_name, rule), self._datacenter))
            case "role":
                self._add_link(self._roles, self._fill(rule.bind_name), "role")
            case "policy":
                self._add_link(self._policies, self._fill(rule.bind_name), "policy")
            case "templated-policy":
                name = self._name(rule.template_variable, rule) if rule.template_variable else ""
                self._templated.append(TemplatedPolicy(rule.bind_name, name))
            case _:
                pass  # a type of a later version grants nothing

    def links(self) -> Token:
        """Returns a token with all granted links, but without IDs. Raises ``PermissionDenied`` if there are none."""
        if not (self._services or self._nodes or self._roles or self._policies or self._templated):
            raise PermissionDenied(": ".join(["Permission denied", *sorted(self._unreadable)]))
        return Token(
            "",
            policies=tuple(self._policies),
            roles=tuple(self._roles),
            service_identities=tuple(self._services),
            node_identities=tuple(self._nodes),
            templated_policies=tuple(self._templated),
        )

    def token_name(self, method: AuthMethod) -> str:
        """Returns the name for the new token. A name grants nothing, so an unreadable claim just results in an empty one."""
        try:
            return token_name(method, self._identity)
        except UnknownValue:
            return ""

    def _fill(self, template: str, *, lower: bool = False) -> str:
        try:
            return fill_variables(template, self._identity, lower=lower)
        except UnknownValue as error:
            raise PermissionDenied(f"cannot compute the bind name {template}: {error}") from None

    def _name(self, template: str, rule: BindingRule) -> str:
        """Returns the service or node name from a template. Values are lower-cased as in Consul, unless the catalog has the exact name."""
        name = self._fill(template)
        if not self._is_registered("node" if rule.bind_type == "node" or rule.bind_name == NODE else "service", name):
            name = self._fill(template, lower=True)
        if not is_identity(name):
            raise PermissionDenied(f'computed "{rule.bind_type}" bind name for bind target is invalid: "{name}"')
        return name

    def _add_link(self, links: list[Link], name: str, kind: str) -> None:
        found = (self._tables.roles if kind == "role" else self._tables.policies).find(name.lower())
        if found is not None:
            links.append(Link(found.id))
