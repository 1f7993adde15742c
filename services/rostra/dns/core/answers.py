"""Finds the RRsets for a question. Small answerers run in the order of ``ANSWERERS``; each returns an answer, or None to pass the question
on.

An answerer reads the views through a ``ViewReader``, which raises ``MissingView`` if this process does not have a view yet. What prepared
queries find is in the context; ``MissingQuery`` says that one has yet to be executed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from rostra.dns.core.answer import Answer, AnswerContext, Question
from rostra.dns.core.infrastructure import (
    answer_apex,
    answer_class,
    answer_empty_name,
    answer_meta,
    answer_name_server,
    answer_outside,
    answer_unknown,
)
from rostra.dns.core.names import QueryName, ServiceName, UnknownName, read_form
from rostra.dns.core.node_answers import answer_address, answer_node, answer_reverse
from rostra.dns.core.query_answers import answer_query
from rostra.dns.core.records import Record, with_ttl_of
from rostra.dns.core.service_answers import answer_service
from rostra.dns.core.wire import Request, RRType, pack_name
from rostra.dns.core.zone import find_zone

MAX_ALIASES: Final = 8
"""CNAMEs followed within our domains. The client's resolver follows the rest of a longer chain."""

MAX_TARGETS: Final = 16
"""SRV targets whose addresses are looked up and added to an answer. This is for host names in our domains that are not the name of the
instance's own node."""

ANSWERERS: Final[tuple[Callable[[Question], Answer | None], ...]] = (
    answer_class,
    answer_meta,
    answer_reverse,
    answer_outside,
    answer_apex,
    answer_name_server,
    answer_empty_name,
    answer_address,
    answer_node,
    answer_service,
    answer_query,
    answer_unknown,
)

_OUTSIDE: Final = UnknownName("outside of the domains served here")


def answer_request(request: Request, context: AnswerContext) -> Answer:
    """Returns the answer to a well-formed request. Raises ``MissingView`` or ``MissingQuery``."""
    return _answer(request, request.labels, context, 0)


def _answer(request: Request, labels: tuple[bytes, ...], context: AnswerContext, aliases: int) -> Answer:
    zone = find_zone(context.zones, labels)
    form = read_form(labels[: len(labels) - len(zone.labels)], context.settings.datacenter) if zone else _OUTSIDE
    question = Question(request, labels, zone, form, context)
    answer = next(answer for answerer in ANSWERERS if (answer := answerer(question)) is not None)
    if answer.targets:
        return _with_targets(question, answer)
    if answer.alias is None or request.qtype == RRType.CNAME or (request.qtype == RRType.ANY and not _gives_addresses(context)):
        return answer
    return _follow(question, answer, answer.alias, aliases + 1)


def _follow(question: Question, answer: Answer, alias: tuple[bytes, ...], aliases: int) -> Answer:
    """Adds the records of the CNAME's target (RFC 1034 section 4.3.2, 3a). The response code is that of the last name (RFC 6604)."""
    context = question.context
    if find_zone(context.zones, alias) is None:
        return replace(answer, outside=alias)
    if aliases > MAX_ALIASES:
        return answer
    asks_all = _gives_addresses(context)
    rest = _answer(_asking(question.request, RRType.A) if asks_all else question.request, alias, context, aliases)
    if context.settings.compat.alias_ttl and isinstance(question.form, ServiceName | QueryName):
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
    context = question.context
    additional: list[Record] = []
    is_cacheable = answer.is_cacheable
    for labels in [labels for labels in answer.targets if find_zone(context.zones, labels)][:MAX_TARGETS]:
        owner = pack_name(labels)
        for qtype in (RRType.A, RRType.AAAA):
            rest = _answer(_asking(question.request, qtype), labels, context, MAX_ALIASES)
            if context.settings.compat.alias_ttl:
                rest = _with_ttl_of(rest, next(iter(answer.choices)).body)
            additional += (Record(owner, choice.body) for choice in rest.choices)
            additional += (record for record in _owned(rest.answer, owner) if record.owner == owner)
            is_cacheable = is_cacheable and rest.is_cacheable
    return replace(answer, additional=answer.additional + tuple(additional), is_cacheable=is_cacheable)


def _asking(request: Request, qtype: RRType) -> Request:
    return replace(request, qtype=qtype)


def _gives_addresses(context: AnswerContext) -> bool:
    return context.settings.compat.alias_addresses


def _with_ttl_of(rest: Answer, body: bytes) -> Answer:
    answer = tuple(record._replace(body=with_ttl_of(record.body, body)) for record in rest.answer)
    return replace(rest, answer=answer, choices=rest.choices.with_ttl_of(body))


def _owned(records: tuple[Record, ...], owner: bytes) -> tuple[Record, ...]:
    """Gives records without an owner, which belong to the qname, the owner ``owner``: the target of the alias."""
    return tuple(record if record.owner else record._replace(owner=owner) for record in records)
