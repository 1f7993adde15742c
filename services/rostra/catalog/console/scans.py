"""Lists instances and runs the search for the web console. There may be very many records, so each scan regularly yields to the event
loop."""

from collections.abc import AsyncIterator, Callable, Iterator
from itertools import islice
from typing import Final

from msgspec.structs import replace

from rostra.catalog.console.finder import Finder, Hit, HitKind
from rostra.catalog.console.row_cache import HealthRows
from rostra.catalog.console.rows import InstanceRow, instance_row
from rostra.catalog.store.health_summary import summarize_health
from rostra.catalog.store.sorted_records import end_of_prefix
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.visibility import sees_service
from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.address_parsing import endpoint_of
from rostra.common.model.addresses import host_port
from rostra.common.model.catalog import ServiceInstance

MAX_KEYS: Final = 100_000
"""Maximum number of keys that a substring search covers. Beyond these, it finds only keys that start with the text."""


async def instances(
    store: Store, caller: Caller, rows: HealthRows, *, service: str, node: str, service_id: str = ""
) -> AsyncIterator[InstanceRow]:
    """Yields the visible instances of a service, on a node, or both. Names and IDs must be lowercase; an empty one matches any."""
    transitions = await rows.transitions()
    if service:
        keys = [key for key in store.instance_keys(service) if not node or key[0] == node]
    else:
        keys = [(node, fold(each.id)) for each in store.services_on(node)]
    async for key in in_slices(keys, await start_request()):
        if service_id and key[1] != service_id:
            continue
        instance = store.instance(key)
        if instance is not None and sees_service(caller, instance.node.name, instance.service.name):
            yield instance_row(instance, summarize_health(instance.checks), transitions.of_service(fold(instance.service.name)).get(key))


async def search(finder: Finder, store: Store, caller: Caller, rows: HealthRows, sees_key: Callable[[bytes], bool]) -> list[Hit]:
    """Returns the best hits among everything that the caller may see. ``finder`` holds the search text, and ranks the hits that are added
    to it."""
    async for service in in_slices(await rows.services(), await start_request()):
        finder.add_service(service)
    async for node in in_slices(await rows.nodes(), await start_request()):
        finder.add_node(node)
    await _search_instances(finder, store, caller)
    async for key in in_slices(_keys(store, finder.as_written), await start_request()):
        name = key.decode(errors="replace")
        if finder.query in name.lower() and sees_key(key):
            finder.add(Hit(HitKind.KEY, name), (name.lower(),))
    await _search_queries(finder, store, caller)
    return [_with_state(hit, store) for hit in finder.hits()]


async def _search_instances(finder: Finder, store: Store, caller: Caller) -> None:
    """Searches the IDs, addresses and metadata of the instances."""
    query = finder.query
    async for key in in_slices(store.services.keys(), await start_request()):
        service, node = store.services.get(key), store.nodes.get(key[0])
        if service is None or node is None:
            continue
        address, port = endpoint_of(ServiceInstance(node, service, ()))
        endpoint = host_port(address, port) if port else address
        entry = finder.entry_in(service.meta) if service.meta else ""
        if (entry or query in key[1] or query in endpoint.lower()) and sees_service(caller, node.name, service.name):
            hit = Hit(HitKind.INSTANCE, service.name, service.id, node.name, endpoint)
            finder.add(hit, (key[1], address.lower(), endpoint.lower()), entry)


async def _search_queries(finder: Finder, store: Store, caller: Caller) -> None:
    """Searches the names and services of the prepared queries. Skips unnamed queries, because their ID is a secret."""
    async for query in in_slices(store.queries.values(), await start_request()):
        name, service = query.name.lower(), query.service.service
        is_match = name and (finder.query in name or finder.query in service.lower())
        if is_match and caller.allows(Resource.QUERY, Level.READ, query.name):
            finder.add(Hit(HitKind.QUERY, query.name, query.id, detail=service), (name,), service)


def has_too_many_keys(store: Store) -> bool:
    """Whether there are too many keys for ``search`` to cover all of them with a substring search."""
    return len(store.keys) > MAX_KEYS


def _keys(store: Store, query: str) -> Iterator[bytes]:
    """Yields the keys to search: first those that start with the text, as written or in lowercase, then the others."""
    prefixes = tuple({query.encode(), query.lower().encode()})
    for first in prefixes:
        prefixed = (record.key for part in store.keys.below(first).parts(first, end_of_prefix(first)) for record in part)
        yield from islice(prefixed, MAX_KEYS)
    others = (record.key for part in store.keys.below(b"").parts() for record in part)
    yield from (key for key in islice(others, MAX_KEYS) if not key.startswith(prefixes))


def _with_state(hit: Hit, store: Store) -> Hit:
    instance = store.instance((fold(hit.node), fold(hit.id))) if hit.kind is HitKind.INSTANCE else None
    return hit if instance is None else replace(hit, state=summarize_health(instance.checks).state)
