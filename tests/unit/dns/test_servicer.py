"""DnsService over a real gRPC socket."""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import dns.flags
import dns.message
import dns.rcode
import pytest
from grpc import aio

from rostra.common.dns_config import SoaSettings
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.role_clients.calls import response_of
from rostra.common.role_clients.dns import DnsClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.errors import BadRequest
from rostra.v1 import dns_pb2, dns_pb2_grpc

from .conftest import Running
from .support import Catalog, is_truncated, lines, make_instance


@pytest.fixture
async def handlers(start: Callable[..., Awaitable[Running]]) -> Handlers:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{i}", f"10.0.0.{i}"), "web") for i in range(30)))
    running = await start(catalog, recursors=("127.0.0.1:1",), service_ttl_s={"web": 30}, soa=SoaSettings(min_ttl_s=5))
    handlers = Handlers()
    handlers.add(dns_pb2_grpc.add_DnsServiceServicer_to_server, running.role.servicer)
    return handlers


@pytest.fixture
async def client(handlers: Handlers, tmp_path: object) -> AsyncIterator[DnsClient]:
    address = f"unix:{tmp_path}/dns.sock"
    listener = GrpcListener("test door", [address], handlers, {})
    await listener.start()
    async with aio.insecure_channel(address) as channel:
        yield DnsClient(channel)
    await listener.stop()


async def test_answers_are_the_same_over_grpc_and_cut_only_when_asked_to(client: DnsClient) -> None:
    query = dns.message.make_query("web.service.consul", "SRV", use_edns=0, payload=512)
    whole = dns.message.from_wire(await client.query(query.to_wire()))
    assert len(lines(whole.answer)) == 30
    cut = dns.message.from_wire(await client.query(query.to_wire(), over_udp=True))
    assert is_truncated(cut)


async def test_dns_errors_are_dns_answers_and_bytes_that_are_no_question_are_a_bad_request(client: DnsClient) -> None:
    query = dns.message.make_query("www.example.com", "A")
    assert dns.message.from_wire(await client.query(query.to_wire())).rcode() == dns.rcode.REFUSED
    with pytest.raises(BadRequest, match="message is not a valid DNS query"):
        await client.query(b"hello")


async def test_it_reports_for_how_long_an_answer_may_be_kept(client: DnsClient) -> None:
    for name, ttl_s in (("web.service.consul", 30), ("nothing.service.consul", 5), ("www.example.com", 0)):
        assert (await client.query_for(dns.message.make_query(name, "A").to_wire(), "127.0.0.1")).ttl_s == ttl_s


async def test_only_roles_of_the_process_are_believed_for_whom_they_ask(client: DnsClient, handlers: Handlers) -> None:
    """Or a caller from anywhere could have the recursors."""

    async def is_offered_recursion(listener: DnsClient, who: str) -> bool:
        answer = await listener.query_for(dns.message.make_query("web.service.consul", "A").to_wire(), who)
        return bool(dns.message.from_wire(answer.message).flags & dns.flags.RA)

    channel = InProcessChannel(handlers)
    inside = DnsClient(channel)
    assert await is_offered_recursion(inside, "127.0.0.1")
    assert not await is_offered_recursion(inside, "192.0.2.1")
    assert not await is_offered_recursion(client, "127.0.0.1")
    with pytest.raises(BadRequest, match="client"):
        await is_offered_recursion(inside, "nobody")
    await channel.close()


async def by_name(handlers: Handlers, **fields: Any) -> dns_pb2.QueryResponse:
    return await response_of(dns_pb2_grpc.DnsServiceStub(InProcessChannel(handlers)).Query(dns_pb2.QueryRequest(**fields)))


async def test_a_question_by_name_and_type_gets_a_readable_answer(handlers: Handlers) -> None:
    node = await by_name(handlers, name="n7.node.consul.")
    assert (node.code, list(node.answers)) == ("NOERROR", [dns_pb2.DnsRecord(name="n7.node.consul.", type="A", data="10.0.0.7")])
    web = await by_name(handlers, name="web.service.consul", type="srv")
    assert ({(each.type, each.ttl_s) for each in web.answers}, len(web.answers)) == ({("SRV", 30)}, 30)
    assert "10.0.0.7" in [each.data for each in web.additionals]
    missing = await by_name(handlers, name="nöthing.service.consul")
    assert (missing.code, [each.type for each in missing.authorities]) == ("NXDOMAIN", ["SOA"])


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"name": "a..consul"}, "name"),
        ({"name": "a" * 64}, "name"),
        ({"name": "a." * 128}, "name"),
        ({"name": "consul", "message": b"x"}, "name"),
        ({"type": "A"}, "name"),
        ({"name": "consul", "type": "address"}, "type"),
    ],
)
async def test_a_bad_question_by_name_is_refused_with_its_field(handlers: Handlers, fields: dict[str, Any], field: str) -> None:
    with pytest.raises(BadRequest) as refused:
        await by_name(handlers, **fields)
    assert refused.value.field == field
