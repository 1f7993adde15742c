"""Client of ``MaintenanceService``, which lets an operator set the maintenance mode of another node. Takes and returns domain values.

The operator submits an order to the servers. The node's agent fetches it, applies it and reports the result.
"""

from collections.abc import Sequence

from rostra.common.model.maintenance import FETCH_S, REPORT_S, MaintenanceOrder
from rostra.common.role_clients.calls import RetryPolicy, ServerClient
from rostra.v1 import maintenance_pb2
from rostra.v1.maintenance_pb2_grpc import MaintenanceServiceStub


class MaintenanceClient(ServerClient):
    """Operators call ``order``; the node's agent calls ``fetch`` and ``report``."""

    stub = MaintenanceServiceStub

    async def order(self, node: str, service_id: str, *, enable: bool, reason: str = "") -> None:
        """Orders a node to enable or disable maintenance mode, and returns once its agent has stored the change. Raises ``Conflict`` if the
        agent has not stored it and never will."""
        request = maintenance_pb2.OrderMaintenanceRequest(node=node, service_id=service_id, enable=enable, reason=reason)
        # No retry: a second attempt could report that nothing was changed, although the first one made the change.
        response = await self._call("OrderMaintenance", request, RetryPolicy.NEVER, wait_s=FETCH_S + REPORT_S)
        if not self._datacenter:
            await self._servers.catch_up(response.index)

    async def fetch(self, node: str) -> Sequence[MaintenanceOrder]:
        """Returns the node's orders whose result has not been reported yet, oldest first."""
        response = await self._call("FetchMaintenanceOrders", maintenance_pb2.FetchMaintenanceOrdersRequest(node=node))
        return [MaintenanceOrder(each.id, each.service_id, each.service_name, each.enable, each.reason) for each in response.orders]

    async def report(self, node: str, order_id: bytes, refusal: str = "") -> None:
        """Reports the result of an order. ``refusal`` is why the agent changed nothing, or empty if it has stored the change."""
        await self._call("ReportMaintenance", maintenance_pb2.ReportMaintenanceRequest(node=node, id=order_id, refusal=refusal))
