"""The instances that a request selects, as messages, and their watch."""

from __future__ import annotations

from collections.abc import AsyncIterator
from functools import partial
from typing import Final, TypeAlias

from msgspec.structs import replace

from rostra.catalog.selection.sieve import Sieve
from rostra.catalog.store.store import Store, fold
from rostra.catalog.store.topic_walks import capture_instances
from rostra.common.access.caller import Caller
from rostra.common.filters import Predicate
from rostra.common.model.catalog import ServiceInstance
from rostra.common.model.conditions import Conditions
from rostra.common.model.proto import instance_to_proto
from rostra.common.rpc.pages import Page
from rostra.common.rpc.time_slices import begin_request, in_slices
from rostra.v1 import catalog_pb2, common_pb2

ASK_FOR_PARTS: Final = 'set "in_parts", and join the messages until "more" is unset'

InstancesRequest: TypeAlias = catalog_pb2.ListServiceInstancesRequest | catalog_pb2.WatchServiceInstancesRequest


def sieve_of(request: InstancesRequest, caller: Caller, wanted: Predicate | None) -> Sieve:
    """The rules by which the request selects instances."""
    return Sieve(caller, Conditions.of(request.tags, request.node_meta.items(), passing_only=request.passing_only), wanted)


def instance_message(instance: ServiceInstance, *, without_outputs: bool) -> catalog_pb2.ServiceInstance:
    if without_outputs:
        instance = replace(instance, checks=tuple(replace(check, output="") for check in instance.checks))
    return instance_to_proto(instance)


class InstanceWatch:
    """The list of one stream of ``WatchServiceInstances``. It keeps the store's records, and makes the messages of one part at a time."""

    def __init__(self, request: catalog_pb2.WatchServiceInstancesRequest, wanted: Predicate | None) -> None:
        self._request = request
        self._wanted = wanted
        self._instances: list[ServiceInstance] | None = None

    async def update(self, store: Store, caller: Caller) -> bool:
        """Takes the list of this moment. Returns whether it must be sent."""
        _, instances = capture_instances(store, fold(self._request.service))
        sieve, before = sieve_of(self._request, caller, self._wanted), self._instances
        found: list[ServiceInstance] = []
        is_same = True
        async for instance in in_slices(instances, await begin_request()):
            if sieve.instances([instance]):
                is_same = is_same and before is not None and len(found) < len(before) and self._looks_same(before[len(found)], instance)
                found.append(instance)
        self._instances = found
        return before is None or not is_same or len(found) != len(before)

    async def parts(self, meta: common_pb2.ReadMeta) -> AsyncIterator[catalog_pb2.WatchServiceInstancesResponse]:
        """The messages of the list. Without ``in_parts`` it is one, or the error ``Unsupported``."""
        request, instances, sent = self._request, self._instances or [], 0
        time_slice = await begin_request()
        while True:
            part, page = catalog_pb2.WatchServiceInstancesResponse(meta=meta), Page(paged=request.in_parts, advice=ASK_FOR_PARTS)
            rest = ((str(number), instances[number]) for number in range(sent, len(instances)))
            await page.fill(part.instances, rest, partial(instance_message, without_outputs=request.without_check_outputs), time_slice)
            sent += len(part.instances)
            part.more = sent < len(instances)
            yield part
            if sent == len(instances):
                return

    def _looks_same(self, old: ServiceInstance, new: ServiceInstance) -> bool:
        return old == new or (self._request.without_check_outputs and _without_runs(old) == _without_runs(new))


def _without_runs(instance: ServiceInstance) -> ServiceInstance:
    """The instance without what changes when a check has only another output."""
    return replace(instance, checks=tuple(replace(check, output="", modify_index=0) for check in instance.checks))
