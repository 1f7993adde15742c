"""Answers about one address: the address of a node, an address in a name, and the name for an address (reverse lookup)."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address
from typing import Final

from rostra.common.model.catalog import Node, ServiceInstance, ServiceSummary
from rostra.common.model.plain import plain_address
from rostra.common.model.topics import NODE_ENTRY_KEY, NODES, SERVICES, Topic, TopicKind, node_key
from rostra.dns.core.answer import Answer, Question
from rostra.dns.core.choices import Choice, Choices
from rostra.dns.core.common_answers import address_bodies, alias_to, empty_name, no_data, no_name, records_of
from rostra.dns.core.names import read_reverse
from rostra.dns.core.records import address_body, make_body, parse_address
from rostra.dns.core.wire import Rcode, RRType
from rostra.dns.core.zone import AddressRecords
from rostra.views.view import View

MAX_REVERSE_SERVICES: Final = 256
"""A reverse lookup searches the services if no node has the address. In a catalog with more services than this, it searches nodes only."""


def answer_address(question: Question, address: IPv4Address | IPv6Address) -> Answer:
    """Answers ``HEX.addr`` with the address in the name."""
    body = address_body(address, question.settings.node_ttl_s)
    addresses = AddressRecords(a=(body,)) if address.version == 4 else AddressRecords(aaaa=(body,))
    quirk = question.settings.compat.address_of_any_type
    bodies = addresses.bodies if quirk else address_bodies(addresses, question.qtype)
    return Answer(answer=records_of(bodies)) if bodies else no_data(question)


def answer_node(question: Question, name: str) -> Answer:
    """Answers ``NODE.node`` with the node's addresses, its metadata as TXT, or a CNAME if its address is a host name."""
    entry = question.view_reader.entry(Topic(TopicKind.NODE, name), NODE_ENTRY_KEY)
    if entry is None or not isinstance(entry.value, Node) or node_key(entry.value.name) != node_key(name):  # an ID is no name here
        return _no_node(question, name)
    records = question.zone.node(entry.value)
    reason = "" if records.addresses.are_known else "the node's address is neither an IP address nor a host name"
    if records.addresses.host:
        return alias_to(records.addresses, question.settings.node_ttl_s)
    addresses = address_bodies(records.addresses, question.qtype)
    answer = records_of(addresses + (records.texts if question.qtype in (RRType.TXT, RRType.ANY) else ()))
    asked_address = question.qtype in (RRType.A, RRType.AAAA) and question.settings.enable_additional_node_meta_txt
    additional = records_of(records.texts) if asked_address else ()
    if answer:
        return Answer(answer=answer, additional=additional)
    if question.settings.compat.node_nodata_without_soa:
        return Answer(additional=additional)
    return no_data(question, reason)


def _no_node(question: Question, name: str) -> Answer:
    """Answers for an unknown node. If there is a node ``a.b``, the name ``b`` exists too, without records (RFC 8020)."""
    view = question.view_reader.view(NODES)
    dotted = view.memo("dns: node names with dots", lambda: [node_key(node.name) for node in _nodes(view) if "." in node.name])
    if any(other.endswith(f".{name}") for other in dotted):
        return empty_name(question)
    return no_name(question, "no such node")


def answer_reverse(question: Question) -> Answer | None:
    """Answers ``….in-addr.arpa`` and ``….ip6.arpa`` with the names of the nodes at that address, else of the services. The names are always
    in the first domain."""
    address = read_reverse(question.labels)
    is_asked = question.qtype in (RRType.PTR, RRType.ANY) or question.settings.compat.address_of_any_type
    if address is None or not is_asked:
        return None
    zone = question.zone
    names = [zone.node_name(node) for node in _nodes_at(question, address)]
    names = names or [zone.service_name(service) for service in _services_at(question, address)]
    choices = Choices(Choice(make_body(RRType.PTR, question.settings.node_ttl_s, name), name) for name in names if name)
    if choices.records:
        return Answer(choices=choices)
    if question.settings.compat.unknown_reverse_servfail:
        return Answer(Rcode.SERVFAIL, authoritative=False, offers_recursion=True, outside=question.labels)
    return None


def _nodes(view: View) -> list[Node]:
    return [node for node in view.values() if isinstance(node, Node)]


def _nodes_at(question: Question, address: IPv4Address | IPv6Address) -> list[str]:
    view = question.view_reader.view(NODES)

    def by_address() -> dict[str, list[str]]:
        table: dict[str, list[str]] = {}
        for node in _nodes(view):
            table.setdefault(_canonical(node.address), []).append(node.name)
        return table

    return view.memo("dns: nodes by address", by_address).get(str(address), [])


def _services_at(question: Question, address: IPv4Address | IPv6Address) -> list[str]:
    summaries = question.view_reader.view(SERVICES)
    if len(summaries) > MAX_REVERSE_SERVICES:
        return []
    names = [summary.name for summary in summaries.values() if isinstance(summary, ServiceSummary)]
    views = question.view_reader.views([Topic(TopicKind.SERVICE, name) for name in names])
    return [name for name, view in zip(names, views, strict=True) if str(address) in _service_addresses(view)]


def _service_addresses(view: View) -> frozenset[str]:
    def collect() -> frozenset[str]:
        return frozenset(_canonical(value.service.address) for value in view.values() if isinstance(value, ServiceInstance))

    return view.memo("dns: addresses", collect)


def _canonical(address: str) -> str:
    """Returns the canonical spelling of the IP address in the text, and any other host unchanged."""
    host = plain_address(address)[0]
    return str(parse_address(host)) if ":" in host else host
