"""The interface through which the etcd backend calls etcd. ``Members`` implements it, with retries across the etcd members."""

from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

import grpc
from grpc import aio

from rostra.common.rpc.channels import connect_outside
from rostra.common.rpc.hold_time import HOLD_S
from rostra.etcd import wire_pb2

MAX_RESPONSE_BYTES: Final = 384 << 20
"""Large enough for a full page (``log.PAGE``) of batches of the maximum size. gRPC's default limit is 4 MiB."""


def connect_member(endpoint: str, credentials: grpc.ChannelCredentials | None = None) -> aio.Channel:
    """Opens a channel to the etcd member at HOST:PORT, for use by ``Members``."""
    return connect_outside(endpoint, credentials, max_response_bytes=MAX_RESPONSE_BYTES)


class Changes(Protocol):
    """An open watch on etcd."""

    async def read(self) -> wire_pb2.WatchResponse:
        """Waits for the next changes and returns them."""
        ...

    def give_up(self) -> None:
        """Cancels the watch, so that ``read`` raises ``Unavailable``."""
        ...


class Access(Protocol):
    """The calls to etcd. A request that changes something may be applied more than once. The methods raise the errors that ``Members``
    lists."""

    responded_at: float
    """When etcd last responded, by the clock of the event loop."""
    refusal: str
    """The reason why etcd rejected this server's user, or an empty string. It stays set until a caller clears it."""
    is_stuck: bool
    """Whether a key request timed out after the full hold time (``HOLD_S``), and etcd has responded to no key request since. A stuck etcd
    may still renew leases."""

    async def range(self, request: wire_pb2.RangeRequest, *, within_s: float = HOLD_S) -> wire_pb2.RangeResponse: ...

    async def txn(self, request: wire_pb2.TxnRequest, *, within_s: float = HOLD_S) -> wire_pb2.TxnResponse: ...

    async def put(self, request: wire_pb2.PutRequest, *, within_s: float = HOLD_S) -> wire_pb2.PutResponse: ...

    async def compact(self, revision: int, *, within_s: float = HOLD_S) -> None: ...

    async def lease_grant(self, ttl_s: int, *, within_s: float = HOLD_S) -> int: ...

    async def lease_revoke(self, lease: int, *, within_s: float = HOLD_S) -> None: ...

    async def lease_keep_alive(self, lease: int, *, within_s: float = HOLD_S) -> int: ...

    def watch(self, request: wire_pb2.WatchCreateRequest) -> AbstractAsyncContextManager[Changes]: ...
