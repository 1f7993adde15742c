"""``/v1/catalog`` and ``/v1/health``.

``catalog``      the routes and handlers of the reads, such as ``/v1/catalog/nodes``
``lookups``      selects and orders the records of a response; ``listings`` does the same without a view
``fragments``    the JSON of one record, cached in its view
``records``      the JSON objects, in Consul's order and spelling; ``check_fields`` has the shared fields of checks
``writes``       ``/v1/catalog/register`` and ``deregister``
``maintenance``  ``/v1/catalog/maintenance``
``payloads``     the bodies, in Consul's spelling; ``registrations`` converts them to domain values
``datacenters``  ``/v1/catalog/datacenters``
``inventory``    counts over all instances: ``/v1/operator/usage`` and ``/v1/internal/ui/services``
"""

from rostra.gateway.api.base.endpoint_group import EndpointContext
from rostra.gateway.api.base.route import Route
from rostra.gateway.api.discovery.catalog import CatalogRoutes
from rostra.gateway.api.discovery.datacenters import DatacenterReads
from rostra.gateway.api.discovery.inventory import InventoryReads
from rostra.gateway.api.discovery.maintenance import MaintenanceEndpoints
from rostra.gateway.api.discovery.writes import CatalogWrites


def routes(context: EndpointContext, catalog: CatalogRoutes) -> list[Route]:
    groups = (DatacenterReads, CatalogWrites, MaintenanceEndpoints, InventoryReads)
    return [*catalog.routes(), *(route for group in groups for route in group(context).routes())]
