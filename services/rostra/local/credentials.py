"""The tokens that an entry of this node is written with, in the order in which they are tried. Pure.

As in Consul, a registration uses the token that made it, and the node that of the agent. A removal may use any of them: otherwise a service
whose token was deleted first could never be removed (https://github.com/hashicorp/consul/issues/8078). So may a check: otherwise its
failure would not reach the catalog.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, Protocol

from rostra.errors import PermissionDenied, RostraError, UnknownToken


class OwnTokens(Protocol):
    """Secrets of the agent's own tokens. They may change at any time."""

    @property
    def for_requests(self) -> str: ...

    @property
    def for_agent(self) -> str: ...

    @property
    def for_definitions(self) -> str: ...


@dataclass(frozen=True, slots=True)
class Credentials:
    """``secrets`` has at least one item; an empty one stands for the anonymous token. ``is_bound``: only the first token may decide, unless
    it does not exist any more."""

    secrets: tuple[str, ...] = field(default=("",), repr=False)
    is_bound: bool = False

    def after(self, refusal: RostraError) -> Credentials | None:
        """Returns what to try next, or None if the refusal is final."""
        if len(self.secrets) == 1 or not isinstance(refusal, PermissionDenied):
            return None
        if self.is_bound and not isinstance(refusal, UnknownToken):
            return None
        return Credentials(self.secrets[1:])


ANONYMOUS: Final = Credentials()


class CredentialRules:
    """Without ``tokens``, the agent has none of its own: an entry has only the token that made it."""

    def __init__(self, tokens: OwnTokens | None) -> None:
        self._tokens = tokens

    def for_node(self) -> Credentials:
        """For the node itself, and for reading what the catalog has of it."""
        return _first_to_last(self._tokens.for_agent) if self._tokens is not None else ANONYMOUS

    def for_registration(self, own: str, *, is_defined: bool) -> Credentials:
        """``own``: the token that made the registration; empty: none. ``is_defined``: a file or another source has made it."""
        tokens = self._tokens
        if tokens is None:
            return _first_to_last(own, "", is_bound=bool(own))
        first = own or (tokens.for_definitions if is_defined else tokens.for_requests)
        return _first_to_last(first, tokens.for_agent, tokens.for_requests, is_bound=bool(own))

    def for_check(self, own: str, of_service: str, *, is_defined: bool) -> Credentials:
        """For a check on its own. The agent has judged the right of each request that made or changed the check (``guard``)."""
        first = self.for_registration(own, is_defined=is_defined).secrets[0]
        return _first_to_last(first, *self.for_removal(of_service).secrets)

    def for_removal(self, own: str) -> Credentials:
        tokens = self._tokens
        return _first_to_last(own, tokens.for_agent, tokens.for_requests) if tokens is not None else _first_to_last(own, "")


def _first_to_last(*secrets: str, is_bound: bool = False) -> Credentials:
    """The last one may be empty: without a default token, the anonymous one takes its place. It is tried last."""
    distinct = dict.fromkeys((*filter(None, secrets), secrets[-1]))
    return Credentials(tuple(distinct), is_bound)
