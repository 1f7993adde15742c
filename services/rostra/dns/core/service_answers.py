"""Builds the DNS answers for a service: selects its usable instances, and returns them as address, SRV or CNAME records.

To *render* an entry of a view is to convert it to DNS records. ``view.fragments`` returns the rendered entries, and ``view.memo`` caches a
value until the view changes. An answer's ``choices`` are the records that are shuffled for each response. ``settings.compat`` has switches
that reproduce Consul's deviations from the RFCs.

An instance without a usable address is omitted. Its node's address is not a safe fallback, because an external service runs elsewhere.
"""

import random
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.conditions import Conditions
from rostra.common.model.topics import Entry, Topic, TopicKind
from rostra.dns.core.answer import Answer, Question
from rostra.dns.core.choices import Choice, Choices
from rostra.dns.core.common_answers import ADDRESS_BODIES, alias_to, empty_name, no_data, no_name
from rostra.dns.core.names import ServiceName
from rostra.dns.core.wire import RRType
from rostra.dns.core.zone import ExclusionReason, InstanceRecords
from rostra.views.view import View

type Render = Callable[[Entry], InstanceRecords]
"""Converts an entry of a service's view to its DNS records: ``Zone.instance`` or ``Zone.without_srv``."""

_SERVED_TYPES: Final = (RRType.A, RRType.AAAA, RRType.ANY, RRType.SRV)


class Selection(Struct, frozen=True, gc=False):
    """The instances that an answer may contain.

    ``matching`` counts all instances that match the name, and ``unusable`` those that are excluded because of their address. ``usable`` are
    the instances that are not excluded for any reason.

    ``hosts`` are the usable instances whose address is a host name. It is empty if any usable instance has an IP address, because a CNAME
    cannot coexist with other records (RFC 1034 section 3.6.2).
    """

    matching: int
    unusable: int
    usable: tuple[InstanceRecords, ...]
    hosts: tuple[InstanceRecords, ...]
    answers: dict[int, Answer]
    """A cache of the answer for each record type that has been requested."""


def answer_service(question: Question, form: ServiceName) -> Answer:
    """Resolves ``[TAG.]SERVICE.service``, and ``_SERVICE._TAG`` (RFC 2782)."""
    zone = question.zone
    render = zone.instance if question.qtype == RRType.SRV or form.port else zone.without_srv
    view = question.view_reader.rendered(Topic(TopicKind.SERVICE, form.service), render)
    if form.tag and len(view) and form.tag not in (tags := _tags(view, render)):
        # With a tag "v1.2", the name "2.SERVICE.service" exists too (RFC 8020).
        is_above_tag = any(tag.endswith(f".{form.tag}") for tag in tags)
        return empty_name(question) if is_above_tag else no_name(question, "no instance of the service has that tag")
    selection = select(view, render, form.tag, form.port)
    if selection.matching:
        return answer_selection(question, selection, zone.service_ttl_s(form.service))
    return no_name(question, "no instance of the service has a port of that name") if len(view) else _no_service(question, form)


def answer_selection(question: Question, selection: Selection, ttl_s: float) -> Answer:
    """Returns the answer with the selected instances. ``ttl_s`` is used only for a CNAME."""
    if not selection.usable:
        return _none_usable(question, selection)
    qtype, settings = question.qtype, question.settings
    if selection.hosts and qtype != RRType.SRV:
        return _alias(question, selection.hosts, ttl_s)
    if qtype not in _SERVED_TYPES:
        if qtype != RRType.TXT or not settings.compat.txt_gives_addresses:
            return no_data(question)
        qtype = RRType.ANY
    answer = selection.answers.get(qtype)
    if answer is None:
        answer = selection.answers[qtype] = _records(selection.usable, qtype, settings.a_record_limit)
    if not answer.choices.records:
        return no_data(question)
    return answer if question.distance is None else replace(answer, distance=question.distance)


def select(view: View, render: Render, tag: str = "", port: str = "") -> Selection:
    """Returns the selection among the instances in the view of a service. Without a tag, all instances match."""
    # The result of a one-shot read is used once, so nothing is cached for it.
    if not view.is_full_view:
        return selection_of(view.fragments(render), tag, port)
    return view.memo((render, tag, port), lambda: selection_of(view.fragments(render), tag, port))


def selection_of(instances: Sequence[InstanceRecords], tag: str = "", port: str = "") -> Selection:
    """Returns the selection among ``instances``. Without a tag, all of them match."""
    matching = instances
    if tag:
        admits = Conditions.of([tag]).admits_tags
        matching = [instance for instance in instances if admits(instance.tags)]
    if port:
        matching = [replace(instance, srv=instance.ports[port]) for instance in matching if port in instance.ports]
    usable, hosts, unusable = [], [], 0
    for instance in matching:
        if instance.exclusion is None:
            usable.append(instance)
            if instance.addresses.host:
                hosts.append(instance)
        elif instance.exclusion is ExclusionReason.NO_ADDRESS:
            unusable += 1
    return Selection(len(matching), unusable, tuple(usable), tuple(hosts) if len(hosts) == len(usable) else (), {})


def _no_service(question: Question, form: ServiceName) -> Answer:
    """Returns the answer for an unknown service. ``_TAG.service`` exists, because RFC 2782 names are under it (RFC 8020)."""
    if form.service.startswith("_") and not form.tag:
        return empty_name(question)
    return no_name(question, "no such service")


def _none_usable(question: Question, selection: Selection) -> Answer:
    """Returns the answer for a service that exists, but has no usable instance."""
    if selection.unusable:
        return no_data(question, "no instance has a valid IP address or host name")
    reason = "no instance is passing" if question.settings.only_passing else f"all instances are critical ({selection.matching})"
    if question.settings.compat.all_critical_nxdomain:
        return no_name(question, reason)
    return no_data(question, reason)


def _tags(view: View, render: Render) -> frozenset[str]:
    return view.memo(("dns: tags", render), lambda: frozenset(tag for instance in view.fragments(render) for tag in instance.tags))


def _records(usable: Sequence[InstanceRecords], qtype: int, address_limit: int) -> Answer:
    if qtype == RRType.SRV:
        targets = dict.fromkeys(instance.addresses.host_labels for instance in usable if instance.addresses.host)
        return Answer(choices=Choices([instance.srv for instance in usable if instance.srv]), targets=tuple(targets))
    bodies_of = ADDRESS_BODIES[qtype]
    choices = [Choice(body, b"", (), (), each.weight, each.node) for each in usable for body in bodies_of(each.addresses)]
    return Answer(choices=Choices(choices), limit=address_limit)


def _alias(question: Question, hosts: Sequence[InstanceRecords], ttl_s: float) -> Answer:
    """Returns a CNAME to one host, because a name has only one CNAME (RFC 2181 section 10.1). The host is chosen at random each
    time."""
    if question.distance is not None:
        distance = question.distance
        nearest_s = min(distance(instance.node) for instance in hosts)
        hosts = [instance for instance in hosts if distance(instance.node) == nearest_s]
    weights = [instance.weight for instance in hosts]
    # A query that is retried after waiting for the target's records has the same seed, and so chooses the same host.
    source = random.Random(f"{question.seed} {question.labels}") if question.seed and len(hosts) > 1 else question.source
    (chosen,) = source.choices(hosts, weights if any(weights) else None)
    answer = alias_to(chosen.addresses, ttl_s)
    return answer if len(hosts) == 1 else replace(answer, is_cacheable=False)
