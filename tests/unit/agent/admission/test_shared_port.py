"""One host can run the gossip of one server and the catalog of another, which both use the admission port."""

import asyncio
import socket
from pathlib import Path

import pytest

from rostra.agent.admission import referral
from rostra.agent.admission.exchange import Referred, ShowAuthority, send_request
from rostra.agent.tls.contexts import server_context
from rostra.errors import AddressTaken
from rostra.v1.processes_pb2 import NodeProcess

from .port_server import NAMES, Server

HOST = "127.0.0.1"


async def test_a_catalog_takes_the_port_from_a_referral(tmp_path: Path) -> None:
    server = Server(tmp_path)
    tls = server_context(server.certificates, protocols=(), ask_clients=False)
    elsewhere = NodeProcess(roles=["catalog"], has_started=True, state="running", advertise_address="127.0.0.2")
    catalog = referral.CatalogPort(HOST, server.number, tls, server._answer, HOST)
    tasks = [asyncio.create_task(referral.Referral(HOST, server.number, tls, HOST, lambda: [elsewhere]).run())]
    try:
        await asyncio.sleep(0)  # the referral binds in its first step
        with pytest.raises(Referred):
            await send_request(server.address, server.trust, NAMES.server, ShowAuthority())
        await catalog.start()
        tasks.append(asyncio.create_task(catalog.run()))
        assert (await send_request(server.address, server.trust, NAMES.server, ShowAuthority())).authority
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await catalog.stop()


async def test_a_port_of_another_program_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(referral, "RELEASE_WINDOW_S", 0.1)
    server = Server(tmp_path)
    tls = server_context(server.certificates, protocols=(), ask_clients=False)
    with socket.create_server((HOST, server.number)), pytest.raises(AddressTaken, match="admission port: cannot listen"):
        await referral.CatalogPort(HOST, server.number, tls, server._answer, HOST).start()
