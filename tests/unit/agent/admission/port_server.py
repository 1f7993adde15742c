"""An admission port that records its requests."""

from pathlib import Path
from typing import Any

from msgspec.structs import replace

from rostra.agent.admission import port
from rostra.agent.admission.exchange import AdmissionResponse, Renew, Request, send_request
from rostra.agent.admission.handler import AdmissionHandler
from rostra.agent.admission.keys import NodeKeys, new_authority
from rostra.agent.tls.authority import KeyPair
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.contexts import server_context
from rostra.common.net.client_tls import client_context
from rostra.config import load
from tests.support.ports import free_port

NAMES = CertificateNames.of("dc1", "consul")


class Server:
    """``requests`` has all that the port has got. It shows ``shown`` as its authority, if that is set."""

    admissions = reports = None
    is_new = False

    def __init__(self, directory: Path) -> None:
        self.settings = settings = load(["-server", "-init", "-bind=127.0.0.1", f"-data-dir={directory}"], {}).settings
        self.keys, self.authority = NodeKeys(settings), new_authority()
        self.keys.store_authority(self.authority)
        self.keys.certify_server(NAMES)
        self.certificates = Certificates("tls.internal_rpc", settings.tls.internal_rpc)
        self.number = free_port()
        self.address = f"127.0.0.1:{self.number}"
        self.port = port.AdmissionPort(
            "127.0.0.1", self.number, server_context(self.certificates, protocols=(), ask_clients=False), self._answer
        )
        self.requests: list[Request] = []
        self.shown = ""
        self.trust = client_context(authorities=self.authority.certificate.decode())
        self._office = AdmissionHandler(self, self.keys, NAMES)

    async def check_renewal(self, node: str, secret: str) -> None:
        pass

    async def _answer(self, request: Request, host: str) -> AdmissionResponse:
        self.requests.append(request)
        return AdmissionResponse(authority=self.shown) if self.shown else await self._office.handle(request, host)

    async def renew(self, **fields: Any) -> AdmissionResponse:
        return await send_request(
            self.address, self.trust, NAMES.server, replace(Renew("n", self.keys.public_key().decode(), ""), **fields)
        )

    def pose_with(self, pair: KeyPair) -> None:
        self.keys.directory.certificate.write_bytes(pair.certificate)
        self.keys.directory.key.write_bytes(pair.key)
        self.certificates.material = self.certificates.read()
