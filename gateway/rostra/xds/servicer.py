"""The streams of gRPC clients: Envoy's ``StreamAggregatedResources``."""

from collections.abc import AsyncIterable, AsyncIterator

import grpc

from rostra.common.first_use import load
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.xds import metrics
from rostra.xds.assignments import Assignments
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE
lazy from rostra.xds.client import Client


class DiscoveryServicer:
    """Serves xDS streams. With access control, each stream uses its own token, or else the agent's DNS token."""

    def __init__(self, assignments: Assignments) -> None:
        self._assignments = assignments

    def add_to(self, handlers: Handlers) -> None:
        """Adds the method under Envoy's name. It works on bytes, so that Envoy's messages load only for the first client."""
        method: grpc.RpcMethodHandler[bytes, bytes]
        method = grpc.stream_stream_rpc_method_handler(self.stream_aggregated_resources, request_deserializer=bytes)
        handlers.add_registered_method_handlers(SERVICE, {METHOD: method})

    async def stream_aggregated_resources(self, requests: AsyncIterable[bytes], context: object) -> AsyncIterator[bytes]:
        """Serves a stream until the client closes it."""
        await load("xDS", "rostra.xds.client", "rostra.xds.endpoints")  # the assignments cannot report a failed import
        client = Client(self._assignments, TOKEN.get())
        try:
            async with StreamTasks() as tasks:
                tasks.start(client.receive(requests), "xds requests")
                while await client.wait_for_changes():
                    while (response := client.session.next_response()) is not None:
                        if response.type_url == ENDPOINTS:
                            metrics.PUSHES.inc()
                        yield response.SerializeToString()
        finally:
            client.close()
