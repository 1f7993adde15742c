"""A listener of a cluster with admission, with real connections and a real catalog."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from datetime import timedelta
from pathlib import Path
from typing import Any

import grpc
import pytest
from grpc import aio
from prometheus_client import REGISTRY

from rostra.agent.listeners.member_check import MemberCheck
from rostra.agent.tls.authority import KeyPair, certify, key_digest, make_authority, make_key, public_part, read_public_key
from rostra.agent.tls.certificates import Certificates
from rostra.agent.tls.credentials import server_credentials
from rostra.agent.tls.material import utc_now
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.listener.who_may_call import ListenerKind
from rostra.common.model.access import AccessKind, AdmitNode, Membership, NodeIdentity, RemoveAccess, Token
from rostra.common.model.admission import LINK_HOST, NODE_URI, node_accessor
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.status import error_from_rpc
from rostra.config.settings import TlsSettings
from rostra.errors import NoLeader, NoServers, PermissionDenied, RostraError
from tests.support.ports import Ports

from ...catalog.acl.acl_catalog import check_rules, start
from ...catalog.conftest import World, stop

OLD, NEW = make_authority(utc_now(), 100), make_authority(utc_now(), 100)
SERVER, CLIENT = "server.dc1.consul", "client.dc1.consul"


def certificate(authority: KeyPair, name: str, node: str = "", key: bytes = b"") -> KeyPair:
    key, uri = key or make_key(), NODE_URI + node if node else ""
    return KeyPair(certify(authority, "server", read_public_key(public_part(key)), utc_now(), timedelta(days=1), [name], uri=uri), key)


class Port:
    """``Once`` answers at once, ``Wait`` never, and ``Flood`` sends without end. ``open`` counts the calls of the last two."""

    def __init__(self, world: World, directory: Path, stack: AsyncExitStack) -> None:
        self.world = world
        self.open = self.asked = 0
        self.failure: RostraError | None = None
        """What the catalog answers instead."""
        self._directory, self._stack = directory, stack
        self.own = certificate(NEW, SERVER)
        for name, content in (("ca", NEW.certificate + OLD.certificate), ("cert", self.own.certificate), ("key", self.own.key)):
            (directory / name).write_bytes(content)
        files = {"ca_file": f"{directory}/ca", "cert_file": f"{directory}/cert", "key_file": f"{directory}/key", "ca_path": ""}
        self._certificates = Certificates("tls.internal_rpc", TlsSettings(**files, tls_min_version="TLSv1_2", verify_incoming=True))
        self._address = f"127.61.0.2:{Ports.free('127.61.0.2').server}"

    async def start(self) -> None:
        methods = {
            "/test.Port/Once": grpc.unary_unary_rpc_method_handler(self._once),
            "/test.Port/Wait": grpc.unary_unary_rpc_method_handler(self._wait),
            "/test.Port/Flood": grpc.unary_stream_rpc_method_handler(self._flood),
        }
        check = MemberCheck(self._certificates, SERVER, self._ask, poll_interval_s=0.01)
        credentials = server_credentials(self._certificates, ask_clients=True)
        for part in (
            check,
            GrpcListener("door", [self._address], check.guard(Handlers(methods), ListenerKind.SERVER_PORT), {}, credentials),
        ):
            await part.start()
            self._stack.push_async_callback(part.stop)

    async def connect(self, caller: KeyPair) -> aio.Channel:
        shown = grpc.ssl_channel_credentials(NEW.certificate, caller.key, caller.certificate)
        return await self._stack.enter_async_context(connect(self._address, shown, SERVER))

    async def waiting(self, caller: KeyPair) -> tuple[aio.Channel, Any]:
        channel, before = await self.connect(caller), self.open
        call = channel.unary_unary("/test.Port/Wait")(b"")
        await self.world.until(lambda: self.open > before)
        return channel, call

    async def polls_again(self) -> None:
        asked = self.asked
        await self.world.until(lambda: self.asked > asked + 4)

    async def admit(self, node: str, holder: KeyPair | None, *, is_server: bool = False, is_link: bool = False) -> None:
        """Without a holder, as version 0.3 did."""
        membership = holder and Membership(is_server=is_server, is_link=is_link, key=key_digest(read_public_key(public_part(holder.key))))
        token = Token(node_accessor(node), str(uuid.uuid4()), node_identities=(NodeIdentity(node, "dc1"),), membership=membership)
        old = self.world.role.driver.state.store.access.member(node)
        await self.world.role.writes.write(AdmitNode(token, "", old.modify_index if old else 0))

    async def remove(self, node: str) -> None:
        await self.world.role.writes.write(RemoveAccess(AccessKind.TOKEN, node_accessor(node)))

    def drop_old_authority(self) -> None:
        (self._directory / "ca").write_bytes(NEW.certificate)
        self._certificates.material = self._certificates.read()

    async def _ask(self, ask: Callable[[aio.Channel], Awaitable[Any]]) -> Any:
        self.asked += 1
        if self.failure is not None:
            raise self.failure
        return await ask(self.world.channel)

    async def _once(self, request: bytes, context: Any) -> bytes:
        return b"served"

    async def _wait(self, request: bytes, context: Any) -> None:
        self.open += 1
        try:
            await asyncio.Event().wait()
        finally:
            self.open -= 1

    async def _flood(self, request: bytes, context: Any) -> AsyncIterator[bytes]:
        self.open += 1
        try:
            while True:
                yield bytes(100_000)
        finally:
            self.open -= 1


@pytest.fixture
async def port(tmp_path: Path) -> AsyncIterator[Port]:
    world = await start(AccessSettings(check_rules=check_rules))
    async with AsyncExitStack() as stack:
        stack.push_async_callback(stop, world.task)
        port = Port(world, tmp_path, stack)
        await port.start()
        yield port


async def end_of(call: Any) -> RostraError | None:
    try:
        await asyncio.wait_for(call, 60)
    except aio.AioRpcError as error:
        return error_from_rpc(error)
    return None


async def refusal(channel: aio.Channel) -> RostraError | None:
    return await end_of(channel.unary_unary("/test.Port/Once")(b""))


def refused() -> float:
    return REGISTRY.get_sample_value("rostra_door_refused_total", {"door": "server port", "service": "test.Port", "method": "Once"}) or 0


async def test_the_key_of_a_link_never_counts_as_that_of_a_node(port: Port) -> None:
    link = certificate(NEW, LINK_HOST, "link-east")
    await port.admit("link-east", link, is_link=True)
    assert "read-only" in str(await refusal(await port.connect(link)))
    assert "revoked" in str(await refusal(await port.connect(certificate(NEW, LINK_HOST, "link-east"))))
    for node in ("link-east", ""):  # without as_link
        assert isinstance(await refusal(await port.connect(certificate(NEW, CLIENT, node, link.key))), PermissionDenied)


@pytest.mark.ci
async def test_a_certificate_that_names_a_node_needs_the_key_of_its_record(port: Port) -> None:
    member, before = certificate(NEW, CLIENT, "a"), refused()
    await port.admit("a", member)
    await port.admit("older", None)
    for accepted in (member, certificate(NEW, CLIENT, "older"), certificate(NEW, CLIENT), certificate(NEW, SERVER, "new-server")):
        assert await refusal(await port.connect(accepted)) is None
    for other in (certificate(NEW, CLIENT, "a"), certificate(NEW, CLIENT, "b"), certificate(NEW, CLIENT, "b", member.key)):
        error = await refusal(await port.connect(other))
        assert isinstance(error, PermissionDenied)
        assert "was removed from the cluster" in str(error)
    assert refused() == before + 3


async def test_a_certificate_without_a_node_needs_its_key_in_a_record_when_all_have_renewed(port: Port) -> None:
    staying, removed = certificate(NEW, CLIENT), certificate(NEW, CLIENT)
    await port.admit("a", None)
    (_, own), (_, other) = await port.waiting(staying), await port.waiting(removed)
    await port.admit("a", staying)
    assert isinstance(await end_of(other), PermissionDenied)
    await port.polls_again()
    assert not own.done()


@pytest.mark.ci
@pytest.mark.parametrize("is_replaced", [False, True])
async def test_the_calls_of_a_former_member_end_also_if_it_does_not_read(port: Port, is_replaced: bool) -> None:
    gone, staying = certificate(NEW, CLIENT, "a"), certificate(NEW, CLIENT, "b")
    await port.admit("a", gone)
    await port.admit("b", staying)
    (channel, blocked), (_, other) = await port.waiting(gone), await port.waiting(staying)
    flood = channel.unary_stream("/test.Port/Flood")(b"")
    assert await flood.read()
    await (port.admit("a", certificate(NEW, CLIENT)) if is_replaced else port.remove("a"))
    await port.world.until(lambda: port.open == 1)

    async def read_all() -> None:
        while await flood.read() is not aio.EOF:
            pass

    assert [type(each) for each in (await end_of(blocked), await end_of(read_all()), await refusal(channel))] == [PermissionDenied] * 3
    assert not other.done()


@pytest.mark.ci
async def test_only_members_keep_a_connection_of_a_former_authority(port: Port) -> None:
    server, client, older = certificate(OLD, SERVER), certificate(OLD, CLIENT, "client"), certificate(OLD, CLIENT)
    await port.admit("server", server, is_server=True)
    await port.admit("client", client)
    await port.admit("older", older)
    await port.admit("keyless", None)
    members = (server, client, older, certificate(OLD, SERVER, key=port.own.key), certificate(NEW, SERVER))
    others = (
        certificate(OLD, SERVER),
        certificate(OLD, CLIENT),
        certificate(OLD, CLIENT, "keyless"),
        certificate(OLD, SERVER, key=client.key),
    )
    staying, ending = [await port.waiting(each) for each in members], [await port.waiting(each) for each in others]
    idle = await port.connect(certificate(OLD, SERVER))
    assert await refusal(idle) is None

    port.drop_old_authority()
    assert [type(await end_of(call)) for _, call in ending] == [PermissionDenied] * len(others)
    await port.polls_again()
    assert isinstance(await refusal(idle), PermissionDenied)
    assert [(call.done(), await refusal(channel)) for channel, call in staying] == [(False, None)] * len(members)


@pytest.mark.ci
async def test_a_catalog_that_may_lag_has_the_caller_try_again(port: Port) -> None:
    member, joining_node = certificate(NEW, CLIENT, "a"), certificate(NEW, CLIENT, "b")
    await port.admit("a", member)
    port.world.consensus.lead(0)
    await port.world.until(lambda: not port.world.role.leadership.current.is_leader)
    assert await refusal(await port.connect(member)) is None
    channel = await port.connect(joining_node)
    assert isinstance(await refusal(channel), NoLeader)
    port.world.consensus.lead(2, here=True)
    await port.admit("b", joining_node)
    assert await refusal(channel) is None


async def test_while_the_catalog_is_silent_its_last_decision_counts(port: Port) -> None:
    member, second = certificate(NEW, CLIENT, "a"), certificate(NEW, CLIENT, "b")
    await port.admit("a", member)
    await port.admit("b", second)
    (_, call), (_, of_former) = await port.waiting(member), await port.waiting(certificate(OLD, SERVER))
    port.failure = NoServers()
    port.drop_old_authority()
    assert await end_of(of_former) is not None
    await port.polls_again()
    assert not call.done()
    assert await refusal(await port.connect(certificate(NEW, SERVER))) is None
    assert isinstance(await refusal(await port.connect(second)), NoLeader)
