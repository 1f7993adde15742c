"""Renders the JSON of single view entries. The view caches each such *fragment* until its entry changes (docs/architecture.md, "A read").

Names such as ``service:NAME`` denote the topic of the view.
"""

from msgspec import Struct

from rostra.common.model.catalog import Check, Node, Service, ServiceInstance, ServiceSummary
from rostra.common.model.topics import Entry
from rostra.gateway.api.discovery.records import catalog_service_record, check_record, instance_record, node_record, service_record
from rostra.gateway.http.encoding import encode_json


class Fragments(Struct, frozen=True):
    """Renderers for entries whose JSON includes the datacenter. Two objects for the same datacenter compare equal, so they share the
    fragments that a view caches."""

    datacenter: str

    def node(self, entry: Entry) -> bytes:
        """Renders a node of ``nodes`` or of ``node:NAME``."""
        assert isinstance(entry.value, Node)
        return encode_json(node_record(entry.value, self.datacenter))

    def catalog_service(self, entry: Entry) -> bytes:
        """Renders an instance of ``service:NAME`` for ``/v1/catalog/service``."""
        assert isinstance(entry.value, ServiceInstance)
        return encode_json(catalog_service_record(entry.value.node, entry.value.service, self.datacenter))

    def instance(self, entry: Entry) -> bytes:
        """Renders an instance of ``service:NAME`` with its checks, for ``/v1/health/service``."""
        assert isinstance(entry.value, ServiceInstance)
        return encode_json(instance_record(entry.value, self.datacenter))


def summary(entry: Entry) -> bytes:
    """Renders the name and tags of a service of ``services``, as a member of a JSON object."""
    assert isinstance(entry.value, ServiceSummary)
    return encode_json(entry.value.name) + b":" + encode_json(entry.value.tags)


def node_service(entry: Entry) -> bytes:
    """Renders a service of ``node:NAME``. Returns empty bytes for the node's other entries."""
    return encode_json(service_record(entry.value)) if isinstance(entry.value, Service) else b""


def check(entry: Entry) -> bytes:
    """Renders a check of ``checks:STATE`` or of ``node:NAME``. Returns empty bytes for the node's other entries."""
    return encode_json(check_record(entry.value)) if isinstance(entry.value, Check) else b""


def instance_checks(entry: Entry) -> tuple[tuple[Check, bytes], ...]:
    """Returns the service checks of an instance of ``service:NAME``, without those of its node, each with its JSON."""
    assert isinstance(entry.value, ServiceInstance)
    return tuple((own, encode_json(check_record(own))) for own in entry.value.checks if own.service_id)
