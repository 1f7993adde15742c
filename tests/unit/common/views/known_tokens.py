"""Tokens as a catalog would publish them, without a catalog."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence

from rostra.common.model.access import ANONYMOUS_SECRET, ANONYMOUS_TOKEN, Link, Policy, Token, TokenGrants, digest
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Entry, Topic, token_topic
from rostra.common.views.callers import Callers, DownPolicy
from rostra.common.views.reader import Reading
from rostra.common.views.view import View
from rostra.errors import Unavailable


class KnownTokens:
    """The part of a hub that ``Callers`` needs. The anonymous token exists and has no rights."""

    def __init__(self, rules: Mapping[str, str]) -> None:
        """``rules`` has the policy of each secret."""
        self.upstream = "here"
        self._views: dict[Topic, View] = {}
        self.set(ANONYMOUS_SECRET, "")
        for secret, text in rules.items():
            self.set(secret, text)

    def set(self, secret: str, rules: str) -> None:
        accessor = ANONYMOUS_TOKEN if secret == ANONYMOUS_SECRET else f"accessor of {secret}"
        policy = Policy(f"policy of {secret}", secret, rules=rules)
        view = self._view(token_topic(digest(secret)))
        view.apply(view.index + 1, [Entry("", 1, TokenGrants(Token(accessor, policies=(Link(policy.id),)), (policy,)))])

    def remove(self, secret: str) -> None:
        view = self._view(token_topic(digest(secret)))
        view.apply(view.index + 1, [Entry("", 2, None)])

    def _view(self, topic: Topic) -> View:
        return self._views.setdefault(topic, View(topic))

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        if not self.upstream:
            raise Unavailable("no server answers")
        return Reading(tuple(map(self._view, topics)), Contact(True), consistency)

    def hold(self, topic: Topic, changed: Callable[[], None]) -> Callable[[], None]:
        return self._view(topic).listen(changed)

    def release(self, topic: Topic) -> None:
        with contextlib.suppress(KeyError):
            del self._views[topic]


def callers_of(rules: Mapping[str, str], down_policy: DownPolicy = DownPolicy.KEEP) -> tuple[Callers, KnownTokens]:
    """Access control with the default policy "deny"."""
    tokens = KnownTokens(rules)
    return Callers(tokens, "dc1", down_policy), tokens
