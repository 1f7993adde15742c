"""What the response of a route may depend on (docs/design/gateway.md#last-responses). Each method is a ``Route.version``."""

from rostra.common.hints import CHECKS, EVENTS
from rostra.gateway.api.base.upstreams import Backends
from rostra.gateway.http.request import Request
from rostra.gateway.http.request_token import token_in


class Versions:
    """Each method returns a value that changes before its data does, or None if only a call can tell."""

    def __init__(self, backends: Backends) -> None:
        self._backends = backends

    def constant(self, _request: Request) -> object:
        """Data that never changes in this process."""
        return True

    def members(self, _request: Request) -> object:
        """The members of both gossip pools."""
        return self._backends.members_version()

    def local_services(self, _request: Request) -> object:
        return self._backends.local_version()

    def local_checks(self, _request: Request) -> object:
        return self._backends.local_version(CHECKS)

    def local_health(self, request: Request) -> object:
        """The checks of the node, and the services whose ID or name is in the path, with their checks."""
        return self._backends.local_version("", request.tail)

    def events(self, _request: Request) -> object:
        return self._backends.local_version(EVENTS)

    def leader(self, _request: Request) -> object:
        self._backends.reader.mark_used()  # a client agent uses its server's last heartbeat, and an idle one rarely gets any
        return self._backends.leader_version()

    def peers(self, _request: Request) -> object:
        return self._backends.peers_version()

    def catalog(self, _request: Request) -> object:
        """Everything in this server's catalog, including the token's permissions. It is known only while that catalog has every
        acknowledged write."""
        return self._backends.catalog_version()

    def catalog_and_token(self, request: Request) -> object:
        """Like ``catalog``, for a route that needs no permission but a valid token, because a token expires without a commit. It is known
        only if another request has resolved the token."""
        secret, callers = token_in(request.parameters, request.headers), self._backends.callers
        permissions = callers.cached_permissions(secret) if secret and callers is not None else None
        return None if permissions is None or (catalog := self.catalog(request)) is None else (catalog, permissions)
