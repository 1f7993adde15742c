"""Registers a secure cluster's node in the catalog while it has no local role.

In an open cluster (one without admission), the leader registers each gossip member. In a secure one, it trusts a member only after the node
has registered itself with its own token (docs/design/admission.md#members).
"""

import asyncio
from contextlib import suppress
from typing import Final

from grpc import aio

from rostra.agent.context import ProcessContext
from rostra.agent.control import Control
from rostra.agent.housekeeping import ROUND_INTERVAL_S
from rostra.agent.upstream.any_catalog import call_catalog
from rostra.common.model.lag import Lag
from rostra.common.model.proto import node_to_proto
from rostra.common.part import Part
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.hold_time import HOLD_S
from rostra.errors import RostraError
from rostra.v1.catalog_pb2 import ListNodeServicesRequest, RegisterRequest, Registration
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub

SYNC_INTERVAL_S: Final = 60.0
"""How often the record is checked, because a restore or an operator can remove it. An open cluster's leader uses the same interval."""


class NodeRecord(Part):
    """Keeps the node's catalog record up to date. It runs in the gossip process, which every node has."""

    name = "node record"

    def __init__(self, process: ProcessContext, control: Control) -> None:
        self._control = control
        self._process = process
        self._lag: Lag | None = None
        self._registered = process.node_record(process.settings)
        """The record as it was last registered, or as it was at startup."""
        self._reloaded = asyncio.Event()
        process.reloader.register(process.node_record, apply=lambda _: self._reloaded.set())

    def lag(self) -> Lag | None:
        """Returns since when the registration has been failing, or None."""
        return self._lag

    async def run(self) -> None:
        tokens = self._process.tokens
        await asyncio.sleep(ROUND_INTERVAL_S)  # a local role may be starting too
        while True:
            started = asyncio.get_running_loop().time()
            try:
                if self._is_responsible():
                    with acting_for(tokens.for_agent if tokens is not None else ""):
                        await call_catalog(self._process, self._sync)
            except RostraError as error:
                self._lag = Lag(self._lag.since if self._lag else started, f"Failed to register the node: {error}.")
            else:
                self._lag = None
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUND_INTERVAL_S if self._lag else SYNC_INTERVAL_S):
                    await self._reloaded.wait()
            self._reloaded.clear()

    def _is_responsible(self) -> bool:
        return not self._control.is_leaving and not any("local" in each.roles for each in self._control.node.listed())

    async def _sync(self, channel: aio.Channel) -> None:
        catalog, own = CatalogServiceStub(channel), self._process.node_record(self._process.reloader.loaded.settings)
        stored = (await response_of(catalog.ListNodeServices(ListNodeServicesRequest(node=own.name, paged=True), timeout=HOLD_S))).node
        differs = own != self._registered or (stored.name, stored.id, stored.address) != (own.name, own.id, own.address)
        if differs and self._is_responsible():
            await response_of(catalog.Register(RegisterRequest(registration=Registration(node=node_to_proto(own))), timeout=HOLD_S))
            self._registered = own
