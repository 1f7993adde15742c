"""Chooses the ACL tokens with which this node's entries are written to the catalog, and the order in which they are tried. Does no I/O.

As in Consul, a registration uses the token that created it, and the node uses the agent's token. A removal may use any of them: otherwise a
service whose token was deleted first could never be removed (https://github.com/hashicorp/consul/issues/8078). So may a check update:
otherwise its failure would not reach the catalog.
"""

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
    """The token secrets to try for one write, in order. There is at least one; an empty secret stands for the anonymous token. With
    ``is_bound``, the others are tried only if the first token no longer exists."""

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
    """Builds the ``Credentials`` for each kind of write. If ``tokens`` is None, the agent has no tokens of its own, and an entry has only
    the token that created it."""

    def __init__(self, tokens: OwnTokens | None) -> None:
        self._tokens = tokens

    def for_node(self) -> Credentials:
        """Returns the tokens for writing the node itself, and for reading its entries in the catalog."""
        return _in_order(self._tokens.for_agent) if self._tokens is not None else ANONYMOUS

    def for_registration(self, entry_token: str, *, is_defined: bool) -> Credentials:
        """Returns the tokens for a registration. ``entry_token`` is the token that created it, or empty. ``is_defined`` means that it comes
        from a file or another source, such as Docker."""
        tokens = self._tokens
        if tokens is None:
            return _in_order(entry_token, "", is_bound=bool(entry_token))
        first = entry_token or (tokens.for_definitions if is_defined else tokens.for_requests)
        return _in_order(first, tokens.for_agent, tokens.for_requests, is_bound=bool(entry_token))

    def for_check(self, entry_token: str, service_token: str, *, is_defined: bool) -> Credentials:
        """Returns the tokens for a check that is written without its service. Falling back is safe, because the agent has authorized each
        request that created or changed the check."""
        first = self.for_registration(entry_token, is_defined=is_defined).secrets[0]
        return _in_order(first, *self.for_removal(service_token).secrets)

    def for_removal(self, entry_token: str) -> Credentials:
        tokens = self._tokens
        return _in_order(entry_token, tokens.for_agent, tokens.for_requests) if tokens is not None else _in_order(entry_token, "")


def _in_order(*secrets: str, is_bound: bool = False) -> Credentials:
    """Returns the distinct secrets in order. Empty ones are skipped, except the last: without a default token, the anonymous token is tried
    last."""
    distinct = dict.fromkeys((*filter(None, secrets), secrets[-1]))
    return Credentials(tuple(distinct), is_bound)
