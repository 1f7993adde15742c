"""A client for the lists of ``CatalogService``. Programs of users call them; the roles of an agent read views instead."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.model.catalog import (
    Check,
    HealthStatus,
    Node,
    Service,
    ServiceInstance,
    ServiceSummary,
)
from rostra.common.model.proto import (
    check_from_proto,
    instance_from_proto,
    node_from_proto,
    service_from_proto,
    status_to_proto,
    summary_from_proto,
)
from rostra.common.role_clients.catalog import DEFAULT, CatalogClient, ReadOptions, Result, blocking_s, options_to_proto, result_from
from rostra.v1 import catalog_pb2

NOTHING: Final[Mapping[str, str]] = frozendict()


class NodeContent(Struct, frozen=True):
    """A node with its services and checks."""

    node: Node
    services: Sequence[Service]
    checks: Sequence[Check]


class ListingClient(CatalogClient):
    """``CatalogClient`` with these lists."""

    async def list_nodes(self, options: ReadOptions = DEFAULT, *, node_meta: Mapping[str, str] = NOTHING) -> Result[Sequence[Node]]:
        """The nodes, in order of name."""
        request = catalog_pb2.ListNodesRequest(options=options_to_proto(options), node_meta=node_meta)
        response = await self._call("ListNodes", request, wait_s=blocking_s(options))
        return result_from([node_from_proto(node) for node in response.nodes], response.meta)

    async def list_services(
        self, options: ReadOptions = DEFAULT, *, node_meta: Mapping[str, str] = NOTHING
    ) -> Result[Sequence[ServiceSummary]]:
        """The services, in order of name."""
        request = catalog_pb2.ListServicesRequest(options=options_to_proto(options), node_meta=node_meta)
        response = await self._call("ListServices", request, wait_s=blocking_s(options))
        return result_from([summary_from_proto(summary) for summary in response.services], response.meta)

    async def list_service_instances(
        self,
        service: str,
        options: ReadOptions = DEFAULT,
        *,
        tags: Iterable[str] = (),
        node_meta: Mapping[str, str] = NOTHING,
        passing_only: bool = False,
    ) -> Result[Sequence[ServiceInstance]]:
        """The instances of a service that have all of the tags, in order of node and ID."""
        request = catalog_pb2.ListServiceInstancesRequest(
            options=options_to_proto(options),
            service=service,
            tags=tags,
            node_meta=node_meta,
            passing_only=passing_only,
        )
        response = await self._call("ListServiceInstances", request, wait_s=blocking_s(options))
        return result_from([instance_from_proto(instance) for instance in response.instances], response.meta)

    async def list_node_services(self, node: str, options: ReadOptions = DEFAULT) -> Result[NodeContent | None]:
        """The node with that name or ID, with its services and checks. None if there is no such node."""
        request = catalog_pb2.ListNodeServicesRequest(options=options_to_proto(options), node=node)
        response = await self._call("ListNodeServices", request, wait_s=blocking_s(options))
        content = None
        if response.HasField("node"):
            services = [service_from_proto(service) for service in response.services]
            content = NodeContent(node_from_proto(response.node), services, [check_from_proto(check) for check in response.checks])
        return result_from(content, response.meta)

    async def list_checks(
        self,
        options: ReadOptions = DEFAULT,
        *,
        node: str = "",
        service: str = "",
        state: HealthStatus | None = None,
        node_meta: Mapping[str, str] = NOTHING,
    ) -> Result[Sequence[Check]]:
        """The checks of ``node``, or else of ``service``, or else with ``state`` (None: any), in order of node and ID."""
        request = catalog_pb2.ListChecksRequest(options=options_to_proto(options), node_meta=node_meta)
        if node:
            request.node = node
        elif service:
            request.service = service
        else:
            request.state = status_to_proto(state) if state is not None else catalog_pb2.HEALTH_STATUS_UNSPECIFIED
        response = await self._call("ListChecks", request, wait_s=blocking_s(options))
        return result_from([check_from_proto(check) for check in response.checks], response.meta)
