"""Explains whether DNS answers contain an instance, and if not, why. The answers use the same selection (``service_answers``). An instance
is *usable* if neither its health nor its address excludes it. ``view.fragment`` returns an entry's DNS records, and ``view.memo`` caches a
value until the view changes."""

from collections import Counter
from collections.abc import Mapping
from typing import Final, NamedTuple

from msgspec import Struct

from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.topics import Entry
from rostra.dns.core.message import record_limit
from rostra.dns.core.names import ServiceName, read_form
from rostra.dns.core.service_answers import select
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import TCP_SIZE, pack_name, split_name
from rostra.dns.core.zone import ExclusionReason, InstanceRecords, Zone
from rostra.views.view import View

_LARGEST_RRSET: Final = TCP_SIZE - 512
"""A larger RRset may not fit into a message with a long question."""


class Explanation(NamedTuple):
    """The explanation for one instance. ``answered`` is true if DNS answers can contain it. ``reason`` says why none does, or else why not
    every answer does, and is empty if every answer does. ``reason`` is a code such as ``critical`` or ``limit`` (``dns.proto`` lists them),
    and ``detail`` names the check, address, record type or limit concerned."""

    answered: bool
    reason: str = ""
    detail: str = ""


HIDDEN: Final = Explanation(False, "hidden")
"""The agent's DNS token may not read the instance, or the agent has not heard of it yet."""
NO_NAME: Final = Explanation(False, "name")
"""No DNS query can name the service."""


def has_dns_name(service: str, datacenter: str) -> bool:
    """Whether a DNS query can name the service. Queries are lowercased, and any text before the last dot of a name would be read as a
    tag."""
    labels = (*(label.lower() for label in split_name(service)), b"service")
    form = read_form(labels, datacenter) if pack_name(labels) else None
    return isinstance(form, ServiceName) and not form.tag and form.service == service.lower()


class _Service(Struct, frozen=True):
    """The facts about a service that decide whether every answer contains an instance."""

    usable: int
    types: Mapping[str, bool]
    """For A and AAAA, whether some usable instance has such an address."""
    limit: str
    """Why no answer contains all usable instances, or empty if no limit applies."""
    has_weights: bool
    """Whether some usable instance has a weight."""
    srv_records: Mapping[bytes, int]
    """How many usable instances have the same SRV record."""


def explain(entry: Entry, view: View, zone: Zone, settings: DnsSettings) -> Explanation:
    """Explains an entry of ``view``, the view of a service."""
    records, instance = view.fragment(entry, zone.instance), entry.value
    assert isinstance(instance, ServiceInstance)
    match records.exclusion:
        case None:
            service = view.memo(("dns: explained", zone), lambda: _describe(view, zone, settings))
            return Explanation(True, *_why_not_always(records, service))
        case ExclusionReason.NO_ADDRESS:
            return Explanation(False, records.exclusion.value, instance.service.address or instance.node.address)
        case _:
            worst = next(check for check in instance.checks if check.status is instance.status)
            return Explanation(False, records.exclusion.value, worst.check_id)


def count_resolvable(view: View, zone: Zone, visible: View) -> int:
    """Returns how many of the instances in ``visible``, the caller's view of the service, can appear in DNS answers."""
    if visible is view:
        return len(select(view, zone.instance).usable)
    return sum(records.exclusion is None and entry.key in visible for entry, records in view.rendered(zone.instance))


def _describe(view: View, zone: Zone, settings: DnsSettings) -> _Service:
    usable = select(view, zone.instance).usable
    v4 = {body for instance in usable for body in instance.addresses.a}
    v6 = {body for instance in usable for body in instance.addresses.aaaa}
    srv_records = Counter(instance.srv.body for instance in usable if instance.srv)
    limit = ""
    if 0 < settings.a_record_limit < max(len(v4), len(v6)):
        limit = f"responses are limited to {settings.a_record_limit} addresses (dns_config.a_record_limit)"
    elif len(srv_records) > record_limit(settings):
        limit = f"responses to most resolvers are limited to {record_limit(settings)} records (dns_config.a_record_limit raises this)"
    elif sum(map(len, srv_records)) + 2 * len(srv_records) > _LARGEST_RRSET:
        limit = f"responses are limited to {TCP_SIZE} bytes"
    has_weights = any(instance.weight for instance in usable)
    return _Service(len(usable), {"A": bool(v4), "AAAA": bool(v6)}, limit, has_weights, srv_records)


def _why_not_always(records: InstanceRecords, service: _Service) -> tuple[str, str]:
    """Returns the reason and the detail for a usable instance."""
    addresses = records.addresses
    if addresses.host:
        return ("host_name", "") if service.usable > 1 else ("", "")
    for qtype, bodies in (("A", addresses.a), ("AAAA", addresses.aaaa)):
        if service.types[qtype] and not bodies:
            return "address_type", qtype
    if not records.weight and service.has_weights:
        return "weight", ""
    if service.limit:
        return "limit", service.limit
    if records.srv and service.srv_records[records.srv.body] > 1:
        return "same_address", ""
    return "", ""
