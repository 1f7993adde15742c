"""Translates nodes and services to the form that other datacenters see with ``translate_wan_addrs``: the tagged address ``wan`` replaces
the address, if there is one."""

from msgspec.structs import replace

from rostra.common.model.catalog import Node, Service, ServiceInstance
from rostra.common.model.topics import Entry


def with_wan_addresses(entry: Entry) -> Entry:
    """Translates an entry of a topic."""
    match entry.value:
        case Node() as node:
            return replace(entry, value=wan_node(node))
        case Service() as service:
            return replace(entry, value=_service(service))
        case ServiceInstance() as instance:
            return replace(entry, value=wan_instance(instance))
        case _:
            return entry


def wan_node(node: Node) -> Node:
    return replace(node, address=node.tagged_addresses.get("wan") or node.address)


def _service(service: Service) -> Service:
    wan = service.tagged_addresses.get("wan")
    return service if wan is None else replace(service, address=wan.address or service.address, port=wan.port or service.port)


def wan_instance(instance: ServiceInstance) -> ServiceInstance:
    return replace(instance, node=wan_node(instance.node), service=_service(instance.service))
