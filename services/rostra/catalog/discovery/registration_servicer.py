"""Implements RegistrationService, which keeps an application without an agent in the catalog for as long as it reports on a stream.

The server keeps no state about the application beyond the stream. Each message renews the application's session on the leader, so after a
disconnect the application can continue on any server. Between messages, no task or timer runs for it here. The API calls such an
application a "program".

Each write references the session, so a delayed write cannot recreate a removed application.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final

from grpc import aio
from msgspec.structs import replace

from rostra.catalog.discovery.applications import (
    DEFAULT_GRACE_S,
    application_registration,
    application_session,
    is_unchanged,
    report_interval_s,
)
from rostra.catalog.serving.parts import CatalogParts
from rostra.catalog.serving.write_service import ClientWrites
from rostra.catalog.store.store import fold
from rostra.common.model.catalog import Registration
from rostra.common.model.changes import CommandGroup
from rostra.common.model.proto import registration_from_proto
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.common.model.virtual_nodes import is_loopback
from rostra.common.role_clients.streams import milliseconds
from rostra.common.telemetry.dns_names import warn_about_dns_names
from rostra.errors import BadRequest, Conflict
from rostra.v1 import common_pb2, registration_pb2, registration_pb2_grpc

type Renew = Callable[[str], Awaitable[None]]
"""Renews a session on the leader."""
_HEADER: Final = common_pb2.RequestHeader()
"""An empty header. A stream's writes need no client request ID, because repeating a message has the same effect."""


class RegistrationServicer(registration_pb2_grpc.RegistrationServiceServicer):
    """Serves RegistrationService."""

    def __init__(self, parts: CatalogParts, renew: Renew) -> None:
        self._datacenters = parts.datacenters
        self._parts = parts
        self._writes = ClientWrites(parts)
        self._renew = renew

    async def RegisterProgram(
        self, requests: AsyncIterator[registration_pb2.RegisterProgramRequest], context: Any
    ) -> AsyncIterator[registration_pb2.RegisterProgramResponse]:
        requests = aiter(requests)
        request = await anext(requests, None)
        if request is None:
            return
        if self._datacenters.is_remote(request.header.datacenter):
            async with aclosing(self._datacenters.forward_stream(_register, request.header.datacenter, request, requests)) as responses:
                async for response in responses:
                    yield response
            return
        if not request.HasField("registration"):
            raise BadRequest("the first message must contain the registration", field="registration")
        application = _Application(self._parts, self._writes, self._renew, request.grace_ms / 1000 or DEFAULT_GRACE_S)
        while request is not None:
            if request.HasField("registration"):
                registration = registration_from_proto(request.registration)
                if request.address_is_detected:
                    _refuse_loopback(registration, self._parts.identity.address)
                application.change(registration)
            index = await (application.leave() if request.leaves else application.keep_alive())
            yield registration_pb2.RegisterProgramResponse(index=index, next_within_ms=milliseconds(application.interval_s))
            # A stream that closes without ``leaves`` is only a disconnect: the application may already be continuing on another server.
            request = None if request.leaves else await anext(requests, None)


class _Application:
    """The application at the other end of a stream."""

    def __init__(self, parts: CatalogParts, writes: ClientWrites, renew: Renew, grace_s: float) -> None:
        self._audit = parts.audit
        self._driver = parts.driver
        self._writes = writes
        self._renew = renew
        self._grace_s = grace_s
        self._registration: Registration | None = None
        self._index = 0
        """The log index at which the catalog had the current registration, or 0 if it must still be written."""
        self.interval_s = report_interval_s(grace_s)

    def change(self, requested: Registration) -> None:
        """Replaces the registration. ``keep_alive`` writes it."""
        if self._registration is None:
            warn_about_dns_names(requested.service)
        self._registration, self._index = application_registration(requested, self._registration), 0

    async def keep_alive(self) -> int:
        """Creates the session together with the registration, or renews the session and writes any changes.

        Returns the index at which the catalog has the registration. Raises ``NotFound`` if the session has just been invalidated; the
        application must then reconnect.
        """
        registration, session = self._records
        create = CommandGroup((registration, CreateSession(session)))
        with self._audit.record_denial(create):
            await self._writes.check(create, _HEADER)
        if fold(session.id) not in self._driver.state.store.sessions:
            try:
                self._index = await self._writes.write(create, _HEADER)
                return self._index
            except Conflict:  # another node has the name, or this catalog was behind and has only now seen the session
                if fold(session.id) not in self._driver.state.store.sessions:
                    raise
        await self._renew(session.id)
        if not is_unchanged(self._driver.state.store, registration, self._index):
            self._index = await self._writes.write(replace(registration, session=session.id), _HEADER)
        return self._index

    async def leave(self) -> int:
        """Removes the application by destroying its session."""
        return await self._writes.write(DestroySession(self._records[1].id), _HEADER)

    @property
    def _records(self) -> tuple[Registration, Session]:
        assert self._registration is not None, "the first message has the registration"
        return self._registration, application_session(self._registration, self._grace_s)


def _refuse_loopback(registration: Registration, server_address: str) -> None:
    """Raises ``BadRequest`` if clients would use the node's loopback address, although the cluster extends beyond one machine."""
    address = registration.node.address
    has_own_address = registration.service is not None and registration.service.address
    if not has_own_address and is_loopback(address) and server_address and not is_loopback(server_address):
        raise BadRequest(f"other machines of the cluster cannot reach {address}: specify the application's address", field="address")


def _register(channel: aio.Channel) -> Any:
    return registration_pb2_grpc.RegistrationServiceStub(channel).RegisterProgram
