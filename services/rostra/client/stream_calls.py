"""The gRPC calls with which ``rostra.client.stream`` registers an application that has no agent. They are in a separate module because they
need grpcio and protobuf.

A ``Program`` is the application's whole state: its node, its service, the results of its checks, and ``grace``, the seconds for which it
stays registered without a connection.
"""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any, Final

import grpc
from grpc import aio

from rostra.client.errors import BadSetting, ClientError, Forbidden, NotReachable, Refused
from rostra.client.program import Program
from rostra.client.settings import Settings
from rostra.client.values import Status
from rostra.v1 import catalog_pb2, common_pb2, registration_pb2
from rostra.v1.registration_pb2_grpc import RegistrationServiceStub

_OPTIONS: Final = (("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1))
_STATUSES: Final[dict[Status, Any]] = {
    "passing": catalog_pb2.HEALTH_STATUS_PASSING,
    "warning": catalog_pb2.HEALTH_STATUS_WARNING,
    "critical": catalog_pb2.HEALTH_STATUS_CRITICAL,
}


class Server:
    """Connects to the gRPC port of one rostra agent or server."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._agent = settings.agent

    async def own_address(self) -> str:
        """Returns this machine's address on the route to the server. Opens a UDP socket, but sends nothing."""
        if self._agent.socket_path:
            return "127.0.0.1"
        try:
            remote_address = (self._agent.host, self._agent.port)
            transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(asyncio.DatagramProtocol, remote_addr=remote_address)
        except OSError as error:
            raise NotReachable(f"{self._settings.address}: {error.strerror or error}") from None
        own: str = transport.get_extra_info("sockname")[0]
        transport.close()
        return own

    @asynccontextmanager
    async def connected(self, timeout_s: float) -> AsyncGenerator[Connection]:
        """Yields a stream that is closed when the block exits. The server must respond to each message within ``timeout_s``."""
        token = self._settings.read_token()
        async with self._channel() as channel:
            call = RegistrationServiceStub(channel).RegisterProgram(metadata=(("x-consul-token", token),) if token else None)
            try:
                yield Connection(call, self._settings, timeout_s)
            finally:
                call.cancel()

    def _channel(self) -> aio.Channel:
        if self._agent.socket_path:
            return aio.insecure_channel(f"unix:{self._agent.socket_path}", options=_OPTIONS)
        if not self._agent.is_tls:
            return aio.insecure_channel(self._agent.authority, options=_OPTIONS)
        name = self._settings.server_name
        options = _OPTIONS if name == self._agent.host else (*_OPTIONS, ("grpc.ssl_target_name_override", name))
        return aio.secure_channel(self._agent.authority, self._credentials(), options=options)

    def _credentials(self) -> grpc.ChannelCredentials:
        """Returns the TLS credentials. Reads the files for each connection, because certificates are replaced while applications run."""

        def content(path: str) -> bytes | None:
            if not path:
                return None
            try:
                with open(path, "rb") as file:
                    return file.read()
            except OSError as error:
                raise BadSetting(f"cannot read the TLS file {path}: {error.strerror}") from None

        settings = self._settings
        # gRPC aborts the process if it gets only one of the two. As for HTTPS, the certificate's file may contain the key.
        certificate = content(settings.client_cert)
        key = None if certificate is None else content(settings.client_key or settings.client_cert)
        if bool(certificate) != bool(key):
            raise BadSetting(f"the TLS file {settings.client_key if certificate else settings.client_cert} is empty")
        return grpc.ssl_channel_credentials(content(settings.ca_file), key, certificate)


class Connection:
    """An open ``RegisterProgram`` stream."""

    def __init__(self, call: Any, settings: Settings, timeout_s: float) -> None:
        self._call = call
        self._settings = settings
        self._timeout_s = timeout_s

    async def send(self, program: Program | None, *, is_leaving: bool) -> float:
        """Sends the application's current state, or only a heartbeat if ``program`` is None. Waits until the catalog has it, and returns
        the seconds until the next message is due."""
        request = registration_pb2.RegisterProgramRequest(leaves=is_leaving)
        if program is not None:
            request.header.CopyFrom(common_pb2.RequestHeader(datacenter=self._settings.datacenter))
            request.registration.CopyFrom(message_of(program))
            request.grace_ms = round(program.grace * 1000)
            request.address_is_detected = program.is_address_detected
        try:
            async with asyncio.timeout(self._timeout_s):
                await self._call.write(request)
                response = await self._call.read()
        except TimeoutError:
            raise NotReachable(f"{self._settings.address}: no answer in time") from None
        except aio.AioRpcError as error:
            raise self._error(error.code(), error.details()) from None
        except asyncio.InvalidStateError:  # the stream was already closed
            raise self._error(await self._call.code(), await self._call.details()) from None
        if response is aio.EOF:
            raise NotReachable(f"{self._settings.address}: the server closed the stream")
        return float(response.next_within_ms) / 1000

    def _error(self, code: grpc.StatusCode, details: str | None) -> ClientError:
        text = f"{self._settings.address}: {details or code.name}"
        match code:
            case grpc.StatusCode.PERMISSION_DENIED:
                return Forbidden(text, 403)
            case grpc.StatusCode.INVALID_ARGUMENT:
                return Refused(text, 400)
            case grpc.StatusCode.FAILED_PRECONDITION:
                return Refused(text, 409)
            case _:
                return NotReachable(text)


def message_of(program: Program) -> catalog_pb2.Registration:
    """Converts the application's state to its protobuf message. Raises ``TypeError`` or ``ValueError`` for values that do not fit."""
    service = program.service
    names = {check.id or check_id: check.name for check, check_id in zip(service.checks, program.results, strict=False)}
    return catalog_pb2.Registration(
        node=catalog_pb2.Node(id=program.id, name=program.node, address=program.address),
        service=catalog_pb2.Service(
            id=service.id,
            name=service.name,
            port=service.port,
            address=service.address,
            tags=service.tags,
            meta=service.meta,
            weights=catalog_pb2.Weights(passing=service.weight, warning=1),
        ),
        checks=[
            catalog_pb2.Check(
                check_id=check_id,
                name=names.get(check_id) or f"Service '{service.name}' check",
                status=_STATUSES[result.status],
                output=result.output,
            )
            for check_id, result in program.results.items()
        ],
    )
