"""gRPC keeps a connection open, without pings, as long as an object of a finished call exists. So a stored error must not hold one."""

import asyncio
import gc
import weakref

import pytest

from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.identity import Identity
from rostra.common.rpc.channels import TokenChannel, connect
from rostra.common.rpc.handlers import Handlers
from rostra.errors import NotReady
from rostra.v1 import catalog_stream_pb2_grpc
from rostra.views.failover.upstreams import FixedUpstreams, Upstream
from rostra.views.hub import Hub
from tests.support.waiting import until

pytestmark = pytest.mark.ci


class StartingCatalog(catalog_stream_pb2_grpc.CatalogStreamServiceServicer):
    """Refuses the first stream, and lets the later ones wait."""

    streams = 0

    async def Watch(self, requests, context):  # noqa: N802
        self.streams += 1
        if self.streams == 1:
            raise NotReady("still starting")
        yield await asyncio.Future()


class RecordingChannel(TokenChannel):
    def __init__(self, channel):
        super().__init__(channel)
        self.calls = []

    def _with_metadata(self, method):
        def call(*requests, **options):
            made = method(*requests, **options)
            self.calls.append(weakref.ref(made))
            return made

        return call


async def test_a_hub_remembers_why_a_server_refused_but_releases_the_call(tmp_path):
    catalog, handlers, address = StartingCatalog(), Handlers(), f"unix:{tmp_path}/s"
    handlers.add(catalog_stream_pb2_grpc.add_CatalogStreamServiceServicer_to_server, catalog)
    listener = GrpcListener("door", [address], handlers, {})
    await listener.start()
    async with RecordingChannel(connect(address)) as channel:
        hub = Hub(FixedUpstreams([Upstream(address, channel)]), Identity("client", "id", "dc1"))
        running = asyncio.create_task(hub.run())

        def is_released():
            gc.collect()
            return channel.calls[0]() is None

        try:
            await until(lambda: catalog.streams > 1)
            await until(is_released)
            assert "still starting" in str(hub.stream.failover_driver.error())
        finally:
            running.cancel()
            await asyncio.wait([running])
            await listener.stop()
