"""Builds the DNS answers for a node's name, for a name that encodes an address (``HEX.addr``), and for reverse lookups.

A record's *body* is the packed record without its name. ``view.memo`` caches a value until the view changes. ``settings.compat`` has
switches that reproduce Consul's deviations from the RFCs.
"""

from ipaddress import IPv4Address, IPv6Address

from rostra.common.model.address_parsing import canonical_address, lan_addresses
from rostra.common.model.catalog import Node, Service
from rostra.common.model.topics import NODES, Topic, TopicKind, node_key
from rostra.dns.core.answer import Answer, ExtendedError, Question
from rostra.dns.core.choices import Choice, Choices
from rostra.dns.core.common_answers import address_bodies, alias_to, empty_name, no_data, no_name, records_of
from rostra.dns.core.names import read_reverse
from rostra.dns.core.records import address_body, make_body
from rostra.dns.core.wire import Rcode, RRType
from rostra.dns.core.zone import AddressRecords
from rostra.views.reads.topic_resolver import is_node_id
from rostra.views.view import View


def answer_address(question: Question, address: IPv4Address | IPv6Address) -> Answer:
    """Resolves ``HEX.addr`` to the address in the name."""
    body = address_body(address, question.settings.node_ttl_s)
    addresses = AddressRecords(a=(body,)) if address.version == 4 else AddressRecords(aaaa=(body,))
    quirk = question.settings.compat.address_of_any_type
    bodies = addresses.bodies if quirk else address_bodies(addresses, question.qtype)
    return Answer(answer=records_of(bodies)) if bodies else no_data(question)


def answer_node(question: Question, name: str) -> Answer:
    """Resolves ``NODE.node`` to the node's addresses, its metadata as TXT, or a CNAME if its address is a host name. ``NODE`` is a name
    or a whole ID."""
    node = _find_node(question, name)
    if node is None:
        return _no_node(question, name)
    records = question.zone.node(node)
    reason = "" if records.addresses.are_known else "the node's address is neither an IP address nor a host name"
    if records.addresses.host:
        return alias_to(records.addresses, question.settings.node_ttl_s)
    addresses = address_bodies(records.addresses, question.qtype)
    answer = records_of(addresses + (records.texts if question.qtype in (RRType.TXT, RRType.ANY) else ()))
    wants_meta_txt = question.qtype in (RRType.A, RRType.AAAA) and question.settings.enable_additional_node_meta_txt
    additional = records_of(records.texts) if wants_meta_txt else ()
    if answer:
        return Answer(answer=answer, additional=additional)
    if question.settings.compat.node_nodata_without_soa:
        return Answer(additional=additional)
    return no_data(question, reason)


def _find_node(question: Question, name_or_id: str) -> Node | None:
    """Returns the node with this name, or else with this ID. A prefix of an ID finds nothing, because it may be meant as a name."""
    entry, key = question.view_reader.node(name_or_id), node_key(name_or_id)
    if entry is not None and isinstance(node := entry.value, Node) and key in (node_key(node.name), node.id.lower()):
        return node
    if not is_node_id(key):
        return None
    view = question.view_reader.view(NODES)
    return view.memo("dns: nodes by ID", lambda: {node.id.lower(): node for node in _nodes(view)}).get(key)


def _no_node(question: Question, name: str) -> Answer:
    """Returns the answer for an unknown node. If there is a node ``a.b``, the name ``b`` exists too, without records (RFC 8020)."""
    view = question.view_reader.view(NODES)
    if name in view.memo("dns: parents of node names", lambda: _parent_names(view)):
        return empty_name(question)
    return no_name(question, "no such node")


def _parent_names(nodes: View) -> set[str]:
    parents = set()
    for entry in nodes.entries():
        name = entry.key
        while name := name.partition(".")[2]:
            parents.add(name)
    return parents


def answer_reverse(question: Question) -> Answer | None:
    """Resolves ``….in-addr.arpa`` and ``….ip6.arpa`` to the names of the nodes at that address, or else of the services. The names are
    always in the first domain. Returns None if the name should be treated as outside of our domains."""
    address = read_reverse(question.labels)
    is_reverse_type = question.qtype in (RRType.PTR, RRType.ANY) or question.settings.compat.address_of_any_type
    if address is None or not is_reverse_type:
        return None
    zone, text = question.zone, canonical_address(str(address))
    names = [zone.node_name(node) for node in _nodes_at(question, text)]
    if not names:
        names = [zone.service_name(service) for service in _services_at(question, text)]
    choices = Choices(Choice(make_body(RRType.PTR, question.settings.node_ttl_s, name), name) for name in names if name)
    if choices.records:
        return Answer(choices=choices)
    if question.settings.compat.unknown_reverse_servfail:
        return Answer(Rcode.SERVFAIL, authoritative=False, offers_recursion=True, outside=question.labels)
    return None


def undecided_address(labels: tuple[bytes, ...], error: ExtendedError) -> Answer:
    """Returns SERVFAIL for a reverse lookup when it is unknown whether a service has the address. A recursor may still resolve it."""
    return Answer(Rcode.SERVFAIL, authoritative=False, error=error, outside=labels, is_undecided=True, is_cacheable=False)


def _nodes(view: View) -> list[Node]:
    return [node for node in view.values() if isinstance(node, Node)]


def _nodes_at(question: Question, address: str) -> list[str]:
    view = question.view_reader.view(NODES)

    def by_address() -> dict[str, list[str]]:
        table: dict[str, list[str]] = {}
        for node in _nodes(view):
            for each in lan_addresses(node):
                table.setdefault(each, []).append(node.name)
        return table

    return view.memo("dns: nodes by address", by_address).get(address, [])


def _services_at(question: Question, address: str) -> list[str]:
    view = question.view_reader.view(Topic(TopicKind.ADDRESS, address))

    def collect() -> list[str]:
        return sorted({each.name.lower(): each.name for each in view.values() if isinstance(each, Service)}.values())

    return view.memo("dns: service names", collect)
