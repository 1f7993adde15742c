"""Authorization checks: queries of whether a token has a certain permission, and which rule decides that. They serve explanations for
operators, and external applications that delegate authorization to rostra."""

from typing import Final

from msgspec import Struct

from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions
from rostra.errors import BadRequest

MAX_AUTHORIZATION_CHECKS: Final = 64
"""The maximum number of checks in one request."""


class AuthorizationDecision(Struct, frozen=True):
    """The result of a check: the level that is granted, and the rule that decides. An empty ``policy`` means the default policy."""

    allowed: bool
    granted: Level
    policy: str = ""
    rule: str = ""
    line: int = 0


class AuthorizationCheck(Struct, frozen=True):
    """A check of whether ``level`` is granted on ``name``. With ``is_prefix``, it must be granted on every name that starts with ``name``;
    with ``is_any``, on at least one of those."""

    resource: Resource
    level: Level
    name: str = ""
    is_prefix: bool = False
    is_any: bool = False

    def evaluate(self, permissions: Permissions) -> AuthorizationDecision:
        """Returns the decision for these permissions. For a prefix, it has the lowest level among all matching names."""
        scope = permissions[self.resource]
        decision = (scope.highest if self.is_any else scope.lowest if self.is_prefix else scope.decide)(self.name)
        if self.level is decision.level is Level.WRITE and not (self.is_any or self.is_prefix):
            decision = permissions.decide_write(self.resource, self.name)
        rule, line = ("", 0) if decision.rule is None else (str(decision.rule), decision.rule.line)
        return AuthorizationDecision(decision.level >= self.level, decision.level, decision.policy, rule, line)


def parse_authorization_check(
    resource: str, access: str, name: str = "", *, is_prefix: bool = False, is_any: bool = False
) -> AuthorizationCheck:
    """Parses a check in the form that ``/v1/internal/acl/authorize`` accepts. Raises ``BadRequest`` with Consul's texts."""
    try:
        kind = Resource(resource)
    except ValueError:
        raise BadRequest(f'Invalid ACL resource requested: "{resource}"', field="Resource") from None
    word = access.lower()
    if kind is Resource.KEY and word in ("write-prefix", "write-any"):  # Consul has no "write-any"
        return AuthorizationCheck(kind, Level.WRITE, name, is_prefix=word == "write-prefix", is_any=word == "write-any")
    for level in kind.levels[1:]:
        if word == level.word:
            return AuthorizationCheck(kind, level, name, is_prefix, is_any)
    raise BadRequest(f"Invalid access level for {resource} resource: {access}", field="Access")


def validate_check_count(count: int) -> None:
    """Raises ``BadRequest`` if a request has too many checks."""
    if count > MAX_AUTHORIZATION_CHECKS:
        raise BadRequest(f"Refusing to process more than {MAX_AUTHORIZATION_CHECKS} authorizations at once")
