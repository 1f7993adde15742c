"""Resolves a DNS question to its records: selects the handler for the kind of name (its *form*), then follows CNAME and SRV targets.

Handlers read the views through a ``ViewReader``, which raises ``MissingView`` if this process does not have a view yet. The results of
prepared queries are passed in the question, and ``MissingQuery`` is raised for one that has not been executed yet. In both cases the caller
fetches the data and tries again.

A record's *owner* is its name, and its *body* is the rest. An answer's ``choices`` are the records that are shuffled for each response;
``outside`` is a name left to a recursor, and ``remote`` has the targets left to other datacenters. ``settings.compat`` has switches that
reproduce Consul's deviations from the RFCs.
"""

from itertools import islice
from typing import Final, assert_never

from msgspec.structs import replace

from rostra.dns.core.answer import Answer, ErrorCode, ExtendedError, Question, Target
from rostra.dns.core.common_answers import empty_name, no_name
from rostra.dns.core.infrastructure import answer_apex, answer_name_server, answer_outside
from rostra.dns.core.names import AddressName, Apex, EmptyName, Form, NameServer, NodeName, QueryName, ServiceName, UnknownName, read_form
from rostra.dns.core.node_answers import answer_address, answer_node, answer_reverse
from rostra.dns.core.query_answers import answer_query
from rostra.dns.core.records import Record, with_ttl_of
from rostra.dns.core.service_answers import answer_service
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import Rcode, RRType, pack_name
from rostra.dns.core.zone import Zone

MAX_ALIASES: Final = 8
"""The most CNAMEs that are followed within our domains. The client's resolver follows the rest of a longer chain."""

MAX_TARGETS: Final = 16
"""The most SRV targets whose addresses are looked up and added to an answer. This is for host names in our domains that are not the name of
the instance's own node."""

_APEX_TYPES: Final = (RRType.SOA, RRType.NS)
_LOOP: Final = ExtendedError(ErrorCode.OTHER, "CNAME loop")


def locate(labels: tuple[bytes, ...], zones: tuple[Zone, ...], datacenter: str) -> tuple[Zone, Form | None]:
    """Returns the zone of a name, which is the longest domain that it ends with, and its form there. Returns the first zone and None for a
    name outside of our domains."""
    found, under = zones[0], None
    for zone in zones:
        end = len(labels) - len(zone.labels)
        if labels[end:] == zone.labels and (under is None or end < len(under)):
            found, under = zone, labels[:end]
    return found, None if under is None else read_form(under, datacenter)


def answer_question(question: Question, aliases: tuple[tuple[bytes, ...], ...] = ()) -> Answer:
    """Returns the answer, with the records of the names that it refers to. ``aliases`` own the CNAMEs that led to this question.
    Raises ``MissingView`` or ``MissingQuery``."""
    answer = _answer_form(question)
    if answer.targets:
        return _with_targets(question, answer)
    if answer.alias is None or question.qtype == RRType.CNAME:
        return answer
    if question.qtype == RRType.ANY and not question.settings.compat.alias_addresses:
        return answer
    return _follow(question, answer, answer.alias, (*aliases, question.labels))


def _answer_form(question: Question) -> Answer:
    form = question.form
    if form is None:
        return answer_reverse(question) or answer_outside(question)
    if question.qtype in _APEX_TYPES and question.settings.compat.apex_records_everywhere:
        form = Apex()
    match form:
        case ServiceName():
            return answer_service(question, form)
        case NodeName():
            return answer_node(question, form.node)
        case QueryName():
            return answer_query(question, form.query)
        case AddressName():
            return answer_address(question, form.address)
        case Apex():
            return answer_apex(question)
        case NameServer():
            return answer_name_server(question)
        case EmptyName():
            return empty_name(question)
        case UnknownName():
            return no_name(question, form.reason)
        case _:
            assert_never(form)


def answer_target(question: Question, target: Target) -> Answer:
    """Resolves a CNAME or SRV target with the views of ``question``. If an SRV target is itself a CNAME, that is not followed."""
    zone, form = locate(target.labels, question.zones, question.settings.datacenter)
    question = replace(question, labels=target.labels, qtype=target.qtype, zone=zone, form=form)
    return answer_question(question, target.aliases) if target.aliases else _answer_form(question)


def with_target(answer: Answer, target: Target, target_answer: Answer, settings: DnsSettings) -> Answer:
    """Adds ``target_answer``, the answer for a target. After a CNAME, the response code is that of the last name (RFC 6604)."""
    if target.ttl_of:
        target_answer = _with_ttl_of(target_answer, target.ttl_of)
    owner = pack_name(target.labels)
    is_cacheable = answer.is_cacheable and target_answer.is_cacheable
    # No CNAME led here, so this is an SRV target: its addresses go into the additional section.
    if not target.aliases:
        chosen = (Record(owner, choice.body) for choice in target_answer.choices.records)
        fixed = (record for record in _with_owner(target_answer.answer, owner) if record.owner == owner)
        return replace(answer, additional=(*answer.additional, *chosen, *fixed), is_cacheable=is_cacheable)
    return replace(
        target_answer,
        answer=answer.answer + _with_owner(target_answer.answer, owner),
        owner=target_answer.owner or owner,
        authority=() if settings.compat.alias_addresses else target_answer.authority,
        additional=_with_owner(target_answer.additional, owner),
        error=target_answer.error or answer.error,
        is_cacheable=is_cacheable,
    )


def _follow(question: Question, answer: Answer, alias: tuple[bytes, ...], aliases: tuple[tuple[bytes, ...], ...]) -> Answer:
    """Adds the records of the CNAME's target (RFC 1034 section 4.3.2, 3a). A loop is an error (section 3.6.2)."""
    compat = question.settings.compat
    datacenter = _datacenter_of(alias, question)
    if not datacenter:
        return replace(answer, outside=alias)
    if alias in aliases:
        return replace(answer, rcode=Rcode.SERVFAIL, authoritative=False, error=_LOOP)
    if len(aliases) > MAX_ALIASES:
        return answer
    # With ``alias_ttl``, the target's records get the TTL of the CNAME.
    ttl_of = answer.answer[-1].body if compat.alias_ttl and isinstance(question.form, ServiceName | QueryName) else b""
    return _add(question, answer, Target(alias, RRType.A if compat.alias_addresses else question.qtype, datacenter, aliases, ttl_of))


def _with_targets(question: Question, answer: Answer) -> Answer:
    """Adds the addresses of SRV targets in our domains (RFC 2782, "Additional Data")."""
    ours = ((labels, found) for labels in answer.targets if (found := _datacenter_of(labels, question)))
    for labels, datacenter in islice(ours, MAX_TARGETS):
        ttl_of = answer.choices.records[0].body if question.settings.compat.alias_ttl else b""
        for qtype in (RRType.A, RRType.AAAA):
            answer = _add(question, answer, Target(labels, qtype, datacenter, aliases=(), ttl_of=ttl_of))
    return answer


def _add(question: Question, answer: Answer, target: Target) -> Answer:
    if target.datacenter != question.settings.datacenter.lower():
        return replace(answer, remote=(*answer.remote, target))
    return with_target(answer, target, answer_target(question, target), question.settings)


def _datacenter_of(labels: tuple[bytes, ...], question: Question) -> str:
    """Returns the datacenter that a direct query to this agent for the name would use, because resolvers cache a target's records under
    that name. Returns an empty string for a name outside of our domains."""
    _, form = locate(labels, question.zones, question.home)
    if form is None:
        return ""
    return form.datacenter if isinstance(form, UnknownName) and form.datacenter else question.home


def _with_ttl_of(target_answer: Answer, body: bytes) -> Answer:
    answer = tuple(record._replace(body=with_ttl_of(record.body, body)) for record in target_answer.answer)
    remote = tuple(replace(target, ttl_of=body) for target in target_answer.remote)
    return replace(target_answer, answer=answer, choices=target_answer.choices.with_ttl_of(body), remote=remote)


def _with_owner(records: tuple[Record, ...], owner: bytes) -> tuple[Record, ...]:
    """Sets ``owner``, the target of the alias, as the name of the records that have none. They would otherwise belong to the qname."""
    return tuple(record if record.owner else record._replace(owner=owner) for record in records)
