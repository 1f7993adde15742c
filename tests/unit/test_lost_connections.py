"""Writes on a connection that is already lost, under uvloop."""

import asyncio
from socket import create_server
from urllib.parse import urlsplit

import pytest
import uvloop

from rostra.agent.node.metrics_port import StartupProbes
from rostra.client.connection import Connection
from rostra.common.net import http_exchange, http_route
from rostra.local.checks import http2, tunnel


async def on_lost_connection(use, received=b""):
    with create_server(("127.0.0.1", 0)) as server:
        reader, writer = await asyncio.open_connection(*server.getsockname())
        reader.feed_data(received)
        writer.transport.abort()
        await writer.wait_closed()
        await use(reader, writer)


@pytest.mark.parametrize(
    ("use", "error"),
    [
        (lambda *streams: http2.ping(streams), http_exchange.ExchangeError),
        (lambda *streams: Connection(*streams).exchange("GET", "/", {}, b"", 100), EOFError),
        (lambda *streams: http_exchange.exchange(streams, b"GET", None), http_exchange.ExchangeError),
        (lambda *streams: http_route._tunnel(streams, urlsplit("http://proxy"), "server:443"), http_route.ProxyError),
    ],
)
def test_a_request_fails_with_a_network_error(use, error):
    with pytest.raises(error):
        uvloop.run(on_lost_connection(use))


@pytest.mark.parametrize("use", [tunnel._pump, StartupProbes("127.0.0.1:0")._serve])
def test_a_response_is_dropped(use):
    uvloop.run(on_lost_connection(use, b"GET /metrics HTTP/1.1\r\n\r\n"))
