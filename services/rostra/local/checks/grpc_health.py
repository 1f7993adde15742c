"""gRPC check: passing if the health protocol reports SERVING (https://grpc.io/docs/guides/health-checking/)."""

import asyncio
import contextlib
import os
from collections.abc import AsyncGenerator
from typing import Final

from grpc import aio

from rostra.common.model.addresses import host_port
from rostra.common.model.catalog import CheckDefinition
from rostra.common.rpc.health import is_serving
from rostra.local.checks.dialing import Dialer, DialError, Tls, split_address
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical, passing
from rostra.local.checks.tunnel import tunnel

OPTIONS: Final = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)]
"""Each run has its own connection. A shared one would wait for its back-off to end after the server has recovered."""
CA_FILE_VARIABLE: Final = "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"
"""grpc's variable for a file of certificate authorities. They are trusted in addition to the system's."""


class GrpcCheck:
    """Checks ``HOST:PORT``, or one service of the server with ``HOST:PORT/SERVICE``."""

    def __init__(self, definition: CheckDefinition, dialer: Dialer) -> None:
        self._target = definition.grpc
        self._address, _, self._service = definition.grpc.partition("/")
        self._server_name = definition.tls_server_name if definition.grpc_use_tls else ""
        tls = Tls(not definition.tls_skip_verify, definition.tls_server_name, ("h2",), os.environ.get(CA_FILE_VARIABLE, ""))
        self._tls = tls if definition.grpc_use_tls else None
        self._timeout_s = definition.timeout_s or DEFAULT_TIMEOUT_S
        self._dialer = dialer

    async def run(self) -> Outcome:
        try:
            async with asyncio.timeout(self._timeout_s), self._channel() as channel:
                is_healthy = await is_serving(channel, self._service)
        except TimeoutError:
            return critical("rpc error: code = DeadlineExceeded desc = context deadline exceeded")
        except aio.AioRpcError as error:
            code = "".join(word.capitalize() for word in error.code().name.split("_"))
            details = "" if self._dialer.is_restricted else f" desc = {error.details()}"
            return critical(f"rpc error: code = {code}{details}")
        except DialError as error:
            return critical(f"rpc error: code = Unavailable desc = {error}")
        if not is_healthy:
            return critical("gRPC application didn't report service healthy")
        return passing(f"gRPC check {self._target}: success")

    @contextlib.asynccontextmanager
    async def _channel(self) -> AsyncGenerator[aio.Channel]:
        host, port = split_address(self._address)
        authority = ("grpc.default_authority", self._server_name or host_port(host, port))
        async with (
            tunnel(await self._dialer.connect(host, port, self._tls)) as target,
            aio.insecure_channel(target, options=[*OPTIONS, authority, ("grpc.http2_scheme", "https" if self._tls else "http")]) as channel,
        ):
            yield channel
