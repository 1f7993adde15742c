"""DNS on a node in one process and in six: dnspython and ``dig``, over UDP and TCP."""

import socket
import subprocess
from collections.abc import Iterator
from ipaddress import ip_address

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import pytest

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..process.harness.deployment import HOST, Deployment

pytestmark = pytest.mark.process

TRANSPORTS = pytest.mark.parametrize("tcp", [False, True], ids=["udp", "tcp"])


@pytest.fixture
def service(node: Deployment) -> Iterator[str]:
    """A service ``mail`` on two nodes, one of them with an IPv6 address."""
    for name, address in (("mail-1", "127.0.0.21"), ("mail-2", "::22")):
        node.api.register(name, address, Service={"Service": "mail", "Port": 25, "Tags": ["smtp"]})
    eventually(lambda: all(node.dns.addresses("mail.service.consul", kind) for kind in ("A", "AAAA")), 2.0, "DNS shows both instances")
    yield "mail.service.consul"
    for name in ("mail-1", "mail-2"):
        node.api.deregister(name)


@TRANSPORTS
def test_a_node_is_found_by_its_name_with_and_without_the_datacenter(node: Deployment, tcp: bool) -> None:
    assert node.dns.addresses(f"{node.node}.node.consul", tcp=tcp) == [HOST]
    assert node.dns.addresses(f"{node.node}.node.dc1.consul", tcp=tcp) == [HOST]


def test_names_are_found_whatever_the_case_of_their_letters(node: Deployment) -> None:
    assert node.dns.addresses(f"{node.node.upper()}.NODE.Consul") == [HOST]


@TRANSPORTS
def test_the_own_service_is_found(node: Deployment, tcp: bool) -> None:
    assert node.dns.addresses("consul.service.consul", tcp=tcp) == [HOST]


@TRANSPORTS
def test_a_service_is_found_by_either_family(node: Deployment, service: str, tcp: bool) -> None:
    assert node.dns.addresses(service, "A", tcp=tcp) == ["127.0.0.21"]
    assert node.dns.addresses(service, "AAAA", tcp=tcp) == ["::22"]
    assert node.dns.addresses(f"smtp.{service}", "A", tcp=tcp) == ["127.0.0.21"]


@TRANSPORTS
def test_srv_names_port_and_node_with_the_address_beside_it(node: Deployment, tcp: bool) -> None:
    answer = node.dns.ask("consul.service.consul", "SRV", tcp=tcp)
    (rrset,) = answer.answer
    (record,) = rrset
    assert record.to_text() == f"1 1 {node.ports.server} {node.node}.node.dc1.consul."
    glue = {(rrset.name.to_text(), item.to_text()) for rrset in answer.additional for item in rrset if rrset.rdtype == dns.rdatatype.A}
    assert glue == {(f"{node.node}.node.dc1.consul.", HOST)}


def test_answers_are_authoritative_and_may_not_be_kept(node: Deployment) -> None:
    answer = node.dns.ask(f"{node.node}.node.consul")
    assert answer.flags & dns.flags.AA
    assert [rrset.ttl for rrset in answer.answer] == [0]


@pytest.mark.parametrize("name", ["nobody.node.consul", "nothing.service.consul", "x.unknown.consul", "consul.service.elsewhere.consul"])
@TRANSPORTS
def test_what_is_not_there_is_nxdomain_with_soa(node: Deployment, name: str, tcp: bool) -> None:
    answer = node.dns.ask(name, tcp=tcp)
    assert node.dns.code(name, tcp=tcp) == "NXDOMAIN"
    assert [rrset.rdtype for rrset in answer.authority] == [dns.rdatatype.SOA]
    assert answer.authority[0][0].mname.to_text() == "ns.consul."


def test_a_question_about_another_domain_is_refused(node: Deployment) -> None:
    assert node.dns.code("example.com") == "REFUSED"


def test_bytes_that_are_no_dns_message_harm_nobody(node: Deployment) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for garbage in (b"", b"\x00", b"\xff" * 40, b"\x00" * 12, bytes(range(256)) * 5):
            sender.sendto(garbage, (HOST, node.ports.dns))
    assert node.dns.addresses(f"{node.node}.node.consul") == [HOST]


@pytest.mark.ci
@pytest.mark.interop("dig")
@pytest.mark.parametrize("transport", ["+notcp", "+tcp"])
def test_dig_reads_the_answers(node: Deployment, transport: str) -> None:
    def dig(*question: str) -> str:
        command = [
            "dig",
            f"@{HOST}",
            "-p",
            str(node.ports.dns),
            transport,
            "+norecurse",
            f"+time={stretched(2):.0f}",
            "+tries=1",
            *question,
        ]
        return subprocess.run(command, capture_output=True, text=True, timeout=stretched(10), check=True).stdout

    assert dig("+short", f"{node.node}.node.consul").split() == [HOST]
    assert dig("+short", "consul.service.consul", "SRV").split() == ["1", "1", str(node.ports.server), f"{node.node}.node.dc1.consul."]
    missing = dig("nothing.service.consul")
    assert "status: NXDOMAIN" in missing
    assert "SOA\tns.consul." in missing
    assert ";; Warning" not in missing


def test_a_node_is_found_by_its_id_and_a_service_by_its_second_address(node: Deployment) -> None:
    node_id = "5d1a7c3e-0b2f-4c6d-9e8a-1f2b3c4d5e6f"
    service = {"Service": "dual", "Address": "127.0.0.24", "TaggedAddresses": {"lan_ipv6": {"Address": "fd00::24"}}}
    node.api.register("by-id", "127.0.0.23", ID=node_id, Service=service)
    try:
        eventually(lambda: node.dns.addresses(f"{node_id}.node.consul") == ["127.0.0.23"], 5.0, "the ID resolves")
        reverse = ip_address("fd00::24").reverse_pointer
        eventually(lambda: node.dns.addresses(reverse, "PTR") == ["dual.service.dc1.consul."], 5.0, "the address has a name")
    finally:
        node.api.deregister("by-id")
    eventually(lambda: node.dns.code(f"{node_id}.node.consul") == "NXDOMAIN", 5.0, "the ID is gone")


def test_the_parent_of_a_prepared_query_exists_as_long_as_the_query(node: Deployment) -> None:
    """RFC 8020."""
    created = node.api.ask("POST", "/v1/query", {"Name": "p.Q.r", "Service": {"Service": "consul"}}).raise_for_status().json()
    try:
        assert node.dns.addresses("p.q.r.query.consul")
        for name, code in (("q.r", "NOERROR"), ("r", "NOERROR"), ("q", "NXDOMAIN"), ("x.r", "NXDOMAIN")):
            response = node.dns.ask(f"{name}.query.consul")
            assert (dns.rcode.to_text(response.rcode()), response.answer, len(response.authority)) == (code, [], 1)
        assert node.api.ask("GET", "/v1/query/r/execute").status_code == 404
    finally:
        node.api.ask("DELETE", f"/v1/query/{created['ID']}").raise_for_status()
    assert node.dns.code("r.query.consul") == "NXDOMAIN"
