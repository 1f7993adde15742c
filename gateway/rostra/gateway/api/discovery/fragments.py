"""Renders the JSON of single entries. The view keeps each piece until its entry changes (docs/architecture.md, "A read")."""

from __future__ import annotations

from msgspec import Struct

from rostra.common.model.catalog import Check, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.topics import Entry
from rostra.gateway.api.discovery.records import catalog_service_record, check_record, instance_record, node_record, service_record
from rostra.gateway.http.encoding import encode_json


class Fragments(Struct, frozen=True):
    """Renderers of entries that show their datacenter. Two objects for the same datacenter are equal, so they share the pieces that a view
    keeps."""

    datacenter: str

    def node(self, entry: Entry) -> bytes:
        """A node of ``nodes`` or of ``node:NAME``."""
        assert isinstance(entry.value, Node)
        return encode_json(node_record(entry.value, self.datacenter))

    def catalog_service(self, entry: Entry) -> bytes:
        """An instance of ``service:NAME``, as the catalog shows it."""
        assert isinstance(entry.value, ServiceInstance)
        return encode_json(catalog_service_record(entry.value.node, entry.value.service, self.datacenter))

    def instance(self, entry: Entry) -> bytes:
        """An instance of ``service:NAME`` with its checks, as health shows it."""
        assert isinstance(entry.value, ServiceInstance)
        return encode_json(instance_record(entry.value, self.datacenter))


def summary(entry: Entry) -> bytes:
    """A service of ``services``: name and tags, as a member of a JSON object."""
    assert isinstance(entry.value, ServiceSummary)
    return encode_json(entry.value.name) + b":" + encode_json(entry.value.tags)


def node_service(entry: Entry) -> bytes:
    """A service of ``node:NAME``; empty bytes for other entries of the node."""
    return encode_json(service_record(entry.value)) if isinstance(entry.value, Service) else b""


def check(entry: Entry) -> bytes:
    """A check of ``checks:STATE`` or of ``node:NAME``; empty bytes for other entries of the node."""
    return encode_json(check_record(entry.value)) if isinstance(entry.value, Check) else b""


def instance_checks(entry: Entry) -> tuple[tuple[Check, bytes], ...]:
    """The service checks of an instance of ``service:NAME``, without those of its node, each with its JSON."""
    assert isinstance(entry.value, ServiceInstance)
    return tuple((own, encode_json(check_record(own))) for own in entry.value.checks if own.service_id)
