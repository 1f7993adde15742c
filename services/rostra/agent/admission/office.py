"""Answers the requests at the admission port. The catalog decides, and this module signs. It never signs a server's name."""

from __future__ import annotations

import logging
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from prometheus_client import Counter

from rostra.agent.admission.exchange import Admit, Answer, Renew, Request, ShowAuthority
from rostra.agent.admission.keys import NodeKeys
from rostra.agent.tls.authority import certify, key_digest, read_public_key
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.material import utc_now
from rostra.common.model.addresses import host_port
from rostra.common.rpc.caller import CLIENT
from rostra.common.rpc.failed_logins import FailureLimit
from rostra.errors import BadRequest, Conflict, PermissionDenied, RostraError

if TYPE_CHECKING:
    from rostra.catalog.role import CatalogRole

log = logging.getLogger("rostra.agent")

MAX_FAILURES: Final = 30
FAILURES_PER_S: Final = 2.0
"""Refused requests from one address: so many at once, and then at this rate."""
_HOST_NAME: Final = re.compile(r"(\*\.)?[a-z0-9_-]+(\.[a-z0-9_-]+)*\.?")

_REQUESTS: Final = Counter("rostra_admission_requests", "Requests to admit a node or to renew its certificate", ["kind", "outcome"])


class Office:
    """``keys`` has the authority of this server."""

    def __init__(self, catalog: CatalogRole, keys: NodeKeys, names: CertificateNames) -> None:
        self._catalog = catalog
        self._keys = keys
        self._names = names
        self._servers_name = re.compile(rf"(.*\.)?(server|\*)\.[^.]+\.{re.escape(names.server.split('.', 2)[2])}\.?")
        """Of any datacenter."""
        self._failures = FailureLimit(MAX_FAILURES, FAILURES_PER_S, "too many refused requests from this address")

    async def answer(self, request: Request, host: str) -> Answer:
        """Runs in a task of its own."""
        kind = "admit" if isinstance(request, Admit) else "renew"
        CLIENT.set(host)
        try:
            if isinstance(request, ShowAuthority):
                return Answer(authority=self._keys.folder.authority.read_text())
            async with self._failures.attempt(host, request):
                answer = await (self._admit(request, host) if isinstance(request, Admit) else self._renew(request))
        except (BadRequest, Conflict, PermissionDenied) as error:
            _REQUESTS.labels(kind, "refused").inc()
            return Answer(error=str(error), is_final=True)
        except (RostraError, OSError) as error:
            _REQUESTS.labels(kind, "failed").inc()
            return Answer(error=str(error))
        _REQUESTS.labels(kind, "granted").inc()
        return answer

    async def _admit(self, request: Admit, host: str) -> Answer:
        admissions = self._catalog.admissions
        if admissions is None:
            raise PermissionDenied("this cluster has no invitations")
        key = key_digest(read_public_key(request.key.encode()))  # a bad key must not use the invitation
        terms = await admissions.admit(request.invitation, request.expires_s, request.node, request.token, key=key, host=host)
        log.info("admitted a node", extra={"node": request.node, "as": "server" if terms.for_servers else "client", "from": host})
        servers = tuple(host_port(server.address, server.port) for server in admissions.servers())
        if terms.for_servers:
            return Answer(heritage=self._keys.heritage(), servers=servers)
        authority, certificate = self._sign(request.key)
        return Answer(authority=authority, certificate=certificate, gossip_keys=self._keys.gossip_keys(), servers=servers)

    async def _renew(self, request: Renew) -> Answer:
        await self._catalog.check_renewal(request.node, request.token)
        for name in request.names:
            if not _HOST_NAME.fullmatch(name.lower()) or self._servers_name.fullmatch(name.lower()):
                raise BadRequest(f"auto_encrypt.dns_san: {name[:255]!r} is no host name, or could be taken for a server's", field="dns_san")
        authority, certificate = self._sign(request.key, request.names, request.addresses)
        return Answer(authority=authority, certificate=certificate)

    def _sign(self, key: str, names: Sequence[str] = (), addresses: Sequence[str] = ()) -> tuple[str, str]:
        """Returns the authority, and a client's certificate."""
        authority, public = self._keys.authority(), read_public_key(key.encode())
        names, addresses = [self._names.client, "localhost", *names], ["127.0.0.1", "::1", *addresses]
        signed = certify(authority, "client", public, utc_now(), self._keys.lifetime, names, addresses)
        return authority.certificate.decode(), signed.decode()
