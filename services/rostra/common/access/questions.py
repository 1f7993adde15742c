"""Questions about the permissions of a token, for explanations and for other programs."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions
from rostra.errors import BadRequest

MAX_QUESTIONS: Final = 64
"""Most questions in a request."""


class Verdict(Struct, frozen=True):
    """The response to a question: the level that is granted, and the rule that decides. Without a policy, it is the default policy."""

    allowed: bool
    granted: Level
    policy: str = ""
    rule: str = ""
    line: int = 0


class Question(Struct, frozen=True):
    """Is ``level`` granted on this name, with ``is_prefix`` on every name that begins with it, or with ``is_any`` on one of those?"""

    resource: Resource
    level: Level
    name: str = ""
    is_prefix: bool = False
    is_any: bool = False

    def ask(self, permissions: Permissions) -> Verdict:
        """For a prefix, the verdict has the lowest level of all names."""
        scope = permissions[self.resource]
        decision = (scope.highest if self.is_any else scope.lowest if self.is_prefix else scope.decide)(self.name)
        if self.level is decision.level is Level.WRITE and not (self.is_any or self.is_prefix):
            decision = permissions.decide_write(self.resource, self.name)
        rule, line = ("", 0) if decision.rule is None else (str(decision.rule), decision.rule.line)
        return Verdict(decision.level >= self.level, decision.level, decision.policy, rule, line)


def parse_question(resource: str, access: str, name: str = "", *, is_prefix: bool = False, is_any: bool = False) -> Question:
    """The question in words, as ``/v1/internal/acl/authorize`` has them. Raises ``BadRequest`` with Consul's texts."""
    try:
        kind = Resource(resource)
    except ValueError:
        raise BadRequest(f'Invalid ACL resource requested: "{resource}"', field="Resource") from None
    word = access.lower()
    if kind is Resource.KEY and word in ("write-prefix", "write-any"):  # only rostra has the second
        return Question(kind, Level.WRITE, name, is_prefix=word == "write-prefix", is_any=word == "write-any")
    for level in kind.levels[1:]:
        if word == level.word:
            return Question(kind, level, name, is_prefix, is_any)
    raise BadRequest(f"Invalid access level for {resource} resource: {access}", field="Access")


def check_number(questions: int) -> None:
    """Refuses too many questions."""
    if questions > MAX_QUESTIONS:
        raise BadRequest(f"Refusing to process more than {MAX_QUESTIONS} authorizations at once")
