"""Registers a secure cluster's node in the catalog while it has no local role.

In an open cluster (one without admission), the leader registers each gossip member. In a secure one, it trusts a member only after the node
has registered itself with its own token (docs/design/admission.md#members).
"""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from typing import Final

from grpc import aio

from rostra.agent.context import ProcessContext
from rostra.agent.control import Control
from rostra.agent.housekeeping import ROUND_INTERVAL_S
from rostra.agent.listeners.authorizer import call_catalog
from rostra.common.model.catalog import CONSUL_SERVICE, SERF_HEALTH
from rostra.common.model.lag import Lag
from rostra.common.model.proto import node_to_proto
from rostra.common.part import Part
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.pages import all_pages
from rostra.errors import PermissionDenied, RostraError
from rostra.v1.catalog_pb2 import Check, ListNodeServicesRequest, ListNodeServicesResponse, RegisterRequest, Registration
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


async def has_services(process: ProcessContext, *, needs_proof: bool = False) -> bool:
    """Whether the catalog has services or checks of this node besides the built-in ones. True if the agent token cannot read them all.

    With ``needs_proof``, only a visible check that an agent has run counts. Any other entry can also exist on a node without the local
    role.
    """

    def read_page(after: str) -> Awaitable[ListNodeServicesResponse]:
        request = ListNodeServicesRequest(node=process.identity.name, paged=True, after=after, without_check_outputs=True)
        return call_catalog(process, lambda to: response_of(CatalogServiceStub(to).ListNodeServices(request, timeout=HOLD_S)))

    try:
        with acting_for(process.tokens.for_agent if process.tokens is not None else ""):
            async for page in all_pages(read_page):
                if any(map(_is_run_by_agent, page.checks)) or (not needs_proof and _may_have_entries(page)):
                    return True
    except PermissionDenied:
        return not needs_proof
    return False


def _is_run_by_agent(check: Check) -> bool:
    """Whether an agent runs this check. An agent sends a check's type to the catalog, but not its definition."""
    return bool(check.type) and not check.HasField("definition")


def _may_have_entries(page: ListNodeServicesResponse) -> bool:
    has_checks = any(check.check_id != SERF_HEALTH for check in page.checks)
    return page.meta.may_hide or has_checks or any(service.id != CONSUL_SERVICE for service in page.services)
