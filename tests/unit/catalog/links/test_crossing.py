"""What crosses a link: two real catalogs, with a socket between them that records all requests."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack, ExitStack, suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from google.protobuf.message_factory import GetMessageClass
from grpc import aio
from msgspec.structs import replace
from prometheus_client import REGISTRY

from rostra.agent.listeners.link_calls import accepting_marks
from rostra.catalog.links import watch_filter
from rostra.catalog.links.channel import LinkChannel
from rostra.catalog.links.incoming import IncomingCalls
from rostra.common.listener.forward import SERVICES
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.listener.link_rules import FIELDS, LINK_METHODS, LINK_TOPICS
from rostra.common.model.access import AccessKind, AdmitNode, Link, Membership, NodeIdentity, Policy, RemoveAccess, SetAccess, Token, digest
from rostra.common.model.admission import LINK_DATACENTER, node_accessor
from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.queries import PreparedQuery, QueryFailover, ServiceQuery, SetQuery
from rostra.common.model.servers import Datacenter
from rostra.common.rpc.caller import CLIENT, LINK_KEY, TOKEN, acting_for
from rostra.common.rpc.channels import MetadataChannel, connect
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.hello import make_hello
from rostra.common.rpc.status import error_from_rpc
from rostra.common.tracing.steps import STEP, Step
from rostra.errors import BadRequest, Busy, NotReady, PermissionDenied, RostraError, Unavailable, UnknownToken
from rostra.v1 import catalog_stream_pb2 as pb
from rostra.v1.catalog_pb2 import ListServicesRequest, WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.v1.queries_pb2 import ExecuteQueryRequest
from rostra.v1.queries_pb2_grpc import QueryServiceStub

from .. import guarded
from ..conftest import World, stop
from ..fake_consensus_servicer import IDENTITY
from ..guarded import MANAGEMENT

MEMBER, KEY, MAX_CALLS = "link-east", b"k" * 32, 4
ID, LINK_SECRET = "12121212-0000-4000-8000-000000000001", "12121212-0000-4000-8000-000000000002"
READS_ALL = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
READS_WEB = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'
METHODS = {f"/{service.full_name}/{method.name}": method for service in SERVICES.values() for method in service.methods}
BLOCKING = {"wait_index": 1 << 40}


class Linked:
    """``channel`` has the reader's filter, and ``raw`` bypasses it. ``arrived`` has the requests and metadata that the provider got."""

    def __init__(self, reader: World, provider: World, address: str) -> None:
        self.reader = reader
        self.provider = provider
        self.arrived = b""
        self.raw = MetadataChannel(connect(address), LINK_KEY, f"{MEMBER} {KEY.hex()}")
        self.channel = LinkChannel(self.raw, MEMBER, reader.role.access, reader.role._parts.token_watches)
        methods = accepting_marks(provider.role.link_methods(provider.handlers, MAX_CALLS), self._record_metadata).methods
        recording = Handlers({path: self._recording(handler) for path, handler in methods.items()})
        self.listener = GrpcListener("provider", [address], Handlers(), {}, link_handlers=lambda: recording)

    def _record_metadata(self, context: Any) -> bool:
        self.arrived += repr(context.invocation_metadata()).encode()
        return True

    def _recording(self, handler: Any) -> Any:
        def read(data: bytes) -> Any:
            self.arrived += data
            return handler.request_deserializer(data)

        return handler._replace(request_deserializer=read)

    async def set_rules(self, secret: str, rules: str) -> None:
        """Changes the policy of a token from ``guarded.token``."""
        await self.reader.role.writes.write(SetAccess(Policy(secret.replace("f", "d"), "changed", rules=rules)))


@pytest.fixture
async def linked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Linked]:
    monkeypatch.setattr(watch_filter, "CATCH_UP_TIMEOUT_S", 60)
    async with AsyncExitStack() as stack:
        reader, provider = [await guarded.start(guarded.settings(tmp_path)) for _ in range(2)]
        stack.push_async_callback(stop, reader.task)
        stack.push_async_callback(stop, provider.task)
        record = Token(
            node_accessor(MEMBER),
            LINK_SECRET,
            policies=(Link(ID),),
            node_identities=(NodeIdentity(MEMBER, LINK_DATACENTER),),
            membership=Membership(key=KEY, is_edge=True, is_link=True),
        )
        await provider.role.writes.write(SetAccess(Policy(ID, "shared", rules=READS_WEB), create=True))
        await provider.role.writes.write(AdmitNode(record, "", 0))
        await provider.role.writes.write(Registration(Node("n1", "10.0.0.1"), service=Service("billing", "billing")))
        linked = Linked(reader, provider, f"unix:{tmp_path}/door")
        await linked.listener.start()
        stack.push_async_callback(linked.listener.stop)
        stack.push_async_callback(provider.until, lambda: open_calls() is None)
        stack.push_async_callback(linked.channel.close)
        yield linked


async def services(channel: aio.Channel, secret: str, **fields: Any) -> list[str]:
    with acting_for(secret):
        return [each.name for each in (await CatalogServiceStub(channel).ListServices(ListServicesRequest(**fields))).services]


async def error_of(call: Awaitable[Any]) -> RostraError:
    with pytest.raises(aio.AioRpcError) as raised:
        await asyncio.wait_for(call, 60)
    return error_from_rpc(raised.value)


async def first_response(channel: aio.Channel, path: str, request: Any) -> Any:
    method = METHODS[path]
    serde = (type(request).SerializeToString, GetMessageClass(method.output_type).FromString)
    if not method.server_streaming:
        return await channel.unary_unary(path, *serde)(request)
    call = channel.stream_stream(path, *serde)([request]) if method.client_streaming else channel.unary_stream(path, *serde)(request)
    try:
        return await call.read()
    finally:
        call.cancel()


async def watch(channel: aio.Channel, *requests: pb.WatchRequest) -> Any:
    call = CatalogStreamServiceStub(channel).Watch()
    await call.write(pb.WatchRequest(hello=make_hello(IDENTITY, "dns", datacenter="west"), datacenters=True))
    await call.write(pb.WatchRequest(batch=pb.WatchRequests(requests=requests)))
    welcome = await call.read()
    assert welcome.HasField("hello")
    assert not welcome.HasField("datacenters")
    return call


async def next_of(call: Any, content: str) -> Any:
    async with asyncio.timeout(60):
        while not (response := await call.read()).HasField(content):
            pass
    return getattr(response, content)


def subscribe(number: int, token: str, kind: Any = pb.TOPIC_KIND_SERVICES, name: str = "") -> pb.WatchRequest:
    return pb.WatchRequest(subscribe=pb.Subscribe(subscription=number, token=token, topic=pb.Topic(kind=kind, name=name)))


def watch_token(number: int, secret: str) -> pb.WatchRequest:
    return pb.WatchRequest(tokens=pb.WatchTokens(add=[pb.WatchedToken(number=number, secret=secret)]))


def open_calls() -> float | None:
    return REGISTRY.get_sample_value("rostra_link_calls", {"link": "east"})


def is_message(field: Any) -> bool:
    return field.message_type is not None and not field.message_type.GetOptions().map_entry


def test_every_field_of_a_permitted_request_is_classified() -> None:
    waiting, seen = [METHODS[path].input_type for path in LINK_METHODS], set()
    while waiting:
        message = waiting.pop()
        seen.add(message.name)
        kept, cleared = FIELDS[message.name]
        assert sorted([*kept, *cleared]) == sorted(message.fields_by_name), f"decide in link_rules.py what crosses of {message.name}"
        waiting += [field.message_type for field in message.fields if field.name in kept and is_message(field)]
    assert seen == set(FIELDS)


PRIVATE = {"token", "session", "datacenter", "secondary", "traceparent", "near", "agent", "client", "PreparedQuery.id", "NodeIdentity.name"}


def mark(message: Any, secret: str) -> None:
    """Puts the secret into all private fields, and into an unknown field at each level."""
    message.MergeFromString(b"\xfa\x7f" + bytes([len(secret)]) + secret.encode())
    for field in message.DESCRIPTOR.fields:
        if PRIVATE & {field.name, f"{message.DESCRIPTOR.name}.{field.name}"}:
            setattr(message, field.name, secret)
        elif is_message(field) and not field.is_repeated and (field.containing_oneof is None or field.name == "hello"):
            mark(getattr(message, field.name), secret)
    if isinstance(message, pb.Topic):
        message.kind = pb.TOPIC_KIND_NODES


async def test_no_secret_reaches_the_provider_through_any_method(linked: Linked) -> None:
    secret = await guarded.token(linked.reader, READS_ALL)
    TOKEN.set(secret)
    CLIENT.set(secret)
    STEP.set(Step(secret))
    for path, method in METHODS.items():
        request, before = GetMessageClass(method.input_type)(), linked.arrived
        if path in LINK_METHODS:
            mark(request, secret)
            with suppress(aio.AioRpcError):  # some requests lack a required field
                await first_response(linked.channel, path, request)
        else:
            assert isinstance(await error_of(first_response(linked.channel, path, request)), PermissionDenied), path
        assert (linked.arrived != before) == (path in LINK_METHODS), path
    of_token = subscribe(1, secret, pb.TOPIC_KIND_ACCESS, digest(secret).hex())
    kept = pb.WatchRequest(keep=pb.Keep(mark=1, topic=of_token.subscribe.topic))
    nested = pb.WatchRequest(batch=pb.WatchRequests(requests=[subscribe(2, secret)]))
    call = await watch(linked.channel, watch_token(1, secret), of_token, kept, nested, subscribe(3, secret))
    assert (await next_of(call, "snapshot")).subscription == 3
    await call.write(watch_token(2, secret))
    await call.write(subscribe(4, secret))
    assert (await next_of(call, "snapshot")).subscription == 4
    for form in (secret.encode(), digest(secret), digest(secret).hex().encode()):
        assert form not in linked.arrived
    await services(linked.raw, secret)
    assert secret.encode() in linked.arrived, "the recording shows a leak"


@pytest.mark.ci
async def test_only_a_token_of_the_reader_that_reads_everything_may_use_the_link(linked: Linked) -> None:
    for rules, missing in ((READS_WEB, "service:read"), (READS_ALL + ' node "x" { policy = "deny" }', "node:read")):
        assert missing in str(await error_of(services(linked.channel, await guarded.token(linked.reader, rules))))
    assert "node:read" in str(await error_of(services(linked.channel, "")))
    assert isinstance(await error_of(services(linked.channel, await guarded.token(linked.provider, READS_ALL))), UnknownToken)
    assert not linked.arrived
    for secret in (MANAGEMENT, await guarded.token(linked.reader, READS_ALL)):
        assert await services(linked.channel, secret) == ["web"]


async def test_a_refused_token_fails_only_its_own_request_on_a_stream(linked: Linked) -> None:
    keep = pb.WatchRequest(keep=pb.Keep(mark=7, topic=pb.Topic(kind=pb.TOPIC_KIND_SERVICE, name="web")))
    call = await watch(linked.channel, keep, subscribe(1, ""), subscribe(2, ID), watch_token(1, ""))
    assert await next_of(call, "kept") == pb.KeptNotice(mark=7)
    assert "node:read" in (await next_of(call, "ended")).error.message
    assert (await next_of(call, "ended")).error.message == str(UnknownToken())
    assert list((await next_of(call, "tokens")).states) == [pb.TokenState(number=1)]
    await call.write(subscribe(3, MANAGEMENT))
    assert [entry.key for entry in (await next_of(call, "snapshot")).entries] == ["web"]
    await call.write(keep)
    assert (await next_of(call, "kept")).changed_index


@pytest.mark.ci
async def test_an_unknown_token_does_not_block_a_stream_without_a_leader(linked: Linked, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch_filter, "CATCH_UP_TIMEOUT_S", 0.01)
    monkeypatch.setattr(linked.reader.role.access, "_catch_up", asyncio.Event().wait)
    call = await watch(linked.channel, subscribe(1, ID), subscribe(2, MANAGEMENT))
    assert (await next_of(call, "ended")).error.kind == "NoLeader"
    assert (await next_of(call, "snapshot")).subscription == 2


@pytest.mark.ci
async def test_open_calls_end_when_their_token_loses_the_permission(linked: Linked) -> None:
    secret = await guarded.token(linked.reader, READS_ALL)
    blocking = asyncio.ensure_future(services(linked.channel, secret, options=BLOCKING))
    with acting_for(secret):
        instances = CatalogServiceStub(linked.channel).WatchServiceInstances(WatchServiceInstancesRequest(service="web"))
    await instances.read()
    stream = await watch(linked.channel, subscribe(1, secret))
    await next_of(stream, "snapshot")
    await linked.set_rules(secret, READS_ALL + ' operator = "read"')
    await stream.write(subscribe(2, secret))
    await next_of(stream, "snapshot")
    await linked.provider.until(lambda: open_calls() == 3)
    await linked.set_rules(secret, READS_WEB)
    assert "service:read" in str(await error_of(blocking))
    assert "service:read" in str(await error_of(instances.read()))
    assert isinstance(await error_of(next_of(stream, "delta")), NotReady)
    await linked.provider.until(lambda: open_calls() is None)


@pytest.mark.ci
async def test_a_stream_ends_when_a_watched_token_gains_the_permission(linked: Linked) -> None:
    secret = await guarded.token(linked.reader, READS_WEB)
    stream = await watch(linked.channel, watch_token(1, secret))
    await next_of(stream, "tokens")
    await linked.set_rules(secret, READS_ALL)
    assert isinstance(await error_of(next_of(stream, "delta")), NotReady)


@pytest.mark.ci
async def test_a_call_ends_when_its_token_expires(linked: Linked) -> None:
    policy = (await guarded.token(linked.reader, READS_ALL)).replace("f", "d")
    expires_ns = time.time_ns() + 3600 * 10**9
    token = Token(ID, LINK_SECRET, policies=(Link(policy),), expiration_time_ns=expires_ns)
    await linked.reader.role.writes.write(SetAccess(token, create=True))
    linked.reader.role.access.clock_ns = lambda: expires_ns - 10**7
    blocking = asyncio.ensure_future(services(linked.channel, LINK_SECRET, options=BLOCKING))
    await linked.provider.until(lambda: open_calls() == 1)
    linked.reader.role.access.clock_ns = lambda: expires_ns + 1
    assert isinstance(await error_of(blocking), UnknownToken)


@pytest.mark.ci
async def test_a_closed_channel_fails_its_streams_instead_of_ending_them(linked: Linked) -> None:
    with acting_for(MANAGEMENT):
        instances = CatalogServiceStub(linked.channel).WatchServiceInstances(WatchServiceInstancesRequest(service="web"))
    await instances.read()
    stream = await watch(linked.channel)
    await linked.channel.close()
    for call in (instances.read(), next_of(stream, "delta")):
        assert isinstance(await error_of(call), Unavailable)


@pytest.mark.ci
async def test_a_refusal_never_comes_between_fragments(linked: Linked, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rostra.catalog.streams.messages.MAX_UNFRAGMENTED_BYTES", 1)
    monkeypatch.setattr("rostra.catalog.streams.messages.FRAGMENT_BYTES", 1)
    call = await watch(linked.channel, subscribe(1, MANAGEMENT))
    await next_of(call, "fragment")
    await call.write(subscribe(2, ""))
    while (response := await call.read()).fragment.more:
        pass
    assert response.HasField("fragment")
    assert (await next_of(call, "ended")).subscription == 2


@pytest.mark.ci
async def test_the_provider_ignores_the_tokens_and_the_datacenter_in_a_call(linked: Linked) -> None:
    assert await services(linked.raw, MANAGEMENT, header={"datacenter": "third"}) == ["web"]
    assert await services(linked.raw, MANAGEMENT, header={"datacenter": "third", "traceparent": "long" * 100_000}) == ["web"]
    call = await watch(linked.raw, watch_token(1, MANAGEMENT), subscribe(1, MANAGEMENT))
    states = await next_of(call, "tokens")
    assert states.states[0].accessor_id == node_accessor(MEMBER)
    assert LINK_SECRET.encode() not in states.SerializeToString()
    assert [entry.key for entry in (await next_of(call, "snapshot")).entries] == ["web"]


@pytest.mark.ci
async def test_the_provider_refuses_other_topics(linked: Linked) -> None:
    for kind in {*pb.TopicKind.values(), 99} - LINK_TOPICS:
        call = await watch(linked.raw, subscribe(1, MANAGEMENT, kind))
        assert isinstance(await error_of(next_of(call, "snapshot")), PermissionDenied)
        listing = CatalogStreamServiceStub(linked.raw).ListTopic(pb.ListTopicRequest(topic=pb.Topic(kind=kind)))
        assert isinstance(await error_of(listing.read()), PermissionDenied)


async def test_the_provider_refuses_malformed_requests(linked: Linked) -> None:
    assert isinstance(await error_of(linked.raw.unary_unary("/rostra.v1.CatalogService/ListNodes")(b"\xff")), BadRequest)
    call = await watch(linked.raw, pb.WatchRequest(tokens=pb.WatchTokens(add=[pb.WatchedToken()] * 2000)))
    assert isinstance(await error_of(next_of(call, "tokens")), BadRequest)


@pytest.mark.ci
async def test_a_query_runs_without_its_token_and_failover(linked: Linked, monkeypatch: pytest.MonkeyPatch) -> None:
    async def with_third() -> list[Datacenter]:
        return [Datacenter("dc1"), Datacenter("third")]

    monkeypatch.setattr(linked.provider.role._parts.datacenters, "list", with_third)
    query = PreparedQuery(ID, "pay", token=MANAGEMENT, service=ServiceQuery("billing", failover=QueryFailover(datacenters=("third",))))
    await linked.provider.role.writes.write(SetQuery(query, create=True))
    await linked.provider.role.writes.write(Registration(Node("n2", "10.0.0.2"), service=Service("billing", "billing")))
    assert (await QueryServiceStub(linked.provider.channel).ExecuteQuery(ExecuteQueryRequest(query="pay"))).instances
    forwarded = {"token": MANAGEMENT, "service": {"service": "billing", "failover": {"datacenters": ["third"]}}}
    for request in (ExecuteQueryRequest(query="pay"), ExecuteQueryRequest(forwarded=forwarded)):
        response = await QueryServiceStub(linked.raw).ExecuteQuery(request)
        assert (len(response.instances), response.failovers) == (0, 0)


@pytest.mark.ci
async def test_the_provider_limits_the_open_calls_of_a_link(linked: Linked) -> None:
    calls = [await watch(linked.raw) for _ in range(MAX_CALLS)]
    assert open_calls() == MAX_CALLS
    assert isinstance(await error_of(services(linked.raw, "")), Busy)
    calls.pop().cancel()
    await linked.provider.until(lambda: open_calls() == MAX_CALLS - 1)
    assert await services(linked.raw, "") == ["web"]


async def test_a_link_that_was_admitted_again_cannot_use_its_old_key(linked):
    assert await services(linked.channel, MANAGEMENT) == ["web"]
    provider = linked.provider.role
    record = provider.driver.state.store.access.member(MEMBER)
    await provider.writes.write(RemoveAccess(AccessKind.TOKEN, node_accessor(MEMBER)))
    await provider.writes.write(AdmitNode(replace(record, membership=replace(record.membership, key=b"n" * 32)), "", 0))
    assert provider.driver.state.store.access.member(MEMBER).membership.is_link
    assert "revoked" in str(await error_of(services(linked.channel, MANAGEMENT)))


@pytest.mark.ci
async def test_a_revocation_is_not_reported_as_an_unknown_token(linked: Linked) -> None:
    blocking = asyncio.ensure_future(services(linked.channel, MANAGEMENT, options=BLOCKING))
    await linked.provider.until(lambda: open_calls() == 1)
    stream = await watch(linked.channel, subscribe(1, MANAGEMENT))
    await next_of(stream, "snapshot")
    await linked.provider.role.writes.write(RemoveAccess(AccessKind.TOKEN, node_accessor(MEMBER)))
    for call in (blocking, next_of(stream, "ended"), services(linked.channel, MANAGEMENT)):
        assert "revoked" in str(await error_of(call))


@pytest.mark.ci
@pytest.mark.parametrize("side", ["reader", "provider"])
async def test_a_cluster_that_allows_by_default_refuses_calls(linked: Linked, side: str) -> None:
    getattr(linked, side).role.access._denies_by_default = False
    assert "default_policy" in str(await error_of(services(linked.channel, MANAGEMENT)))


@pytest.mark.ci
@pytest.mark.parametrize(("size", "count"), [(1 << 20, 70), (0, 5000)])
async def test_a_message_with_too_many_fragments_ends_the_stream(size: int, count: int) -> None:
    fragment = pb.WatchResponse(fragment=pb.WatchFragment(data=bytes(size), more=True))
    call = AsyncMock(read=AsyncMock(side_effect=[*[fragment] * count, aio.EOF, aio.EOF]))
    responses = watch_filter.WatchFilter(call, MEMBER, AsyncMock(), "").responses(AsyncMock())
    with pytest.raises(Unavailable, match="a message from the linked cluster exceeds the limit"):
        _ = [response async for response in responses]


def test_all_links_together_leave_calls_for_the_providers_own_agents() -> None:
    calls, admitted = IncomingCalls(AsyncMock(), 4096), [0, 0, 0]
    with ExitStack() as stack:
        for number in range(3):
            with suppress(Busy):
                for _ in range(5000):
                    stack.enter_context(calls._counted(f"link-{number}"))
                    admitted[number] += 1
    assert admitted == [4096, 904, 16]
