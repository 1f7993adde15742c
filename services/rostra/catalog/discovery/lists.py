"""Builds CatalogService's lists of services, of a node's services, of the inventory and of coordinates. ``record_lists`` has the others.

A list is returned whole or in pages. The *inventory* has one summary of the instances for each service. ``Entries`` reads (key, record)
pairs from the store; a record of None only lets a long scan yield to the event loop. A ``Sieve`` applies the caller's permissions and the
request's conditions. Where none is used, the permissions are still checked before ``wanted``, the filter expression, which could otherwise
reveal the contents of hidden records.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import merge
from itertools import chain
from operator import itemgetter
from typing import Final

from rostra.catalog.discovery.forms import check_message
from rostra.catalog.discovery.inventory import Inventory
from rostra.catalog.discovery.reads import Entries, find_node
from rostra.catalog.selection.sieve import Sieve
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.tables import Key
from rostra.catalog.store.visibility import CATALOG, as_seen, sees_check, sees_node, sees_service, visible_set
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.filters import Predicate
from rostra.common.loop.time_slices import in_slices, sorted_in_slices, start_request
from rostra.common.model.catalog import Check, Service, ServiceSummary
from rostra.common.model.conditions import NO_CONDITIONS, Conditions
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.proto import node_to_proto, service_to_proto, summary_to_proto
from rostra.common.model.proto_coordinates import coordinate_to_proto
from rostra.common.rpc.pages import RAISED_BYTES, NamedPage
from rostra.v1 import catalog_pb2, gossip_pb2
from rostra.v1.common_pb2 import ReadMeta

SERVICE: Final = "service"
CHECK: Final = "check"
"""The first element of a page key in a node's list, which contains both services and checks."""
COORDINATE_PAGE_FACTOR: Final = 16
"""A page of coordinates is this many times the usual size, about 17,000 nodes, because each page fetches all coordinates from gossip."""


class CatalogLists:
    """Builds the lists. ``store`` returns the current store.

    Each method captures its entries before its first await, so that a whole list matches the index in ``meta``.
    """

    def __init__(self, store: Callable[[], Store]) -> None:
        self._store = store

    async def services(
        self, request: catalog_pb2.ListServicesRequest, meta: ReadMeta, caller: Caller, wanted: Predicate | None
    ) -> catalog_pb2.ListServicesResponse:
        page = NamedPage(request, "services")
        entries, sieve = Entries(self._store, page), Sieve(caller, NO_CONDITIONS, wanted)
        node_sieve = Sieve(caller, Conditions.of(node_meta=request.node_meta.items()), None)
        found = entries.summaries_on(lambda node: bool(node_sieve.nodes([node]))) if request.node_meta else entries.summaries()

        def to_message(summary: ServiceSummary) -> catalog_pb2.ServiceSummary | None:
            return summary_to_proto(summary) if sieve.summaries([summary]) else None

        response = catalog_pb2.ListServicesResponse(meta=meta)
        await page.fill(response.services, found, to_message, await start_request())
        response.next = page.next
        return response

    async def node_services(
        self, request: catalog_pb2.ListNodeServicesRequest, meta: ReadMeta, caller: Caller, wanted: Predicate | None
    ) -> catalog_pb2.ListNodeServicesResponse:
        page = NamedPage(request, f"node/{fold(request.node)}", parts=2)
        kind, after = page.after
        node = find_node(self._store(), request.node)
        if node is None or not sees_node(caller, node.name):
            return catalog_pb2.ListNodeServicesResponse(meta=meta)
        entries = Entries(self._store, page)
        services = () if kind == CHECK else entries.services_on(fold(node.name), after)
        checks = entries.checks_on(fold(node.name), after if kind == CHECK else "")

        def service_message(service: Service) -> catalog_pb2.Service | None:
            is_listed = caller.allows(Resource.SERVICE, Level.READ, service.name) and (wanted is None or wanted(service))
            return service_to_proto(service) if is_listed else None

        def to_check_message(check: Check) -> catalog_pb2.Check | None:
            if not sees_check(caller, check, store := self._store()):
                return None
            return check_message(as_seen(check, caller, store), without_output=request.without_check_outputs)

        response = catalog_pb2.ListNodeServicesResponse(node=node_to_proto(node), meta=meta)
        page.count(response.node)
        time_slice = await start_request()
        await page.fill(response.services, (((SERVICE, key[1]), each) for key, each in services), service_message, time_slice)
        await page.fill(response.checks, (((CHECK, key[1]), each) for key, each in checks), to_check_message, time_slice)
        response.next = page.next
        return response

    async def inventory(
        self, request: catalog_pb2.ListInventoryRequest, meta: ReadMeta, caller: Caller, wanted: Predicate | None
    ) -> catalog_pb2.ListInventoryResponse:
        page = NamedPage(request, "inventory")
        entries = Entries(self._store, page)

        def inventories() -> Iterator[tuple[str, Inventory | None]]:
            for name in entries.service_names():
                inventory = None
                for _, each in entries.live_instances(fold(name)):
                    is_visible = each.service.name == name and sees_service(caller, each.node.name, name)
                    if is_visible and (wanted is None or wanted(as_seen(each, caller))):
                        inventory = inventory or Inventory(each.service)
                        inventory.add(each)
                    yield name, None
                yield name, inventory

        response = catalog_pb2.ListInventoryResponse(meta=meta)
        await page.fill(response.services, inventories(), Inventory.to_proto, await start_request())
        response.next = page.next
        response.hides = not request.after and await self._hides_instances(caller)
        return response

    async def _hides_instances(self, caller: Caller) -> bool:
        """Whether any instance is hidden from the caller.

        Scans the whole catalog, because a flag on each page would reveal between which names the hidden instances lie.
        """
        if visible_set(caller, CATALOG):
            store = self._store()
            nodes = store.nodes.frozen()
            async for (node, _), service in in_slices(store.services.capture(), await start_request()):
                if not sees_service(caller, nodes[node].name, service.name):
                    return True
        return False

    async def coordinates(
        self, request: catalog_pb2.ListNodeCoordinatesRequest, caller: Caller, member_coordinates: Mapping[str, Coordinate]
    ) -> catalog_pb2.ListNodeCoordinatesResponse:
        """Lists the nodes' coordinates, from gossip or else from the store.

        Pages are sorted by lowercase name, like the store. A whole list is sorted by the name as written.
        """
        page = NamedPage(request, "coordinates", parts=2, max_bytes=RAISED_BYTES)
        page.page_bytes *= COORDINATE_PAGE_FACTOR
        nodes = Entries(self._store, page).of_table(lambda store: store.nodes)
        stored = (
            ((key, node.name), None if node.coordinate is None or node.name in member_coordinates else (node.name, node.coordinate))
            for key, node in nodes
        )
        gossiped = (((fold(name), name), (name, each)) for name, each in member_coordinates.items())
        time_slice = await start_request()
        found: Iterable[tuple[Key, tuple[str, Coordinate] | None]]
        if page.is_whole:
            found = await sorted_in_slices(chain(stored, gossiped), lambda entry: entry[0][1], time_slice)
        else:
            remaining = await sorted_in_slices((entry for entry in gossiped if entry[0] > page.after), itemgetter(0), time_slice)
            found = merge(stored, remaining, key=itemgetter(0))

        def to_message(named: tuple[str, Coordinate]) -> gossip_pb2.MemberCoordinate | None:
            name, coordinate = named
            return gossip_pb2.MemberCoordinate(name=name, coordinate=coordinate_to_proto(coordinate)) if sees_node(caller, name) else None

        response = catalog_pb2.ListNodeCoordinatesResponse(may_hide=caller.hides_any(Resource.NODE))
        await page.fill(response.coordinates, found, to_message, time_slice)
        response.next = page.next
        return response
