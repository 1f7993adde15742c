"""Registration without an agent, against servers with scripted responses."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import grpc
import pytest
from grpc import aio

from rostra.client import CRITICAL, PASSING, WARNING, BadSetting, Check, ClientError, Forbidden, NotReachable, Refused, Service
from rostra.client.stream import registered
from rostra.v1 import catalog_pb2
from rostra.v1.registration_pb2 import RegisterProgramRequest, RegisterProgramResponse
from rostra.v1.registration_pb2_grpc import RegistrationServiceServicer, add_RegistrationServiceServicer_to_server

WEB = Service("web", port=80, tags=["v1"], meta={"a": "b"}, weight=3, checks=[Check(id="queue", status=PASSING)])


class Server(RegistrationServiceServicer):
    """``judge`` says how a message ends: by a response (None), by an error, or by none of both (``SILENT``)."""

    def __init__(self, path: Path) -> None:
        self.address = f"unix://{path}"
        self.heard: list[RegisterProgramRequest] = []
        self.metadata: dict[str, Any] = {}
        self.judge: Callable[[RegisterProgramRequest], Any] = lambda request: None
        self.next_within_ms = 60_000
        self._news = asyncio.Event()

    async def hears(self, count: int) -> None:
        """Returns when that many messages have come."""
        async with asyncio.timeout(60):
            while len(self.heard) < count:
                self._news.clear()
                await self._news.wait()

    async def RegisterProgram(self, requests: Any, context: Any) -> AsyncIterator[RegisterProgramResponse]:  # noqa: N802
        self.metadata = dict(context.invocation_metadata())
        async for request in requests:
            self.heard.append(request)
            self._news.set()
            outcome = self.judge(request)
            if outcome is SILENT:
                await asyncio.Event().wait()
            if outcome is not None:
                await context.abort(outcome, "because")
            yield RegisterProgramResponse(index=1, next_within_ms=self.next_within_ms)
            if request.leaves:
                return


SILENT = object()


@pytest.fixture
async def servers(tmp_path: Path) -> AsyncIterator[list[Server]]:
    async with AsyncExitStack() as stack:
        found = [Server(tmp_path / name) for name in "ab"]
        for server in found:
            listener = aio.server()
            add_RegistrationServiceServicer_to_server(server, listener)
            listener.add_insecure_port(server.address.replace("//", ""))
            await listener.start()
            stack.push_async_callback(listener.stop, None)
        yield found


@pytest.fixture
def server(servers: list[Server]) -> Server:
    return servers[0]


async def test_the_block_is_the_time_in_the_catalog(server: Server) -> None:
    async with registered(WEB, server.address, grace=5, token="secret", datacenter="dc2") as program:
        (first,) = server.heard
        asked = first.registration
        assert (first.grace_ms, first.header.datacenter, server.metadata["x-consul-token"]) == (5000, "dc2", "secret")
        assert asked.node.name == program.node == f"{socket.gethostname().partition('.')[0]}-{asked.node.id[:8]}"
        assert asked.node.address == "127.0.0.1"
        assert (asked.service.name, asked.service.port, asked.service.tags, asked.service.weights.passing) == ("web", 80, ["v1"], 3)
        assert [(check.check_id, check.status) for check in asked.checks] == [("queue", catalog_pb2.HEALTH_STATUS_PASSING)]
    assert [request.leaves for request in server.heard] == [False, True]
    with pytest.raises(ClientError, match="async with"):
        await program.report("queue", PASSING)


async def test_it_reports_before_the_server_expects_it_and_says_only_what_is_new(server: Server) -> None:
    server.next_within_ms = 10
    async with registered(WEB, server.address) as program:
        await server.hears(4)
        assert not any(request.HasField("registration") for request in server.heard[1:])
        await program.report("queue", WARNING, "slow")
        (check,) = next(request.registration for request in reversed(server.heard) if request.HasField("registration")).checks
        assert (check.status, check.output) == (catalog_pb2.HEALTH_STATUS_WARNING, "slow")
    assert len({request.registration.node.id for request in server.heard if request.HasField("registration")}) == 1


@pytest.mark.parametrize("fault", [SILENT, grpc.StatusCode.UNAVAILABLE])
async def test_a_server_that_fails_is_left_for_the_next_one(servers: list[Server], fault: Any) -> None:
    for server in servers:
        server.next_within_ms = 10
    async with registered(WEB, [server.address for server in servers], grace=4.5):
        used, other = sorted(servers, key=lambda server: not server.heard)
        used.judge = lambda request: fault
        await other.hears(1)
        assert other.heard[0].registration == used.heard[0].registration


@pytest.mark.parametrize(("code", "error"), [(grpc.StatusCode.PERMISSION_DENIED, Forbidden), (grpc.StatusCode.INVALID_ARGUMENT, Refused)])
async def test_a_refusal_is_raised_at_once(server: Server, code: Any, error: type[Exception]) -> None:
    server.judge = lambda request: code
    with pytest.raises(error, match="because"):
        async with registered(WEB, server.address):
            raise AssertionError


@pytest.mark.ci
async def test_a_name_that_is_taken_is_tried_again(server: Server) -> None:
    server.judge = lambda request: grpc.StatusCode.FAILED_PRECONDITION if len(server.heard) < 3 else None
    async with registered(WEB, server.address):
        assert len(server.heard) == 3
    server.judge = lambda request: grpc.StatusCode.FAILED_PRECONDITION
    with pytest.raises(Refused, match="because"):
        async with registered(WEB, server.address, timeout=3):
            raise AssertionError


async def test_without_a_server_the_time_limit_counts(tmp_path: Path) -> None:
    with pytest.raises(NotReachable, match=r"unix://.*none: "):
        async with registered(WEB, f"unix://{tmp_path}/none", timeout=0.3):
            raise AssertionError


async def test_a_change_that_is_refused_does_not_end_the_registration(server: Server) -> None:
    async with registered(WEB, server.address) as program:
        server.judge = lambda request: grpc.StatusCode.INVALID_ARGUMENT if request.registration.service.port == 81 else None
        with pytest.raises(Refused):
            await program.update(Service("web", port=81, checks=WEB.checks))
        with pytest.raises(ValueError, match="range"):
            await program.update(Service("web", port=-1, checks=WEB.checks))
        await program.report("queue", CRITICAL)
        assert server.heard[-1].registration.service.port == 80


async def test_what_no_agent_does_is_refused_before_anything_is_sent(server: Server) -> None:
    for check in (Check(ttl=5), Check(http="http://127.0.0.1"), Check(more={"Notes": "x"})):
        with pytest.raises(BadSetting, match="no agent runs it"):
            registered(Service("web", checks=[check]), server.address)
    with pytest.raises(BadSetting, match="ftp"):
        registered(WEB, "ftp://127.0.0.1")
    async with registered(WEB, server.address) as program:
        with pytest.raises(BadSetting, match="no check"):
            await program.report("other", PASSING)
        with pytest.raises(BadSetting, match="keep its checks"):
            await program.update(Service("web"))


@pytest.mark.parametrize(("first", "reported"), [(PASSING, CRITICAL), (CRITICAL, PASSING)])
async def test_a_refused_report_never_leaves_a_check_passing(server: Server, first: Any, reported: Any) -> None:
    async with registered(Service("web", checks=[Check(id="queue", status=first)]), server.address) as program:
        server.judge = lambda request: grpc.StatusCode.PERMISSION_DENIED if len(server.heard) == 2 else None
        with pytest.raises(Forbidden):
            await program.report("queue", reported, "may be too large")
        await server.hears(3)
        (check,) = server.heard[2].registration.checks
        assert (check.status, check.output) == (catalog_pb2.HEALTH_STATUS_CRITICAL, "")


async def test_a_report_that_timed_out_is_still_sent_after_a_refusal(server: Server) -> None:
    async with registered(WEB, server.address) as program:
        server.judge = lambda request: grpc.StatusCode.PERMISSION_DENIED if len(server.heard) == 2 else None
        with pytest.raises(NotReachable):
            await program.report("queue", WARNING, timeout=0)
        await server.hears(3)
        assert server.heard[2].registration.checks[0].status == catalog_pb2.HEALTH_STATUS_WARNING


@pytest.mark.parametrize(("given", "expected"), [("client_cert", b"both"), ("client_key", None)])
async def test_grpc_never_gets_half_of_a_key_pair(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, given: str, expected: bytes | None
) -> None:
    """gRPC would abort the process."""
    (tmp_path / "file").write_bytes(b"both")
    credentials = Mock(side_effect=BadSetting("ends before connecting"))
    monkeypatch.setattr(grpc, "ssl_channel_credentials", credentials)
    with pytest.raises(BadSetting):
        async with registered(WEB, "https://127.0.0.1:1", address="127.0.0.1", **{given: tmp_path / "file"}):
            raise AssertionError
    credentials.assert_called_with(None, expected, expected)


@pytest.mark.parametrize("empty", ["client_cert", "client_key"])
async def test_an_empty_half_of_a_key_pair_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, empty: str) -> None:
    files = {name: tmp_path / name for name in ("client_cert", "client_key")}
    for name, file in files.items():
        file.write_text("" if name == empty else "content")
    monkeypatch.setattr(grpc, "ssl_channel_credentials", Mock(side_effect=BadSetting("ends before connecting")))
    with pytest.raises(BadSetting, match=f"{empty} is empty"):
        async with registered(WEB, "https://127.0.0.1:1", address="127.0.0.1", **files):
            raise AssertionError


async def test_a_check_without_an_id_keeps_its_name(server: Server) -> None:
    async with registered(Service("web", checks=[Check(name="disk"), Check()]), server.address):
        assert [check.name for check in server.heard[0].registration.checks] == ["disk", "Service 'web' check"]


@pytest.mark.parametrize("address", ["", "127.0.0.1"])
async def test_the_server_learns_whether_the_user_gave_the_address(server: Server, address: str) -> None:
    async with registered(WEB, server.address, address=address):
        assert (server.heard[0].registration.node.address, server.heard[0].address_is_detected) == ("127.0.0.1", not address)
