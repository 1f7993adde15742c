"""Endpoints for counts over all instances, which a server computes: ``/v1/operator/usage`` and ``/v1/internal/ui/services``.

https://developer.hashicorp.com/consul/api-docs/operator/usage. The second path is not documented, but inventories use it; its fields are
those that Consul 1.8.7 returns, plus ``Datacenter``.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from msgspec.structs import replace

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.role_clients.catalog import ReadOptions, Result
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import OPERATOR_READ, SEE_NODES, SEE_SERVICES
from rostra.gateway.api.base.remote_datacenters import other_datacenter
from rostra.gateway.api.base.route import OLD_SERVERS, TENANCY_CHECKS, Route
from rostra.gateway.http.encoding import encode_json, join_list
from rostra.gateway.http.request import Request, is_set
from rostra.gateway.http.response import FILTERED, Header, HttpResponse
from rostra.gateway.reads.reads import CONSISTENCY_HEADERS, contact_headers
from rostra.v1 import catalog_pb2


class InventoryReads(EndpointGroup):
    """The endpoints for usage and the service inventory. The catalog filters the results by the request's token."""

    def routes(self) -> Sequence[Route]:
        blocking = ("dc", "stale", "consistent", "index", "wait")
        return [
            Route("GET", "/v1/operator/usage", "Counts the nodes, services and instances.", self.usage, OPERATOR_READ,
                  (*blocking, "global"), checks=TENANCY_CHECKS, errors=OLD_SERVERS, version=self._usage_version),
            Route("GET", "/v1/internal/ui/services", "Lists the services with their nodes and the number of checks in each state.",
                  self.services, (SEE_SERVICES, SEE_NODES), (*blocking, "filter"), checks=TENANCY_CHECKS, errors=OLD_SERVERS,
                  version=self._versions.catalog),
        ]  # fmt: skip

    def _usage_version(self, request: Request) -> object:
        return None if "global" in request.parameters else self._versions.catalog(request)

    async def usage(self, request: Request) -> HttpResponse:
        """Returns the usage counts. With ``?global``, they cover all datacenters except linked clusters (separate clusters that this one
        may only read), and the index is that of the requested one. The request fails if any datacenter does not respond, because a partial
        sum would look complete."""
        options, datacenter = self._read_options(request), self._datacenter(request)
        with self._slot(options):
            result = await self._catalog_client(request).get_usage(options)
        usage = {datacenter: result.value}
        if is_set(request.parameters, "global"):
            others = [each.name for each in await self._backends.catalog.list_datacenters() if each.name != datacenter and not each.is_link]
            clients = [self._backends.catalog.of(other_datacenter(name, self._settings.datacenter)) for name in others]
            found = await asyncio.gather(*(client.get_usage(ReadOptions(options.consistency)) for client in clients))
            usage |= {name: each.value for name, each in zip(others, found, strict=True)}
        body = {
            "Usage": {name: _usage_record(usage[name]) for name in sorted(usage)},
            "Index": result.index,
            "LastContact": result.last_contact_ms * 10**6,
            "KnownLeader": result.known_leader,
            "ConsistencyLevel": "leader" if options.consistency is Consistency.DEFAULT else options.consistency.name.lower(),
            "NotModified": False,
            "Backend": 0,
            "ResultsFilteredByACLs": False,
        }
        return self._json(request, body, _headers(result, options))

    async def services(self, request: Request) -> HttpResponse:
        options, datacenter = replace(self._read_options(request), filter=request.parameters.get("filter")), self._datacenter(request)
        with self._slot(options):
            result = await self._catalog_client(request).list_inventory(options)
        records = [encode_json(_service_record(each, datacenter)) async for each in in_slices(result.value.services)]
        return self._encoded(request, join_list(records), (*([FILTERED] if result.value.hides else []), *_headers(result, options)))

    def _datacenter(self, request: Request) -> str:
        return self._remote_datacenter(request) or self._settings.datacenter

    def _read_options(self, request: Request) -> ReadOptions:
        options = self._options(request)
        return ReadOptions(options.consistency, options.index, options.wait_s)

    def _slot(self, options: ReadOptions) -> AbstractContextManager[None]:
        """Returns a context that occupies one of the shared query slots if the read is a blocking query."""
        return self._query_slots if options.wait_index else nullcontext()


def _headers(result: Result[Any], options: ReadOptions) -> tuple[Header, ...]:
    contact = Contact(known_leader=result.known_leader, last_contact_ms=result.last_contact_ms)
    return CONSISTENCY_HEADERS[options.consistency], *contact_headers(result.index, contact)


def _usage_record(usage: catalog_pb2.GetUsageResponse) -> dict[str, object]:
    return {
        "Services": usage.services,
        "ServiceInstances": usage.instances,
        "ConnectServiceInstances": dict(sorted(usage.mesh_instances.items())),
        "BillableServiceInstances": usage.ordinary_instances,
        "Nodes": usage.nodes,
    }


def _service_record(service: catalog_pb2.ServiceInventory, datacenter: str) -> dict[str, object]:
    return {
        **({"Kind": service.kind} if service.kind else {}),
        "Name": service.name,
        "Datacenter": datacenter,
        "Tags": list(service.tags) or None,
        "Nodes": list(service.nodes),
        "InstanceCount": len(service.nodes),
        **({"ProxyFor": list(service.proxy_for)} if service.proxy_for else {}),
        "ChecksPassing": service.checks_passing,
        "ChecksWarning": service.checks_warning,
        "ChecksCritical": service.checks_critical,
        "ExternalSources": list(service.external_sources) or None,
        "GatewayConfig": {},
    }
