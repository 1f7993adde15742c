"""A DNS domain that this server is authoritative for, and the conversion of nodes and service instances to records in it.

A record's *body* is the packed record without its name. A ``Choice`` is one of the records that are shuffled for each response; for SRV, it
includes the target's address and TXT records.
"""

import enum
from collections.abc import Mapping
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.address_parsing import endpoint_of, plain_address
from rostra.common.model.catalog import HealthStatus, Node, ServiceInstance
from rostra.common.model.conditions import Conditions
from rostra.common.model.topics import Entry
from rostra.dns.core.choices import Choice
from rostra.dns.core.names import datacenter_labels
from rostra.dns.core.records import Record, address_body, host_labels, parse_address, soa_record, srv_body, txt_bodies
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.wire import pack_name, split_name

_MAX_CACHED: Final = 256
"""Longer addresses are not cached."""


class UnusableAddress(Struct, frozen=True):
    """An address in the catalog that is neither an IP address nor a host name, so that no answer can contain it. ``service_id`` is empty
    for the address of a node."""

    node: str
    service_id: str
    address: str


class AddressRecords(Struct, frozen=True, gc=False):
    """The address of a node or instance: bodies of A and AAAA records, or the packed name of a host. All are empty if the address in the
    catalog is unusable."""

    a: tuple[bytes, ...] = ()
    aaaa: tuple[bytes, ...] = ()
    host: bytes = b""
    host_labels: tuple[bytes, ...] = ()

    @property
    def bodies(self) -> tuple[bytes, ...]:
        return self.a + self.aaaa

    @property
    def are_known(self) -> bool:
        return bool(self.a or self.aaaa or self.host)


_UNUSABLE: Final = AddressRecords()


class NodeRecords(Struct, frozen=True):
    """A node's addresses and its metadata as TXT."""

    addresses: AddressRecords
    texts: tuple[bytes, ...]


class ExclusionReason(enum.Enum):
    """Why no answer contains an instance."""

    CRITICAL = "critical"
    WARNING = "warning"
    """Only with the setting ``only_passing``."""
    NO_ADDRESS = "no_address"
    """The address is neither an IP address nor a host name."""


_EXCLUSION_BY_STATUS: Final = {HealthStatus.CRITICAL: ExclusionReason.CRITICAL, HealthStatus.WARNING: ExclusionReason.WARNING}


class InstanceRecords(Struct, frozen=True, gc=False):
    """An instance: its weight and tags, and its records. ``srv`` is None without a usable address, and in ``Zone.without_srv``."""

    node: str
    exclusion: ExclusionReason | None
    """Why no answer contains the instance. None: answers may contain it."""
    weight: int
    tags: tuple[str, ...]
    addresses: AddressRecords
    srv: Choice | None = None
    ports: Mapping[str, Choice | None] = frozendict()
    """The SRV record of each port, by its name in lower case."""


class Zone:
    """One domain of the settings. ``labels`` are its name in lower case."""

    def __init__(self, domain: str, settings: DnsSettings, unusable: list[UnusableAddress]) -> None:
        """Every unusable address is appended to ``unusable``, each time that it is found."""
        self._domain = domain
        self._settings = settings
        self._unusable = unusable
        self.labels = tuple(label.lower() for label in split_name(domain))
        self._targets = tuple(split_name(settings.domain)) if settings.compat.primary_domain_only else self.labels
        """The labels of the domain in the names that answers contain."""
        self._apex = pack_name(self._targets)
        self._service_ttl_s = {pattern.lower(): ttl_s for pattern, ttl_s in settings.service_ttl_s.items()}
        self._patterns = sorted((pattern for pattern in self._service_ttl_s if pattern.endswith("*")), key=len, reverse=True)
        self._datacenter = datacenter_labels(settings.datacenter)
        self._usable = Conditions.usable(only_passing=settings.only_passing)

    def for_query(self, datacenter: str, ttl_s: float | None) -> Zone:
        """Returns the same domain for what a prepared query found in a datacenter. ``ttl_s`` replaces the TTL of the settings, if it is
        set."""
        ttls = self._settings.service_ttl_s if ttl_s is None else {"*": ttl_s}
        return Zone(self._domain, replace(self._settings, datacenter=datacenter, service_ttl_s=ttls), self._unusable)

    def soa(self, serial: int) -> Record:
        """Returns the SOA record. Its owner is this zone, so that resolvers can cache negative answers."""
        return soa_record(self._apex, serial, self._settings.soa)

    def name_server(self) -> bytes:
        """Returns ``ns.DOMAIN``."""
        return pack_name((b"ns", *self._targets))

    def node_name(self, node: str) -> bytes:
        """Returns ``NODE.node.DC.DOMAIN``; empty if the node's name is not possible in DNS."""
        return pack_name((*split_name(node), b"node", *self._datacenter, *self._targets))

    def service_name(self, service: str) -> bytes:
        """Returns ``SERVICE.service.DC.DOMAIN``; empty if the service's name is not possible in DNS."""
        return pack_name((*split_name(service), b"service", *self._datacenter, *self._targets))

    def address_name(self, address: IPv4Address | IPv6Address) -> bytes:
        """Returns ``HEX.addr.DC.DOMAIN``."""
        return pack_name((address.packed.hex().encode(), b"addr", *self._datacenter, *self._targets))

    def node(self, node: Node, ttl_s: float | None = None) -> NodeRecords:
        """Returns a node's records. A node with a host name as address has no TXT records, because a CNAME cannot coexist with other
        records (RFC 1034 section 3.6.2)."""
        ttl_s = self._settings.node_ttl_s if ttl_s is None else ttl_s
        addresses = _addresses(node.address, node.tagged_addresses, ttl_s)
        if not addresses.are_known:
            self._unusable.append(UnusableAddress(node.name, "", node.address))
        return NodeRecords(addresses, () if addresses.host else txt_bodies(node.meta, ttl_s))

    def without_srv(self, entry: Entry) -> InstanceRecords:
        """Returns an instance's address records. They depend on the entry alone, so the view can cache them until the entry changes."""
        instance = entry.value
        assert isinstance(instance, ServiceInstance)
        node, service, status = instance.node, instance.service, instance.status
        tagged = {} if service.address else node.tagged_addresses
        if service.tagged_addresses:
            tagged = dict(tagged) | {tag: tagged_address.address for tag, tagged_address in service.tagged_addresses.items()}
        addresses = _addresses(service.address or node.address, tagged, self.service_ttl_s(service.name))
        is_passing = status is HealthStatus.PASSING
        exclusion = None if is_passing or self._usable.admits_status(status) else _EXCLUSION_BY_STATUS[status]
        if addresses is _UNUSABLE:
            own = (service.id, service.address) if service.address else ("", node.address)
            self._unusable.append(UnusableAddress(node.name, *own))
            exclusion = exclusion or ExclusionReason.NO_ADDRESS
        weight = service.weights.passing if is_passing else service.weights.warning
        return InstanceRecords(node.name, exclusion, max(0, weight), tuple(map(str.lower, service.tags)), addresses)

    def instance(self, entry: Entry) -> InstanceRecords:
        """Returns all records of an instance. The SRV records cost several times as much as the others."""
        records, instance = self.without_srv(entry), entry.value
        assert isinstance(instance, ServiceInstance)
        ports, ttl_s = instance.service.ports, self.service_ttl_s(instance.service.name)
        if not records.addresses.are_known:
            return replace(records, ports={each.name.lower(): None for each in ports})
        target, bodies, texts = self._target(instance, records.addresses, ttl_s)

        def srv_choice(port: int) -> Choice:
            body = srv_body(target, port=port & 0xFFFF, weight=min(records.weight, 0xFFFF), ttl_s=ttl_s)
            return Choice(body, target, bodies, texts, records.weight, records.node)

        return replace(
            records, srv=srv_choice(endpoint_of(instance)[1]), ports={each.name.lower(): srv_choice(each.port) for each in ports}
        )

    def service_ttl_s(self, service: str) -> float:
        """Returns the TTL of a service: that of its exact name, else of the longest ``prefix*``, else of ``*``, else 0. Ignores case."""
        if not self._service_ttl_s:
            return 0.0
        service = service.lower()
        if service in self._service_ttl_s:
            return self._service_ttl_s[service]
        for pattern in self._patterns:
            if service.startswith(pattern[:-1]):
                return self._service_ttl_s[pattern]
        return 0.0

    def _target(
        self, instance: ServiceInstance, addresses: AddressRecords, ttl_s: float
    ) -> tuple[bytes, tuple[bytes, ...], tuple[bytes, ...]]:
        """Returns the target of the SRV record, with the target's address and TXT records. An instance with a host name as address has that
        host as target. An instance with an IP address of its own, or on a node whose name is not a valid host name, has a name under
        ``addr``. The target of all others is the node."""
        if addresses.host:
            return addresses.host, (), ()
        node = instance.node
        name = self.node_name(node.name) if host_labels(f"{node.name}.node") else b""
        if not instance.service.address and name:
            records = self.node(node, ttl_s)
            return name, records.addresses.bodies, records.texts if self._settings.enable_additional_node_meta_txt else ()
        address = parse_address(endpoint_of(instance)[0])
        assert address is not None, "neither a host name nor an address"
        return self.address_name(address), (address_body(address, ttl_s),), ()


def _addresses(text: str, tagged: Mapping[str, str], ttl_s: float) -> AddressRecords:
    """Returns the records for the address ``text``, plus the tagged LAN address of the other IP family. If ``text`` is the WAN address, as
    with ``translate_wan_addrs``, the tagged WAN address of the other family is preferred."""
    if not tagged and len(text) <= _MAX_CACHED:
        return _pack(text, "", "", ttl_s)
    is_wan = tagged.get("wan") == text != tagged.get("lan")
    ipv4 = (is_wan and tagged.get("wan_ipv4")) or tagged.get("lan_ipv4", "")
    ipv6 = (is_wan and tagged.get("wan_ipv6")) or tagged.get("lan_ipv6", "")
    return (_pack if len(text) + len(ipv4) + len(ipv6) <= _MAX_CACHED else _pack.__wrapped__)(text, ipv4, ipv6, ttl_s)


@lru_cache(maxsize=4096)  # the address of a node comes with each of its instances
def _pack(text: str, ipv4: str, ipv6: str, ttl_s: float) -> AddressRecords:
    host = plain_address(text)[0]
    primary = parse_address(host)
    if primary is None:
        labels = host_labels(host)
        return AddressRecords(host=pack_name(labels), host_labels=tuple(label.lower() for label in labels)) if labels else _UNUSABLE
    tagged = ipv6 if primary.version == 4 else ipv4
    other = parse_address(plain_address(tagged)[0]) if tagged else None
    if other is None and isinstance(primary, IPv6Address):
        other = primary.ipv4_mapped
    first = (address_body(primary, ttl_s),)
    second = () if other is None or other.version == primary.version else (address_body(other, ttl_s),)
    return AddressRecords(first, second) if primary.version == 4 else AddressRecords(second, first)
