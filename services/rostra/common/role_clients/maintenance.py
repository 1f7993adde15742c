"""Client of ``MaintenanceService``. Takes and returns domain values."""

from __future__ import annotations

from collections.abc import Sequence

from rostra.common.model.maintenance import FETCH_S, REPORT_S, MaintenanceOrder
from rostra.common.role_clients.calls import Repeat, ServerClient
from rostra.v1 import maintenance_pb2
from rostra.v1.maintenance_pb2_grpc import MaintenanceServiceStub


class MaintenanceClient(ServerClient):
    """``order`` is for operators. The agent of the node calls the other methods."""

    stub = MaintenanceServiceStub

    async def order(self, node: str, service_id: str, *, enable: bool, reason: str = "") -> None:
        """Returns when the agent of the node has stored the change. Raises ``Conflict`` if it has not, and will not."""
        request = maintenance_pb2.OrderMaintenanceRequest(node=node, service_id=service_id, enable=enable, reason=reason)
        # A second attempt could answer that nothing was changed, although the first one has done it.
        response = await self._call("OrderMaintenance", request, Repeat.NEVER, wait_s=FETCH_S + REPORT_S)
        if not self._datacenter:
            await self._servers.catch_up(response.index)

    async def fetch(self, node: str) -> Sequence[MaintenanceOrder]:
        """The orders for the node that have no report yet, the oldest first."""
        response = await self._call("FetchMaintenanceOrders", maintenance_pb2.FetchMaintenanceOrdersRequest(node=node))
        return [MaintenanceOrder(each.id, each.service_id, each.service_name, each.enable, each.reason) for each in response.orders]

    async def report(self, node: str, order_id: bytes, refusal: str = "") -> None:
        """``refusal``: why the agent changed nothing; empty: it has stored the change."""
        await self._call("ReportMaintenance", maintenance_pb2.ReportMaintenanceRequest(node=node, id=order_id, refusal=refusal))
