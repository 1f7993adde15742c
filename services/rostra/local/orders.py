"""Enables or disables maintenance mode on this node when that was requested through another agent.

The leader holds such a request (an *order*), and announces it by gossip. The announcement is not trusted, because any member can send it.
So this node fetches the order from the servers, which have authorized the caller.

An unfetched request is discarded, so it never takes effect later. A failed node therefore cannot be put into maintenance in advance.
"""

import asyncio
import logging
from functools import partial
from typing import Final

from rostra.common.model.catalog import maintenance_check_id
from rostra.common.model.maintenance import MaintenanceOrder
from rostra.common.model.topics import node_check_key
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import Conflict, RostraError
from rostra.local.core import LocalState
from rostra.local.credentials import CredentialRules, OwnTokens
from rostra.local.driver import LocalDriver

log = logging.getLogger("rostra.local")

PAUSE_S: Final = 0.05
"""The pause after each fetch, so that a flood of announcements causes no flood of calls."""


class MaintenanceOrders:
    """Fetches and executes the orders for this node. ``tokens`` are the agent's own tokens, or None if access control is off."""

    def __init__(self, driver: LocalDriver, servers: MaintenanceClient, tokens: OwnTokens | None) -> None:
        self._driver = driver
        self._servers = servers
        self._credentials = CredentialRules(tokens)
        self._announced = asyncio.Event()

    def on_announcement(self) -> None:
        """Triggers a fetch, because gossip has announced that the leader has an order for this node."""
        self._announced.set()

    async def run(self) -> None:
        """Runs until it is cancelled. Nothing is tried again here: the leader repeats its announcement."""
        while True:
            await self._announced.wait()
            self._announced.clear()
            if self._driver.is_refused:  # another machine has this node's name, so the order is for that machine
                continue
            with acting_for(self._credentials.for_node().secrets[0]):
                try:
                    orders = await self._servers.fetch(self._driver.state.node.name)
                except RostraError as error:
                    log.warning("failed to fetch maintenance requests", extra={"reason": error})
                else:
                    await asyncio.gather(*map(self._execute, orders))  # the driver makes the changes in this order
            await asyncio.sleep(PAUSE_S)

    async def _execute(self, order: MaintenanceOrder) -> None:
        refusal = ""
        try:
            await self._driver.change(partial(_maintain, order), node_check_key(maintenance_check_id(order.service_id)))
        except RostraError as error:
            refusal = str(error)
        else:
            about = {"service": order.service_id} if order.service_id else {}
            log.info("maintenance mode %s by a remote request", "enabled" if order.enable else "disabled", extra=about)
        try:
            await self._servers.report(self._driver.state.node.name, order.id, refusal)
        except RostraError as error:
            log.warning("failed to report the result of a maintenance request", extra={"reason": error})


def _maintain(order: MaintenanceOrder, state: LocalState, now: float) -> None:
    service = state.service(order.service_id)
    if service is not None and service.name != order.service_name:
        raise Conflict(f'the ID "{order.service_id}" belongs to another service now')
    state.set_maintenance(order.service_id, enable=order.enable, reason=order.reason, now=now)
