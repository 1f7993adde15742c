"""Answers about a service: selects the instances, and gives them as address, SRV or CNAME records."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.topics import Topic, TopicKind
from rostra.dns.core.answer import Answer, Question
from rostra.dns.core.choices import Choice, Choices, distinct
from rostra.dns.core.common_answers import address_bodies, alias_to, empty_name, no_data, no_name, zone_of
from rostra.dns.core.names import ServiceName
from rostra.dns.core.wire import RRType
from rostra.dns.core.zone import InstanceRecords, LeftOut, Zone
from rostra.views.view import View

T = TypeVar("T")

_GIVEN_TYPES: Final = (RRType.A, RRType.AAAA, RRType.ANY, RRType.SRV)


class Memo(Protocol):
    """Returns what ``make`` returns, or returned before for the same kind and selection."""

    def __call__(self, kind: object, make: Callable[[], T]) -> T: ...


class Selection(Struct, frozen=True):
    """The instances that an answer may contain. ``matching`` counts all that match the name, ``unusable`` those that their address leaves
    out. ``usable`` are all that are not left out.

    ``hosts`` are the usable instances with a host name as address. It is empty if any usable instance has an IP address, because a CNAME
    cannot be together with other records (RFC 1034 section 3.6.2).
    """

    matching: int
    unusable: int
    usable: tuple[InstanceRecords, ...]
    hosts: tuple[InstanceRecords, ...]


def answer_service(question: Question) -> Answer | None:
    """Answers ``[TAG.]SERVICE.service`` and RFC 2782's form."""
    form = question.form
    if not isinstance(form, ServiceName):
        return None
    zone = zone_of(question)
    view = question.view_reader.rendered(Topic(TopicKind.SERVICE, form.service), zone.instance)
    if not len(view):
        return _no_service(question, form)
    if form.tag and form.tag not in (tags := _tags(view, zone)):
        # With a tag "v1.2", the name "2.SERVICE.service" exists too (RFC 8020).
        is_above_tag = any(tag.endswith(f".{form.tag}") for tag in tags)
        return empty_name(question) if is_above_tag else no_name(question, "no instance of the service has that tag")
    selection = select(view, zone, form.tag, form.port)
    if not selection.matching:
        return no_name(question, "no instance of the service has a port of that name" if form.port else "no such service")
    return answer_selection(
        question, selection, zone.service_ttl_s(form.service), lambda kind, make: view.memo((zone, form.tag, form.port, kind), make)
    )


def answer_selection(question: Question, selection: Selection, ttl_s: float, memo: Memo) -> Answer:
    """Answers with the selected instances. ``ttl_s`` is for a CNAME."""
    if not selection.usable:
        return _none_usable(question, selection)
    if question.qtype != RRType.SRV and selection.hosts:
        return _alias(question, selection.hosts, ttl_s)
    qtype = RRType.ANY if question.qtype == RRType.TXT and question.settings.compat.txt_gives_addresses else question.qtype
    if qtype in _GIVEN_TYPES and (choices := memo(qtype, lambda: _choices(selection.usable, qtype))):
        answer = Answer(choices=choices, distance=question.context.distance)
        if qtype == RRType.SRV:
            return replace(answer, targets=memo("targets", lambda: _targets(selection.usable)))
        return replace(answer, limit=question.settings.a_record_limit)
    return no_data(question)


def select(view: View, zone: Zone, tag: str = "", port: str = "") -> Selection:
    """Returns the selection among the instances in the view of a service. Without a tag, all instances match."""
    return view.memo((zone, tag, port), lambda: selection_of(view.fragments(zone.instance), tag, port))


def selection_of(instances: Sequence[InstanceRecords], tag: str = "", port: str = "") -> Selection:
    """Returns the selection among ``instances``. Without a tag, all of them match."""
    matching = [instance for instance in instances if tag in instance.tags] if tag else instances
    if port:
        matching = [replace(instance, srv=instance.ports[port]) for instance in matching if port in instance.ports]
    usable = tuple(instance for instance in matching if instance.left_out is None)
    has_addresses = any(instance.addresses.bodies for instance in usable)
    hosts = () if has_addresses else tuple(instance for instance in usable if instance.addresses.host)
    unusable = sum(instance.left_out is LeftOut.NO_ADDRESS for instance in matching)
    return Selection(len(matching), unusable, usable, hosts)


def _no_service(question: Question, form: ServiceName) -> Answer:
    """Answers for an unknown service. ``_TAG.service`` exists, because RFC 2782 names are under it (RFC 8020)."""
    if form.service.startswith("_") and not form.tag:
        return empty_name(question)
    return no_name(question, "no such service")


def _none_usable(question: Question, selection: Selection) -> Answer:
    """Answers for a service that exists, but has no usable instance."""
    if selection.unusable:
        return no_data(question, "the address of each instance is neither an IP address nor a host name")
    reason = "no instance is passing" if question.settings.only_passing else f"every instance is critical ({selection.matching})"
    if question.settings.compat.all_critical_nxdomain:
        return no_name(question, reason)
    return no_data(question, reason)


def _tags(view: View, zone: Zone) -> frozenset[str]:
    return view.memo(("dns: tags", zone), lambda: frozenset(tag for instance in view.fragments(zone.instance) for tag in instance.tags))


def _choices(usable: Sequence[InstanceRecords], qtype: int) -> Choices:
    if qtype == RRType.SRV:
        return distinct(instance.srv for instance in usable if instance.srv)
    return distinct(
        Choice(body, weight=instance.weight, node=instance.node)
        for instance in usable
        for body in address_bodies(instance.addresses, qtype)
    )


def _targets(usable: Sequence[InstanceRecords]) -> tuple[tuple[bytes, ...], ...]:
    return tuple(dict.fromkeys(instance.addresses.host_labels for instance in usable if instance.addresses.host))


def _alias(question: Question, hosts: Sequence[InstanceRecords], ttl_s: float) -> Answer:
    """Answers with a CNAME to one host, because a name has only one CNAME (RFC 2181 section 10.1). The host is chosen at random each
    time."""
    if question.context.distance is not None:
        distance = question.context.distance
        nearest_s = min(distance(instance.node) for instance in hosts)
        hosts = [instance for instance in hosts if distance(instance.node) == nearest_s]
    weights = [max(instance.weight, 1) for instance in hosts]
    (chosen,) = question.context.source.choices(hosts, weights)
    answer = alias_to(chosen.addresses, ttl_s)
    return answer if len(hosts) == 1 else replace(answer, is_cacheable=False)
