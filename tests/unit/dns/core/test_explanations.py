"""Why an instance is not in DNS, or not in every answer: the same as what DNS answers."""

import random
from collections.abc import Sequence
from typing import NamedTuple

import dns.rdatatype
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rostra.common.model.catalog import Node, ServiceInstance, Weights
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.topics import Topic
from rostra.common.role_clients.dns import DnsClient
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport
from rostra.dns.explainer import Readers
from rostra.dns.role import DnsRole
from rostra.errors import BadRequest, NoPath, PermissionDenied
from rostra.v1 import dns_pb2_grpc
from rostra.views.reader import Reading
from tests.support.tiers import examples

from ..support import CRITICAL, PASSING, WARNING, Asker, Catalog, make_instance


def client_of(catalog: Catalog, seen: Catalog | None = None, **options: object) -> DnsClient:
    """``seen`` is what the caller may read; without it, everything."""
    role = DnsRole(catalog, DnsSettings(addresses=(), **options), for_callers=Readers(seen) if seen else None)
    handlers = Handlers()
    handlers.add(dns_pb2_grpc.add_DnsServiceServicer_to_server, role.servicer)
    return DnsClient(InProcessChannel(handlers, verify=True))


class Explained(NamedTuple):
    """An answer, as values."""

    instances: dict[tuple[str, str], tuple[bool, str, str]]
    name: str
    ttl_s: int
    answered: int


async def ask(client: DnsClient, *arguments: object, **options: object) -> Explained:
    answer = await client.explain(*arguments, timeout_s=60, **options)
    instances = {(each.instance.node, each.instance.id): (each.answered, each.reason, each.detail) for each in answer.explanations}
    return Explained(instances, answer.name, answer.ttl_s, answer.answered)


async def explain(*instances: ServiceInstance, service: str = "web", **options: object) -> Explained:
    catalog = Catalog()
    catalog.add(*instances)
    return await ask(client_of(catalog, **options), service)


def web(number: int, address: str = "", **options: object) -> ServiceInstance:
    return make_instance(Node(f"n{number}", f"10.0.0.{number}"), "web", service_id=f"w{number}", address=address, **options)


PLAIN = web(9)


@pytest.mark.parametrize(
    ("instance", "options", "answered", "reason", "detail"),
    [
        (web(1), {}, True, "", ""),
        (web(1, status=WARNING), {}, True, "", ""),
        (web(1, status=CRITICAL), {}, False, "critical", "service:w1"),
        (web(1, status=WARNING), {"only_passing": True}, False, "warning", "service:w1"),
        (web(1, "a/b"), {}, False, "no_address", "a/b"),
        (web(1, "www.example.org"), {}, True, "host_name", ""),
        (web(1, "2001:db8::1"), {}, True, "address_type", "A"),
        (web(1, weights=Weights(0, 0)), {}, True, "weight", ""),
        (web(1), {"a_record_limit": 1}, True, "limit", "responses are limited to 1 addresses (dns_config.a_record_limit)"),
        (web(1, PLAIN.node.address), {}, True, "", ""),  # on another node, so with another SRV record
        (make_instance(PLAIN.node, "web", service_id="again"), {}, True, "same_address", ""),
    ],
)
async def test_each_reason_has_a_word(instance, options, answered, reason, detail) -> None:
    explained = await explain(instance, PLAIN, **options)
    assert explained.instances[instance.node.name, instance.service.id] == (answered, reason, detail)
    assert explained.answered == 1 + answered


async def test_a_single_host_name_is_in_every_answer() -> None:
    assert (await explain(web(1, "www.example.org"))).instances == {("n1", "w1"): (True, "", "")}


async def test_more_than_a_message_can_hold_is_not_in_every_answer() -> None:
    nodes = [Node(f"{'long' * 12}-{number}", f"10.0.{number // 250}.{number % 250}") for number in range(800)]
    explained = await explain(*(make_instance(node, "web") for node in nodes), a_record_limit=1000)
    assert set(explained.instances.values()) == {(True, "limit", "responses are limited to 65535 bytes")}


@pytest.mark.parametrize(("count", "reason"), [(100, ""), (101, "limit")])
async def test_more_than_a_resolver_accepts_is_not_in_every_answer(count: int, reason: str) -> None:
    explained = await explain(*map(web, range(count)))
    assert {found for _, found, _ in explained.instances.values()} == {reason}


async def test_the_dns_name_and_how_long_its_answers_may_be_kept() -> None:
    explained = await explain(PLAIN, service="WEB", domain="example.", service_ttl_s={"w*": 30})
    assert (explained.name, explained.ttl_s, explained.answered) == ("web.service.example", 30, 1)


@pytest.mark.parametrize("name", ["v1.web", "web.", "x" * 64])
async def test_a_service_that_no_question_can_name(name: str) -> None:
    node = PLAIN.node
    explained = await explain(make_instance(node, name), PLAIN, service=name)
    assert explained == ({("n9", name): (False, "name", "")}, "", 0, 0)


async def test_only_the_instances_asked_for_that_exist() -> None:
    catalog = Catalog()
    catalog.add(web(1), web(2, status=CRITICAL), web(3))
    explained = await ask(client_of(catalog), "web", [("n2", "w2"), ("n1", "other"), ("n3", "w3")])
    assert [(name, each[0]) for name, each in explained.instances.items()] == [(("n2", "w2"), False), (("n3", "w3"), True)]
    assert explained.answered == 2


async def test_a_caller_learns_nothing_of_what_it_may_not_read() -> None:
    everything, part = Catalog(), Catalog()
    everything.add(web(1), web(2), make_instance(PLAIN.node, "secret", status=CRITICAL))
    part.add(web(1))
    client = client_of(everything, part)
    assert await ask(client, "secret", [("n9", "secret")]) == await ask(client, "nothing") == ({}, "", 0, 0)
    assert await ask(client, "web", [("n1", "w1"), ("n2", "w2")]) == ({("n1", "w1"): (True, "", "")}, "web.service.consul", 0, 1)


class Refused(Catalog):
    async def read(self, *arguments: object, **options: object) -> None:
        raise PermissionDenied("ACL not found")


async def test_what_the_agents_token_for_dns_may_not_read_is_hidden_from_dns() -> None:
    everything, part = Catalog(), Catalog()
    everything.add(web(1), web(2))
    part.add(web(1))
    hidden = (False, "hidden", "")
    for reader, first, answered in ((part, (True, "", ""), 1), (Catalog(), hidden, 0), (Refused(), hidden, 0)):
        explained = await ask(client_of(reader, everything), "web")
        assert explained == ({("n1", "w1"): first, ("n2", "w2"): hidden}, "web.service.consul", 0, answered)
    with pytest.raises(PermissionDenied):
        await ask(client_of(everything, Refused()), "web")


class Behind(Catalog):
    """A process that hears of the last change only when it asks the leader."""

    async def read(self, topics: Sequence[Topic], consistency: Consistency, **options: object) -> Reading:
        if consistency is Consistency.DEFAULT:
            self.add(web(1, status=CRITICAL))
        return await super().read(topics, consistency, **options)


async def test_the_latest_change_counts_if_there_is_a_leader() -> None:
    catalog = Behind()
    catalog.add(web(1))
    catalog.contact = Contact(known_leader=False, caught_up=True)
    assert (await ask(client_of(catalog), "web")).answered == 1
    catalog.contact = Contact(known_leader=True, caught_up=True)
    assert (await ask(client_of(catalog), "web")).answered == 0


async def test_a_request_without_a_service_or_for_an_unknown_datacenter_is_refused() -> None:
    client = client_of(Catalog())
    with pytest.raises(BadRequest, match="service"):
        await ask(client, "")
    with pytest.raises(NoPath):
        await ask(client, "web", datacenter="dc2")
    assert await ask(client, "web", datacenter="DC1") == ({}, "", 0, 0)


INSTANCES = st.lists(
    st.tuples(
        st.sampled_from([PASSING, WARNING, CRITICAL]),
        st.sampled_from(["", "", "10.1.0.{}", "2001:db8::{}", "host-{}.example.org", "http://{}/"]),
        st.sampled_from(["10.0.0.{}", "2001:db8:1::{}", "node-{}.example.org", "-"]),
        st.integers(0, 2),
    ),
    max_size=8,
)


def ports(asker: Asker, catalog: Catalog, qtype: str) -> set[int]:
    """The ports of the instances in an answer over TCP. Each has an address and a port of its own."""
    by_address = {(each.service.address or each.node.address): each.service.port for each in catalog.instances.values()}
    found = set()
    for rrset in asker.ask("web.service.consul", qtype, transport=Transport.TCP).answer:
        for record in rrset:
            if record.rdtype == dns.rdatatype.SRV:
                found.add(record.port)
            else:
                found.add(by_address[str(record.target if record.rdtype == dns.rdatatype.CNAME else record).rstrip(".")])
    return found


@given(INSTANCES, st.booleans())
@settings(max_examples=examples(200), deadline=None)
async def test_dns_answers_with_the_instances_that_are_explained_as_answered(parts: Sequence[tuple], only_passing: bool) -> None:
    catalog = Catalog()
    for port, (status, own, node, weight) in enumerate(parts, start=1):
        there = Node(f"n{port}", node.format(port))
        catalog.add(make_instance(there, "web", port=port, address=own.format(port), status=status, weights=Weights(weight, weight)))
    explained = await ask(client_of(catalog, only_passing=only_passing), "web")
    answered = {int(node[1:]) for (node, _), (is_in, _, _) in explained.instances.items() if is_in}
    always = {int(node[1:]) for (node, _), (is_in, reason, _) in explained.instances.items() if is_in and reason in ("", "weight")}

    asker = Asker(catalog, DnsSettings(only_passing=only_passing), seed=random.randrange(1000))
    by_type = {qtype: ports(asker, catalog, qtype) for qtype in ("SRV", "A", "AAAA")}
    assert by_type["SRV"] == set().union(*by_type.values()) == answered
    assert len(explained.instances) == len(parts)
    assert explained.answered == len(answered)
    assert all(always <= found for found in by_type.values() if found)
