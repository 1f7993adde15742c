"""TLS clients and client agents."""

import asyncio
from pathlib import Path

import grpc
from grpc import aio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from tests.process.harness.machines import Machine, Site

from .pki import Pki


def is_let_in(address: str, credentials: grpc.ChannelCredentials | None, name: str = "server.dc1.consul") -> bool:
    """Whether a call to a listener gets through."""

    async def call() -> bool:
        options = (("grpc.ssl_target_name_override", name),)
        made = aio.insecure_channel(address) if credentials is None else aio.secure_channel(address, credentials, options)
        async with made as channel:
            try:
                await health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=30.0)
            except aio.AioRpcError as error:
                if error.code() is grpc.StatusCode.UNAVAILABLE:
                    return False
                raise
            return True

    return asyncio.run(call())


def shown_by(pki: Pki, ca: Pki | None = None) -> grpc.ChannelCredentials:
    """A client with a certificate of ``pki`` that trusts ``ca``."""
    certificate, key = pki.make("client")
    return grpc.ssl_channel_credentials((ca or pki).ca_file.read_bytes(), key.read_bytes(), certificate.read_bytes())


class started:  # noqa: N801 - it reads as a word
    """Runs a server, or a client, while it is open."""

    def __init__(self, server: Machine) -> None:
        self._server = server

    def __enter__(self) -> Machine:
        self._server.start()
        return self._server

    def __exit__(self, *_: object) -> None:
        self._server.process.kill()
        self._server.api.close()


def agent(directory: Path, three: Site, *flags: str) -> Machine:
    """A client agent beside the servers."""
    return Site(directory).machine("client", "-retry-interval=1s", f"-retry-join={three.machines[0].lan}", *flags, host="127.0.0.149")
