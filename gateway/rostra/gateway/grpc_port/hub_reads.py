"""Reads a service from a hub for a gRPC call, with the permissions of its token."""

import asyncio
from contextlib import suppress

from rostra.common.access.caller import Caller
from rostra.common.access.hiding import may_hide_instances
from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Consistency
from rostra.common.model.proto import consistency_from_proto
from rostra.common.rpc.long_calls import MAX_WAIT_S, wait_s
from rostra.errors import RostraError
from rostra.gateway.grpc_port.call_reader import CallReader, WaitingCalls
from rostra.v1 import common_pb2
from rostra.views.access.callers import EVERYBODY
from rostra.views.instances.selected import InstancesRequest, ServiceState, service_topic
from rostra.views.reader import Reading


class HubReader(CallReader):
    """Implements ``ServiceReader`` with the token of the current task. Raises ``BadRequest`` for an invalid request."""

    def __init__(self, waiting: WaitingCalls, request: InstancesRequest) -> None:
        topic, consistency = service_topic(request), consistency_from_proto(request.options.consistency)
        super().__init__(waiting, topic, consistency, request.header.timeout_ms)
        self._service = request.service
        self._may_hide = False
        self._version: tuple[int, int] | None = None
        """Identifies the state that ``next`` returned last."""

    async def next(self) -> ServiceState:
        reading = None
        if self._version is not None:
            reading = await self._wait(lambda each: _version(each) != self._version, MAX_WAIT_S)
        reading = reading or await self._read(subscribes=True)
        self._version = _version(reading)
        self._reports_outages = self._consistency is Consistency.STALE
        self.is_partitioned = self._reports_outages and not reading.contact.known_leader
        return self._state(reading)

    async def read(self, options: common_pb2.ReadOptions) -> ServiceState:
        """Reads once. A blocking read waits for ``wait_ms`` at most, until the service has changed or the cluster was rebuilt."""
        clock = asyncio.get_running_loop().time
        end = clock() + wait_s(options)
        reading = await self._read(subscribes=options.wait_index > 0)
        if options.wait_index > max(1, reading.views[0].index):
            if self._hub.stream.subscriptions.history.is_former(options.wait_index):
                return self._state(reading)
            if self._consistency is Consistency.STALE:  # the view may only lag
                with suppress(RostraError):
                    await self._hub.read(
                        self._topics, Consistency.DEFAULT, timeout_s=min(wait_s(options), self._hub.stream.barriers.hold_s)
                    )
                reading = await self._read(subscribes=True)
        index, history = min(options.wait_index, max(1, reading.views[0].index)), reading.views[0].history

        def is_newer(reading: Reading) -> bool:
            return reading.views[0].index > index or reading.views[0].history != history

        while not is_newer(reading) and (left_s := end - clock()) > 0:
            reading = await self._wait(is_newer, left_s) or await self._read(subscribes=True)
        return self._state(reading)

    def _authorize(self, caller: Caller) -> None:
        self._may_hide = may_hide_instances(caller, service=self._service)
        caller.allows(Resource.SERVICE, Level.READ, self._service)  # in report-only mode, this logs a missing permission

    def _state(self, reading: Reading) -> ServiceState:
        view = reading.views[0]
        meta = common_pb2.ReadMeta(
            index=max(1, view.index),
            known_leader=reading.contact.known_leader,
            last_contact_ms=reading.contact.last_contact_ms,
            consistency=common_pb2.Consistency.ValueType(self._consistency.value),
            may_hide=self._may_hide or (self._permissions is EVERYBODY and view.hides),  # acl.down_policy uses the anonymous token's view
        )
        return ServiceState(view, meta, self._permissions.caller)


def _version(reading: Reading) -> tuple[int, int]:
    return reading.views[0].snapshot_number, reading.views[0].index
