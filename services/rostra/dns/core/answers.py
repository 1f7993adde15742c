"""Finds the RRsets for a question: the form of its name selects one small answerer.

An answerer reads the views through a ``ViewReader``, which raises ``MissingView`` if this process does not have a view yet. What prepared
queries find is in the question; ``MissingQuery`` says that one has yet to be executed.
"""

from __future__ import annotations

from itertools import islice
from typing import Final, assert_never

from msgspec.structs import replace

from rostra.dns.core.answer import Answer, Question
from rostra.dns.core.common_answers import empty_name, no_name
from rostra.dns.core.infrastructure import answer_apex, answer_name_server, answer_outside
from rostra.dns.core.names import AddressName, Apex, EmptyName, Form, NameServer, NodeName, QueryName, ServiceName, UnknownName, read_form
from rostra.dns.core.node_answers import answer_address, answer_node, answer_reverse
from rostra.dns.core.query_answers import answer_query
from rostra.dns.core.records import Record, with_ttl_of
from rostra.dns.core.service_answers import answer_service
from rostra.dns.core.wire import RRType, pack_name
from rostra.dns.core.zone import Zone

MAX_ALIASES: Final = 8
"""CNAMEs followed within our domains. The client's resolver follows the rest of a longer chain."""

MAX_TARGETS: Final = 16
"""SRV targets whose addresses are looked up and added to an answer. This is for host names in our domains that are not the name of the
instance's own node."""

_APEX_TYPES: Final = (RRType.SOA, RRType.NS)


def locate(labels: tuple[bytes, ...], zones: tuple[Zone, ...], datacenter: str) -> tuple[Zone, Form | None]:
    """Returns the zone of a name, which is the longest domain that it ends with, and its form there. Returns the first zone and None for a
    name outside of our domains."""
    found, under = zones[0], None
    for zone in zones:
        end = len(labels) - len(zone.labels)
        if labels[end:] == zone.labels and (under is None or end < len(under)):
            found, under = zone, labels[:end]
    return found, None if under is None else read_form(under, datacenter)


def answer_question(question: Question, aliases: int = 0) -> Answer:
    """Returns the answer, with the records of the names that it refers to. ``aliases`` have led to this question. Raises ``MissingView``
    or ``MissingQuery``."""
    answer = _answer_form(question)
    if answer.targets:
        return _with_targets(question, answer)
    if answer.alias is None or question.qtype == RRType.CNAME:
        return answer
    if question.qtype == RRType.ANY and not question.settings.compat.alias_addresses:
        return answer
    return _follow(question, answer, answer.alias, aliases + 1)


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


def _follow(question: Question, answer: Answer, alias: tuple[bytes, ...], aliases: int) -> Answer:
    """Adds the records of the CNAME's target (RFC 1034 section 4.3.2, 3a). The response code is that of the last name (RFC 6604)."""
    asks_all = question.settings.compat.alias_addresses
    further = _about(question, alias, RRType.A if asks_all else question.qtype)
    if further.form is None:
        return replace(answer, outside=alias)
    if aliases > MAX_ALIASES:
        return answer
    rest = answer_question(further, aliases)
    if question.settings.compat.alias_ttl and isinstance(question.form, ServiceName | QueryName):
        rest = _with_ttl_of(rest, answer.answer[-1].body)
    owner = pack_name(alias)
    return replace(
        rest,
        answer=answer.answer + _owned(rest.answer, owner),
        owner=rest.owner or owner,
        authority=() if asks_all else rest.authority,
        additional=_owned(rest.additional, owner),
        is_cacheable=answer.is_cacheable and rest.is_cacheable,
    )


def _with_targets(question: Question, answer: Answer) -> Answer:
    """Adds the addresses of SRV targets in our domains (RFC 2782, "Additional Data")."""
    additional: list[Record] = []
    is_cacheable = answer.is_cacheable
    targets = (_about(question, labels, RRType.A) for labels in answer.targets)
    for target in islice((target for target in targets if target.form is not None), MAX_TARGETS):
        owner = pack_name(target.labels)
        for qtype in (RRType.A, RRType.AAAA):
            rest = answer_question(replace(target, qtype=qtype), MAX_ALIASES)
            if question.settings.compat.alias_ttl:
                rest = _with_ttl_of(rest, answer.choices.records[0].body)
            additional += (Record(owner, choice.body) for choice in rest.choices.records)
            additional += (record for record in _owned(rest.answer, owner) if record.owner == owner)
            is_cacheable = is_cacheable and rest.is_cacheable
    return replace(answer, additional=answer.additional + tuple(additional), is_cacheable=is_cacheable)


def _about(question: Question, labels: tuple[bytes, ...], qtype: int) -> Question:
    zone, form = locate(labels, question.zones, question.settings.datacenter)
    return replace(question, labels=labels, qtype=qtype, zone=zone, form=form)


def _with_ttl_of(rest: Answer, body: bytes) -> Answer:
    answer = tuple(record._replace(body=with_ttl_of(record.body, body)) for record in rest.answer)
    return replace(rest, answer=answer, choices=rest.choices.with_ttl_of(body))


def _owned(records: tuple[Record, ...], owner: bytes) -> tuple[Record, ...]:
    """Gives records without an owner, which belong to the qname, the owner ``owner``: the target of the alias."""
    return tuple(record if record.owner else record._replace(owner=owner) for record in records)
