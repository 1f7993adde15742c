"""Which server a joining node asks, and when it gives up."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from rostra.agent.admission.exchange import AdmissionResponse, Admit, Request, ShowAuthority
from rostra.agent.admission.joining_node import JoiningNode
from rostra.agent.admission.keys import NodeKeys, with_new_authority
from rostra.agent.admission.port import AdmissionPort
from rostra.agent.admission.startup import new_cluster_secrets
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.contexts import server_context
from rostra.common.admission.invitation import Invite
from rostra.common.model.admission import fingerprint_of
from rostra.config import load
from rostra.errors import RostraError
from tests.support.ports import free_port

from ...catalog.conftest import stop

FIRST = new_cluster_secrets("consul.")
PRESENT = with_new_authority(with_new_authority(FIRST))
REQUEST = Admit("secret", 0, "n", "key", "token")
ADMITTED = AdmissionResponse(servers=("a server",))


class Server:
    """Has changed its authority twice. ``admits`` has the requests with a secret."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.number = directory, free_port()
        settings = load(["-server", "-init", "-bind=127.0.0.1", f"-data-dir={directory}/server"], {}).settings
        NodeKeys(settings).store_cluster_secrets(PRESENT, CertificateNames.of("dc1", "consul"))
        tls = server_context(Certificates("tls.internal_rpc", settings.tls.internal_rpc), protocols=(), ask_clients=False)
        self.port = AdmissionPort("127.0.0.1", self.number, tls, self._answer)
        self.shown = AdmissionResponse(authority="".join((PRESENT.authority, *PRESENT.former_authorities)))
        self.decision = ADMITTED
        self.admits: list[Request] = []

    async def _answer(self, request: Request, host: str) -> AdmissionResponse:
        if isinstance(request, ShowAuthority):
            return self.shown
        self.admits.append(request)
        return self.decision

    def joining_node(self, *flags: str, **fields: Any) -> JoiningNode:
        invite = Invite((f"127.0.0.1:{self.number}",), fingerprint_of(FIRST.authority), "secret", False, 0, "dc1", "consul.")
        settings = load(["-bind=127.0.0.1", f"-data-dir={self.directory}", f"-admission-port={self.number}", *flags], {}).settings
        return JoiningNode(settings, replace(invite, **fields))


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[Server]:
    server = Server(tmp_path)
    await server.port.start()
    running = asyncio.create_task(server.port.run())
    yield server
    await stop(running)
    await server.port.stop()


@pytest.mark.ci
@pytest.mark.parametrize("authority", [PRESENT.authority, *PRESENT.former_authorities], ids=["present", "former", "first"])
async def test_an_invitation_outlives_its_authority_and_its_addresses(server: Server, authority: str) -> None:
    dead = (f"127.0.0.2:{server.number}",)
    joining_node = server.joining_node("-retry-join=127.0.0.1", addresses=dead, fingerprint=fingerprint_of(authority))
    assert await joining_node.finds_cluster()
    assert await joining_node.try_once(REQUEST) == ADMITTED


async def test_a_server_that_awaits_its_first_tokens_is_no_cluster_and_is_not_asked(server: Server) -> None:
    server.shown = replace(server.shown, is_new=True)
    assert not await server.joining_node().finds_cluster()
    assert (await server.joining_node().try_once(REQUEST), server.admits) == (None, [])


@pytest.mark.ci
async def test_it_waits_unless_the_refusal_is_final(server: Server) -> None:
    server.decision = AdmissionResponse(error="a living node has the name")
    assert await server.joining_node().try_once(REQUEST) is None
    with pytest.raises(RostraError, match="the invitation expired on 1970"):
        await server.joining_node(expires_s=1).try_once(REQUEST)
    server.decision = AdmissionResponse(error="revoked", is_final=True)
    with pytest.raises(RostraError, match="revoked"):
        await server.joining_node().try_once(REQUEST)


@pytest.mark.ci
async def test_another_cluster_ends_the_search_only_if_nothing_else_is_left(server: Server) -> None:
    other = {"fingerprint": bytes(32)}
    with pytest.raises(RostraError, match="a server of another cluster"):
        await server.joining_node(**other).finds_cluster()
    assert await server.joining_node("-retry-join=127.0.0.1", **other).try_once(REQUEST) is None
    assert (
        await server.joining_node(addresses=(f"127.0.0.1:{server.number}", f"127.0.0.2:{server.number}"), **other).try_once(REQUEST) is None
    )
    with pytest.raises(RostraError, match="a server of another cluster"):
        await server.joining_node(**other).try_once(REQUEST)
    assert server.admits == []
