"""What fits where: sizes, limits, truncation, compression, EDNS."""

import dns.edns
import dns.flags
import dns.message
import dns.rcode
import pytest

from rostra.common.dns_config import Compatibility
from rostra.common.model.catalog import Node
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Transport

from ..support import Asker, Catalog, is_truncated, lines, make_instance


def fleet(size: int, *, meta: dict[str, str] | None = None) -> Catalog:
    catalog = Catalog()
    nodes = [catalog.node(f"host-{number}", f"10.1.{number // 256}.{number % 256}", meta=meta) for number in range(size)]
    catalog.add(*(make_instance(node, "web") for node in nodes))
    return catalog


@pytest.fixture(scope="module")
def sixty() -> Catalog:
    return fleet(60)


def test_without_edns_udp_gives_three_which_is_no_truncation(sixty: Catalog) -> None:
    """RFC 2181 section 9: a client that gets TC drops the answer, and fails where only UDP passes."""
    for qtype in ("A", "SRV"):
        response = Asker(sixty).ask("web.service.consul", qtype, edns=None)
        assert len(lines(response.answer)) == 3
        assert not is_truncated(response)


def test_the_limit_can_be_lifted_and_then_512_bytes_decide(sixty: Catalog) -> None:
    asker = Asker(sixty, DnsSettings(udp_answer_limit=0))
    query = dns.message.make_query("web.service.consul", "A", use_edns=False)
    wire = asker.wire(query)
    assert 512 - 16 < len(wire) <= 512
    assert is_truncated(dns.message.from_wire(wire))


@pytest.mark.parametrize(("size", "instances", "addresses"), [(512, 7, 7), (1232, 20, 20), (2048, 40, 18), (4096, 40, 40)])
def test_instances_come_before_addresses_and_those_before_metadata(size: int, instances: int, addresses: int) -> None:
    noted = fleet(40, meta={"rfc1035-x": "v=1 note", "plain": "p q"})
    response = Asker(noted, DnsSettings(edns_size_max=4096)).ask("web.service.consul", "SRV", edns=size)
    assert len(lines(response.answer)) == instances
    assert sum(" A " in line for line in lines(response.additional)) == addresses


@pytest.mark.parametrize(("size", "is_whole"), [(513, False), (1006, False), (1007, True), (4096, True)])
def test_edns_says_how_much_may_come(sixty: Catalog, size: int, is_whole: bool) -> None:
    query = dns.message.make_query("web.service.consul", "A", use_edns=0, payload=size)
    wire = Asker(sixty).wire(query)
    assert len(wire) <= size
    assert is_truncated(dns.message.from_wire(wire)) is not is_whole


@pytest.mark.ci
def test_addresses_for_haproxy_have_no_tc_and_the_cache_keeps_other_clients_apart(sixty: Catalog) -> None:
    asker = Asker(sixty)
    seen = set()
    for _ in range(20):
        response = asker.ask("web.service.consul", edns=512)
        assert not is_truncated(response)
        assert len(lines(response.answer)) == 29
        seen.update(lines(response.answer))
        assert is_truncated(asker.ask("web.service.consul", edns=512, want_dnssec=True))
        assert is_truncated(asker.ask("web.service.consul", edns=512, flags=0))
        assert is_truncated(asker.ask("web.service.consul", edns=512, flags=dns.flags.RD | dns.flags.AD))
    assert len(seen) == 60


def test_partial_addresses_can_be_disabled(sixty: Catalog) -> None:
    assert is_truncated(Asker(sixty, DnsSettings(partial_addresses=False)).ask("web.service.consul", edns=512))


def test_a_limit_of_512_bytes_in_the_settings_sets_tc(sixty: Catalog) -> None:
    assert is_truncated(Asker(sixty, DnsSettings(edns_size_max=512)).ask("web.service.consul", edns=1232))


def test_a_payload_size_below_512_counts_as_512(sixty: Catalog) -> None:
    query = dns.message.make_query("web.service.consul", "A", use_edns=0, payload=100)
    assert 400 < len(Asker(sixty).wire(query)) <= 512


def test_no_answer_over_udp_exceeds_the_settings_whatever_the_client_allows(sixty: Catalog) -> None:
    query = dns.message.make_query("web.service.consul", "SRV", use_edns=0, payload=65535)
    assert 1100 < len(Asker(sixty, DnsSettings(edns_size_max=1232)).wire(query)) <= 1232


def test_a_load_balancer_that_allows_a_large_answer_gets_every_instance_over_udp(sixty: Catalog) -> None:
    response = Asker(sixty).ask("web.service.consul", "SRV", edns=8192)
    assert len(lines(response.answer)) == 60


def test_a_cut_srv_answer_keeps_the_addresses_of_what_it_gives(sixty: Catalog) -> None:
    response = Asker(sixty).ask("web.service.consul", "SRV", edns=1232)
    targets = {str(record.target) for record in response.answer[0]}
    assert is_truncated(response)
    assert 15 < len(targets) < 60
    assert {line.split()[0] for line in lines(response.additional)} == targets


def test_additional_records_are_left_out_without_saying_so() -> None:
    """RFC 2181 section 9: TC is not for what could merely have been added."""
    asker = Asker(fleet(3, meta={"note": "x" * 400}))
    response = asker.ask("web.service.consul", "SRV", edns=1232)
    assert len(lines(response.answer)) == 3
    assert len(response.additional) < 6
    assert not is_truncated(response)


def test_of_a_nodes_metadata_all_comes_along_or_none() -> None:
    catalog = Catalog()
    catalog.node("n1", meta={f"key-{number}": "x" * 100 for number in range(8)})
    response = Asker(catalog).ask("n1.node.consul", "A", edns=None)
    assert response.additional == []
    assert not is_truncated(response)
    assert is_truncated(Asker(catalog).ask("n1.node.consul", "TXT", edns=None))
    assert len(lines(Asker(catalog).ask("n1.node.consul", "A", edns=1232).additional)) == 8


def test_tcp_gives_everything(sixty: Catalog) -> None:
    response = Asker(sixty).ask("web.service.consul", "SRV", edns=None, transport=Transport.TCP)
    assert len(lines(response.answer)) == len(lines(response.additional)) == 60
    assert not is_truncated(response)


@pytest.mark.ci
def test_beyond_64_kib_tcp_is_cut_without_tc() -> None:
    """Resolvers discard a TCP response with TC."""
    query = dns.message.make_query("web.service.consul", "SRV", use_edns=False)
    wire = Asker(fleet(2000)).wire(query, Transport.TCP)
    assert 60_000 < len(wire) <= 65535
    assert not is_truncated(dns.message.from_wire(wire))


@pytest.fixture(scope="module")
def large() -> Catalog:
    return fleet(130)


@pytest.mark.parametrize("qtype", ["A", "ANY", "SRV"])
def test_tcp_gives_100_records_to_a_client_that_has_not_advertised_room_for_all(large: Catalog, qtype: str) -> None:
    asker = Asker(large)
    first, second = (asker.ask("web.service.consul", qtype, transport=Transport.TCP) for _ in range(2))
    assert len(lines(first.answer)) == len(lines(second.answer)) == 100
    assert set(lines(first.answer)) != set(lines(second.answer))
    assert not is_truncated(first)
    assert [option.to_text() for option in first.options] == ["EDE 0 (Other): response truncated"]


@pytest.mark.parametrize(
    ("transport", "edns", "limit"),
    [(Transport.TCP, None, 0), (Transport.TCP, 8192, 0), (Transport.UDP, 8192, 0), (Transport.TCP, 1232, 500)],
)
def test_other_clients_and_a_raised_limit_get_all_records(large: Catalog, transport: Transport, edns: int | None, limit: int) -> None:
    asker = Asker(large, DnsSettings(a_record_limit=limit))
    for qtype in ("A", "SRV"):
        assert len(asker.records("web.service.consul", qtype, transport=transport, edns=edns)) == 130


def test_a_large_service_is_limited_behind_an_alias_and_omitted_as_an_srv_target() -> None:
    catalog = fleet(101)
    catalog.add(make_instance(catalog.node("n1"), "alias", address="web.service.consul"))
    assert len(Asker(catalog).records("alias.service.consul", transport=Transport.TCP)) == 1 + 100
    assert Asker(catalog).ask("alias.service.consul", "SRV", transport=Transport.TCP).additional == []


def test_with_edns_additional_records_end_within_8192_bytes(large: Catalog) -> None:
    response = Asker(large).ask("web.service.consul", "SRV", edns=65535)
    assert len(lines(response.answer)) == len(lines(response.additional)) == 130
    noted = Asker(fleet(60, meta={"note": "x" * 200}))
    query = dns.message.make_query("web.service.consul", "SRV", use_edns=0, payload=65535)
    assert 7900 < len(noted.wire(query)) <= 8192 + 11
    assert len(lines(noted.ask("web.service.consul", "SRV", edns=None, transport=Transport.TCP).additional)) == 120
    assert len(Asker(fleet(60, meta={"note": "x" * 200}), DnsSettings(a_record_limit=1000)).wire(query)) > 12_000


def test_a_cut_is_not_flagged_where_truncation_is_disabled(sixty: Catalog) -> None:
    for enable_truncate in (True, False):
        response = Asker(sixty, DnsSettings(enable_truncate=enable_truncate)).ask("web.service.consul", "SRV", edns=512)
        assert is_truncated(response) is enable_truncate


def test_the_address_limit_holds_on_every_transport_and_is_no_truncation(sixty: Catalog) -> None:
    asker = Asker(sixty, DnsSettings(a_record_limit=5))
    for transport in Transport:
        response = asker.ask("web.service.consul", transport=transport)
        assert len(lines(response.answer)) == 5
        assert not is_truncated(response)
    assert len(asker.records("web.service.consul", "SRV", transport=Transport.TCP)) == 60


def test_without_compression_names_are_written_in_full(sixty: Catalog) -> None:
    query = dns.message.make_query("web.service.consul", "SRV", use_edns=0, payload=4096)
    plain = Asker(sixty, DnsSettings(disable_compression=True, edns_size_max=4096)).wire(query)
    assert b"\xc0\x0c" not in plain
    assert len(plain) > len(Asker(sixty, DnsSettings(edns_size_max=4096)).wire(query))
    assert len(lines(dns.message.from_wire(plain).answer)) > 10


def test_two_instances_on_a_node_bring_its_address_once_unless_the_quirk_is_on() -> None:
    catalog = Catalog()
    node = catalog.node("n1", "10.0.0.1")
    catalog.add(*(make_instance(node, "web", service_id=f"web-{port}", port=port) for port in (1, 2)))
    response = Asker(catalog).ask("web.service.consul", "SRV")
    assert len(lines(response.answer)) == 2
    assert lines(response.additional) == ["n1.node.dc1.consul. A 10.0.0.1"]
    assert Asker(catalog).records("web.service.consul") == ["web.service.consul. A 10.0.0.1"]
    quirky = Asker(catalog, DnsSettings(compat=Compatibility(repeated_additional=True)))
    assert quirky.wire(dns.message.make_query("web.service.consul", "SRV"))[11] == 2


def test_the_client_subnet_comes_back_with_scope_0(sixty: Catalog) -> None:
    """RFC 7871 section 7.2.1: the answer is the same for everyone."""
    subnet = dns.edns.ECSOption("192.0.2.0", 24)
    (option,) = Asker(sixty).ask("host-1.node.consul", options=[subnet]).options
    assert option.to_text() == "ECS 192.0.2.0/24 scope/0"


def test_a_later_version_of_edns_gets_badvers(sixty: Catalog) -> None:
    response = Asker(sixty).ask("host-1.node.consul", edns=1232)
    assert response.edns == 0
    query = dns.message.make_query("host-1.node.consul", "A", use_edns=1)
    assert dns.message.from_wire(Asker(sixty).wire(query)).rcode() == dns.rcode.BADVERS


def test_dnssec_ok_and_checking_disabled_come_back(sixty: Catalog) -> None:
    """RFC 3225 section 3; RFC 4035 section 3.1.6."""
    query = dns.message.make_query("host-1.node.consul", "A", want_dnssec=True)
    query.flags |= dns.flags.CD
    response = dns.message.from_wire(Asker(sixty).wire(query))
    assert response.ednsflags & dns.flags.DO
    assert response.flags & dns.flags.CD
    assert not response.flags & dns.flags.AD


def test_a_cut_answer_says_so_in_words_where_there_is_edns(sixty: Catalog) -> None:
    response = Asker(sixty).ask("web.service.consul", "SRV", edns=512)
    assert [option.to_text() for option in response.options] == ["EDE 0 (Other): response truncated"]


@pytest.mark.ci
def test_only_the_payload_sizes_of_haproxy_get_partial_addresses() -> None:
    catalog = Catalog()
    catalog.add(*(make_instance(Node(f"n{number}", f"10.0.{number // 200}.{number % 200}"), "web") for number in range(520)))
    asker = Asker(catalog)
    assert [size for size in (512, 1232, 4096, 8192) if is_truncated(asker.ask("web.service.consul", edns=size))] == [1232, 4096]
    assert is_truncated(asker.ask("web.service.consul", edns=8192, want_dnssec=True))


def test_a_client_subnet_may_end_within_a_byte(sixty: Catalog) -> None:
    subnet = dns.edns.ECSOption("192.0.2.0", 23)
    assert list(Asker(sixty).ask("host-1.node.consul", options=[subnet]).options) == [subnet]


def test_haproxy_gets_the_addresses_that_fit_without_tc(sixty: Catalog) -> None:
    response = Asker(sixty).ask("web.service.consul", edns=512)
    assert (is_truncated(response), len(lines(response.answer))) == (False, 29)
