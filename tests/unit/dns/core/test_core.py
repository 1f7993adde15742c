"""What is kept, for how long, and in which order things come."""

import gc
import random
import tracemalloc
import weakref
from collections import Counter

import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import pytest

from rostra.common.model.catalog import Weights
from rostra.common.model.topics import Topic, TopicKind
from rostra.dns.core.answer import Answer
from rostra.dns.core.core import CACHED_ORDERS, Core, OutsideName
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.view_reader import MissingView
from rostra.dns.core.wire import Transport, parse_request

from ..support import CRITICAL, WARNING, Asker, Catalog, lines, make_instance


def test_a_name_that_is_registered_is_found_at_once_and_one_that_goes_is_gone() -> None:
    catalog = Catalog()
    node = catalog.node("n1")
    asker = Asker(catalog)
    assert asker.ask("web.service.consul").rcode() == dns.rcode.NXDOMAIN
    catalog.add(make_instance(node, "web"))
    assert asker.records("web.service.consul") == ["web.service.consul. A 10.0.0.1"]
    catalog.add(make_instance(node, "web", status=CRITICAL))
    assert asker.records("web.service.consul") == []
    catalog.remove("n1", "web")
    assert asker.ask("web.service.consul").rcode() == dns.rcode.NXDOMAIN


def test_a_node_that_changes_is_answered_anew_and_another_node_is_not() -> None:
    catalog = Catalog()
    catalog.node("n1", "10.0.0.1")
    catalog.node("n2", "10.0.0.2")
    asker = Asker(catalog)
    assert asker.records("n1.node.consul") == ["n1.node.consul. A 10.0.0.1"]
    catalog.node("n1", "10.0.0.9")
    assert asker.records("n1.node.consul") == ["n1.node.consul. A 10.0.0.9"]


def test_within_an_epoch_what_stands_is_not_read_again() -> None:
    catalog = Catalog()
    catalog.node("n1")
    core = Core(DnsSettings(), random.Random(1))
    lookups: list[Topic] = []

    def get_view(topic: Topic) -> object:
        lookups.append(topic)
        return catalog.get_view(topic)

    message = dns.message.make_query("n1.node.consul", "A").to_wire()
    for epoch in (0, 7, 7, 7, 8):
        core.respond(message, Transport.UDP, get_view, epoch=epoch)
    assert len(lookups) == 3


def test_the_same_question_over_tcp_is_not_answered_from_what_was_cut_for_udp() -> None:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{i}", f"10.0.0.{i}"), "web") for i in range(9)))
    asker = Asker(catalog)
    assert len(asker.records("web.service.consul", edns=None)) == 3
    assert len(asker.records("web.service.consul", edns=None, transport=Transport.TCP)) == 9


@pytest.mark.parametrize("alone", [True, False])
@pytest.mark.ci
def test_every_instance_comes_first_about_as_often_alone_and_in_a_crowd(alone: bool) -> None:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{i}", f"10.0.0.{i}"), "web") for i in range(5)))
    core = Core(DnsSettings(), random.Random(3))
    message = dns.message.make_query("web.service.consul", "A").to_wire()
    first: Counter[str] = Counter()
    for _ in range(2000):
        outcome = core.respond(message, Transport.UDP, catalog.get_view, epoch=5, reshuffle=alone)
        assert isinstance(outcome, bytes)
        first[lines(dns.message.from_wire(outcome).answer)[0]] += 1
    assert len(first) == 5
    assert min(first.values()) > 250


@pytest.mark.ci
def test_twice_the_weight_comes_first_twice_as_often_and_weight_0_last() -> None:
    catalog = Catalog()
    for name, weight, status in (("a", 2, None), ("b", 1, None), ("z", 5, WARNING)):
        node = catalog.node(name, f"10.0.0.{ord(name)}")
        weights = Weights(weight, 0)
        catalog.add(make_instance(node, "web", weights=weights, status=status) if status else make_instance(node, "web", weights=weights))
    asker = Asker(catalog)
    orders = [asker.records("web.service.consul") for _ in range(900)]
    first = Counter(order[0].split()[-1] for order in orders)
    assert 500 < first["10.0.0.97"] < 700
    assert {order[-1].split()[-1] for order in orders} == {"10.0.0.122"}
    assert {str(line.split()[3]) for line in asker.records("web.service.consul", "SRV")} == {"2", "1", "0"}


@pytest.mark.ci
def test_what_is_kept_is_bounded_whatever_is_asked() -> None:
    catalog = Catalog()
    catalog.node("n1")
    core = Core(DnsSettings(max_cached_bytes=10_000), random.Random(1))
    for number in range(2000):
        message = dns.message.make_query(f"x{number}.node.consul", "A").to_wire()
        core.respond(message, Transport.UDP, catalog.get_view)
    store = core._cache
    assert sum(finished.size for half in (store._young, store._old) for finished in half.values()) <= 11_000


@pytest.mark.ci
def test_a_storm_of_names_that_do_not_exist_takes_no_more_memory_than_that() -> None:
    catalog = Catalog()
    catalog.node("n1")
    limit = 128 << 10
    core = Core(DnsSettings(max_cached_bytes=limit), random.Random(1))
    messages = [dns.message.make_query(f"x{number}.service.consul", "A").to_wire() for number in range(1000)]
    core.respond(messages[0], Transport.UDP, catalog.get_view)
    tracemalloc.start()
    try:
        for message in messages:
            core.respond(message, Transport.UDP, catalog.get_view)
        gc.collect()
        assert tracemalloc.get_traced_memory()[0] < 1.5 * limit
    finally:
        tracemalloc.stop()


def test_a_finished_answer_holds_no_view_that_was_let_go() -> None:
    catalog = Catalog()
    catalog.add(make_instance(catalog.node("n1"), "web"))
    core = Core(DnsSettings(), random.Random(1))
    assert isinstance(core.respond(dns.message.make_query("web.service.consul", "A").to_wire(), Transport.UDP, catalog.get_view), bytes)
    view = weakref.ref(catalog._views.pop(Topic(TopicKind.SERVICE, "web")))
    assert view() is None


def test_a_view_that_is_not_here_is_asked_for_by_its_topic() -> None:
    catalog = Catalog(subscribed=False)
    catalog.add(make_instance(catalog.node("n1"), "web"))
    core = Core(DnsSettings(), random.Random(1))

    def lacking(name: str, qtype: str) -> Topic:
        outcome = core.respond(dns.message.make_query(name, qtype).to_wire(), Transport.UDP, catalog.get_view)
        assert isinstance(outcome, MissingView), outcome
        return outcome.topic

    assert lacking("web.service.consul", "A") == Topic(TopicKind.SERVICE, "web")
    assert lacking("9.9.9.10.in-addr.arpa", "PTR") == Topic(TopicKind.ADDRESS, "10.9.9.9")
    catalog.ready = False
    assert lacking("nobody.service.consul", "A") == Topic(TopicKind.SERVICE, "nobody")
    assert lacking("N1.node.consul", "A") == Topic(TopicKind.NODE, "n1")


def test_what_asks_nothing_gets_nothing() -> None:
    core = Core(DnsSettings(), random.Random(1))
    response = dns.message.make_query("n1.node.consul", "A")
    response.flags |= dns.flags.QR
    for message in (b"", b"\0" * 11, response.to_wire()):
        assert core.respond(message, Transport.UDP, Catalog().get_view) is None


def test_other_opcodes_are_not_implemented() -> None:
    query = dns.message.make_query("n1.node.consul", "A")
    for opcode in (dns.opcode.IQUERY, dns.opcode.STATUS, dns.opcode.NOTIFY, dns.opcode.UPDATE, 15):
        query.flags = dns.opcode.to_flags(opcode)
        wire = Core(DnsSettings(), random.Random(1)).respond(query.to_wire(), Transport.UDP, Catalog().get_view)
        assert isinstance(wire, bytes)
        assert wire[3] & 0xF == dns.rcode.NOTIMP
        assert (wire[2] >> 3) & 0xF == opcode


HEADER = bytes.fromhex("abcd 0100 0001 0000 0000")
QUESTION = b"\x02n1\x04node\x06consul\0\0\x01\0\x01"
OPT = b"\0\0\x29\x10\0\0\0\0\0"


@pytest.mark.parametrize(
    "message",
    [
        bytes.fromhex("abcd 0100 0000 0000 0000 0000"),
        bytes.fromhex("abcd 0100 0002 0000 0000 0000") + QUESTION + QUESTION,
        bytes.fromhex("abcd 0100 0001 0001 0000 0000") + QUESTION,
        HEADER + b"\0\0" + QUESTION[:-1],
        HEADER + b"\0\0" + QUESTION + b"x",
        HEADER + b"\0\0" + b"\xc0\x0c\0\x01\0\x01",
        HEADER + b"\0\0" + b"\x40" + b"a" * 64 + b"\0\0\x01\0\x01",
        HEADER + b"\0\0" + b"\x3f" + b"a" * 63 + (b"\x3f" + b"a" * 63) * 3 + b"\0\0\x01\0\x01",
        HEADER + b"\0\x01" + QUESTION,
        HEADER + b"\0\x02" + QUESTION + OPT + b"\0\0" + OPT + b"\0\0",
        HEADER + b"\0\x01" + QUESTION + OPT + b"\0\x09",
        HEADER + b"\0\x01" + QUESTION + OPT + b"\0\x04" + b"\0\x0a\0\x08",
        HEADER + b"\0\x01" + QUESTION + OPT + b"\0\x09" + b"\0\x08\0\x05" + b"\0\x01\x21\0\x01",
        HEADER + b"\0\x01" + QUESTION + b"\x01a" + OPT + b"\0\0",
    ],
    ids=["no question", "two questions", "an answer in a question", "cut short", "bytes left over", "a pointer", "a label of 64",
         "a name of 257", "a record missing", "two OPT", "OPT cut short", "an option cut short", "a subnet of 33 bits",
         "an OPT with an owner"],
)  # fmt: skip
def test_a_malformed_question_gets_formerr(message: bytes) -> None:
    outcome = Core(DnsSettings(), random.Random(1)).respond(message, Transport.UDP, Catalog().get_view)
    assert isinstance(outcome, bytes)
    assert outcome[:2] == message[:2]
    assert outcome[3] & 0xF == dns.rcode.FORMERR


@pytest.mark.parametrize(
    ("message", "rcode"),
    [
        (bytes.fromhex("abcd 2000 0001 0001 0000 0001") + QUESTION + QUESTION + bytes(6) + OPT + b"\0\0", dns.rcode.NOTIMP),
        (bytes.fromhex("abcd 0100 0002 0000 0000 0001") + QUESTION + QUESTION + OPT + b"\0\0", dns.rcode.FORMERR),
        (HEADER + b"\0\1" + QUESTION + OPT + b"\0\0x", dns.rcode.FORMERR),
        (HEADER + b"\0\1" + QUESTION + OPT.replace(b"\x10\0\0\0", b"\x10\0\0\1") + b"\0\0", dns.rcode.BADVERS),
        (HEADER + b"\0\1" + b"\3www\7example\0\0\1\0\1" + OPT + b"\0\0", dns.rcode.REFUSED),
    ],
    ids=["another opcode", "two questions", "bytes left over", "a later version", "another domain"],
)
def test_what_is_refused_with_opt_is_answered_with_opt(message: bytes, rcode: dns.rcode.Rcode) -> None:
    """RFC 6891 section 6.1.1."""
    core = Core(DnsSettings(), random.Random(1))
    for asked, has_opt in ((message, True), (message[:10] + b"\0\0" + message[12:].partition(OPT[:3])[0], False)):
        outcome = core.respond(asked, Transport.UDP, Catalog().get_view)
        assert isinstance(outcome, bytes)
        response = dns.message.from_wire(outcome)
        assert (response.edns == 0) is has_opt
        assert not has_opt or response.rcode() == rcode


def test_an_answer_that_sends_to_tcp_has_opt_and_is_no_longer_than_the_question() -> None:
    core = Core(DnsSettings(), random.Random(1))
    for message, has_opt in ((HEADER + b"\0\1" + QUESTION + OPT + b"\0\0", True), (HEADER + b"\0\0" + QUESTION, False)):
        outcome = core.truncated(message)
        assert outcome is not None
        assert len(outcome) == len(message)
        response = dns.message.from_wire(outcome)
        assert response.flags & dns.flags.TC
        assert (response.edns == 0) is has_opt


def test_a_name_of_255_bytes_is_read() -> None:
    labels = (b"\x3f" + b"a" * 63) * 3 + b"\x2d" + b"a" * 45
    message = HEADER + b"\0\0" + labels + b"\x04node\x06consul\0" + b"\0\x01\0\x01"
    assert len(labels) + 13 == 251
    outcome = Core(DnsSettings(), random.Random(1)).respond(message, Transport.UDP, Catalog().get_view)
    assert isinstance(outcome, bytes)
    assert outcome[3] & 0xF == dns.rcode.NXDOMAIN


def test_no_bytes_after_a_udp_query_select_the_cached_tcp_response():
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{number}"), "web") for number in range(20)))
    asker, query = Asker(catalog), dns.message.make_query("web.service.consul", "SRV")
    assert len(asker.wire(query, Transport.TCP)) > 512
    assert len(asker.core.respond(query.to_wire() + b"100", Transport.UDP, catalog.get_view)) <= 512


@pytest.mark.parametrize("datacenter", ["sg", "dc", "service", "port"])
def test_the_target_of_an_srv_record_resolves_whatever_the_datacenter_is_named(datacenter):
    catalog = Catalog()
    catalog.add(make_instance(catalog.node("n1"), "web"))
    asker = Asker(catalog, DnsSettings(datacenter=datacenter))
    target = asker.records("web.service.consul", "SRV")[0].split()[-1]
    assert asker.records(target) == [f"{target} A 10.0.0.1"]


@pytest.mark.parametrize("qtype", ["A", "SRV"])
def test_a_cached_answer_keeps_getting_new_orders(qtype: str) -> None:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{i}", f"10.0.0.{i}"), "web") for i in range(6)))
    core, query = Asker(catalog).core, dns.message.make_query("web.service.consul", qtype).to_wire()
    assert len({core.respond(query, Transport.TCP, catalog.get_view) for _ in range(2 * CACHED_ORDERS)}) > CACHED_ORDERS


def test_all_orders_of_an_answer_count_towards_the_limit_of_the_cache() -> None:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{i}", f"10.0.0.{i}"), "web") for i in range(2)))
    asker, query = Asker(catalog), dns.message.make_query("web.service.consul", "A")
    size = len(asker.wire(query))
    assert asker.core._cache.get(query.to_wire()[2:]).size >= CACHED_ORDERS * size


def test_the_serial_of_a_negative_answer_is_the_index_of_the_last_change() -> None:
    catalog = Catalog()
    catalog.add(make_instance(catalog.node("n1"), "web", status=CRITICAL))
    assert Asker(catalog).ask("web.service.consul").authority[0][0].serial == catalog.index


@pytest.mark.parametrize("is_allowed", [False, True])
@pytest.mark.parametrize("is_desired", [False, True])
def test_a_recursor_finishes_an_answer_only_if_the_client_may_use_it_and_wants_to(is_allowed: bool, is_desired: bool) -> None:
    request = parse_request(dns.message.make_query("web.service.consul", "A", flags=dns.flags.RD if is_desired else 0).to_wire())
    core = Asker(Catalog()).core
    outcome = core.finish(request, Answer(outside=(b"example",)), Transport.UDP, recursion=is_allowed)
    assert isinstance(outcome, OutsideName if is_allowed and is_desired else bytes)
    assert isinstance(core.finish(request, Answer(), Transport.UDP, recursion=is_allowed), bytes)


def test_an_alias_is_chosen_by_weight() -> None:
    catalog = Catalog()
    for name, weight in (("a", 2), ("b", 1)):
        catalog.add(make_instance(catalog.node(name, f"{name}.example"), "web", weights=Weights(weight, 1)))
    core, query = Asker(catalog).core, dns.message.make_query("web.service.consul", "A").to_wire()
    assert 180 < sum(b"\x01a\x07example" in core.respond(query, Transport.UDP, catalog.get_view) for _ in range(300)) < 220
