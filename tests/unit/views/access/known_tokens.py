"""Tokens as a catalog would publish them, without a catalog."""

from collections.abc import Callable, Mapping

from rostra.common.model.access import ANONYMOUS_SECRET, ANONYMOUS_TOKEN, Link, Policy, Token, TokenGrants
from rostra.errors import RostraError, Unavailable
from rostra.views.access.callers import Callers, DownPolicy


class KnownTokens:
    """The part of a hub that ``Callers`` needs. The anonymous token exists and has no permissions."""

    def __init__(self, rules: Mapping[str, str]) -> None:
        """``rules`` has the policy of each secret."""
        self.upstream = "here"
        self.refusal: RostraError | None = None
        self.on_change: Callable[[str], None] = lambda secret: None
        self.touch: Callable[[str], None] = lambda secret: None
        self._grants: dict[str, TokenGrants | None] = {}
        self.set(ANONYMOUS_SECRET, "")
        for secret, text in rules.items():
            self.set(secret, text)

    def set(self, secret: str, rules: str) -> None:
        accessor = ANONYMOUS_TOKEN if secret == ANONYMOUS_SECRET else f"accessor of {secret}"
        policy = Policy(f"policy of {secret}", secret, rules=rules)
        self.grant(secret, TokenGrants(Token(accessor, policies=(Link(policy.id),)), (policy,)))

    def remove(self, secret: str) -> None:
        self.grant(secret, None)

    def grant(self, secret: str, grants: TokenGrants | None) -> None:
        for each in ("", secret) if secret == ANONYMOUS_SECRET else (secret,):
            self._grants[each] = grants
            self.on_change(each)

    async def look_up(self, secret: str, *, is_fresh: bool, timeout_s: float, waits_for_server: bool) -> TokenGrants | None:
        if self.refusal is not None:
            raise self.refusal
        if not self.upstream:
            raise Unavailable("no server answers")
        return self._grants.get(secret)

    def release(self, secret: str) -> None:
        pass

    def forget(self) -> None:
        pass


def callers_of(rules: Mapping[str, str], down_policy: DownPolicy = DownPolicy.KEEP) -> tuple[Callers, KnownTokens]:
    """Access control with the default policy "deny"."""
    tokens = KnownTokens(rules)
    return Callers(tokens, "dc1", down_policy), tokens
