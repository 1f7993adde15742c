"""Builds the DNS answers about the zone itself: its apex (the domain's own name) and its name servers. Also decides which queries are
refused. ``empty_name`` is the answer for a name that exists only because there are names under it. ``settings.compat`` has switches that
reproduce Consul's deviations from the RFCs."""

from typing import Final

from rostra.common.model.address_parsing import is_host_name
from rostra.common.model.catalog import HealthStatus, Node, ServiceInstance
from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError, Question
from rostra.dns.core.choices import Choice, Choices
from rostra.dns.core.common_answers import address_bodies, empty_name, no_data, records_of
from rostra.dns.core.records import Record, name_record
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.view_reader import SERVERS
from rostra.dns.core.wire import CLASS_ANY, CLASS_IN, META_TYPES, Rcode, Request, RRType

MAX_NAME_SERVERS: Final = 3
_TRANSFERS: Final = (RRType.AXFR, RRType.IXFR)
_NOT_IMPLEMENTED: Final = frozenset({*META_TYPES, RRType.OPT})


def refusal(request: Request, settings: DnsSettings) -> Answer | None:
    """Returns REFUSED for every class except IN and for zone transfers, NOTIMP for other meta types (RFC 6895 section 3.1), and None for an
    acceptable query."""
    if request.qclass not in (CLASS_IN, CLASS_ANY) and not settings.compat.lenient_questions:
        return Answer(Rcode.REFUSED, authoritative=False, error=ExtendedError(ErrorCode.NOT_SUPPORTED, "only class IN is supported"))
    if request.qtype in _TRANSFERS:
        return Answer(Rcode.REFUSED, authoritative=False, error=ExtendedError(ErrorCode.PROHIBITED, "zone transfers are not supported"))
    return Answer(Rcode.NOTIMP, authoritative=False) if request.qtype in _NOT_IMPLEMENTED else None


def answer_outside(question: Question) -> Answer:
    """Returns REFUSED for names of other domains. ``outside`` lets a recursor resolve the name instead."""
    error = ExtendedError(ErrorCode.NOT_AUTHORITATIVE, "not authoritative for this domain")
    return Answer(Rcode.REFUSED, authoritative=False, error=error, outside=question.labels)


def answer_apex(question: Question) -> Answer:
    """Returns the SOA and NS records of the zone, with the addresses of the name servers."""
    soa = question.zone.soa(question.view_reader.serial())
    match question.qtype:
        case RRType.SOA:
            servers, glue = _name_servers(question, soa.owner)
            return Answer(answer=(soa,), authority=servers, additional=glue, is_cacheable=False)
        case RRType.NS:
            servers, glue = _name_servers(question, soa.owner)
            return Answer(answer=servers, additional=glue, is_cacheable=False) if servers else no_data(question)
        case RRType.ANY if not question.settings.compat.empty_names_nxdomain:
            servers, glue = _name_servers(question, soa.owner)
            return Answer(answer=(soa, *servers), additional=glue, is_cacheable=False)
        case _:
            return empty_name(question)


def answer_name_server(question: Question) -> Answer:
    """Returns the addresses of the servers for ``ns``, the primary name server in the SOA record."""
    bodies = [body for node in _servers(question) for body in address_bodies(question.zone.node(node).addresses, question.qtype)]
    if not bodies or question.settings.compat.empty_names_nxdomain:
        return empty_name(question)
    return Answer(choices=Choices(Choice(body) for body in bodies))


def _servers(question: Question) -> list[Node]:
    """Returns the servers that are not critical, or else all: a zone needs a name server."""
    view = question.view_reader.view(SERVERS)
    servers = [instance for instance in view.values() if isinstance(instance, ServiceInstance)]
    healthy = [server for server in servers if server.status is not HealthStatus.CRITICAL]
    return [server.node for server in healthy or servers]


def _name_servers(question: Question, owner: bytes) -> tuple[tuple[Record, ...], tuple[Record, ...]]:
    """Returns NS records of at most three servers, chosen at random each time, and their addresses. Leaves out servers whose name is not a
    valid host name. If that leaves none, the name server is ``ns``."""
    zone, nodes = question.zone, _servers(question)
    named = [node for node in nodes if is_host_name(node.name) and zone.node_name(node.name)]
    if nodes and not named and not question.settings.compat.empty_names_nxdomain:
        bodies = dict.fromkeys(body for node in nodes for body in zone.node(node).addresses.bodies)
        server = name_record(RRType.NS, owner, zone.name_server(), question.settings.node_ttl_s)
        return (server,), records_of(tuple(bodies), server.target)
    chosen = question.source.sample(named, min(MAX_NAME_SERVERS, len(named)))
    servers = tuple(name_record(RRType.NS, owner, zone.node_name(node.name), question.settings.node_ttl_s) for node in chosen)
    glue = (records_of(zone.node(node).addresses.bodies, zone.node_name(node.name)) for node in chosen)
    return servers, tuple(record for records in glue for record in records)
