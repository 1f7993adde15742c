"""The calls to etcd that this package needs. ``Members`` provides them."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

import grpc
from grpc import aio

from rostra.common.rpc.channels import connect_outside
from rostra.common.rpc.hold_time import HOLD_S
from rostra.etcd import wire_pb2

MAX_RESPONSE_BYTES: Final = 384 << 20
"""More than ``log.PAGE`` batches of the largest size. gRPC's own limit is 4 MiB."""


def connect_member(endpoint: str, credentials: grpc.ChannelCredentials | None = None) -> aio.Channel:
    """A channel for ``Members``, to HOST:PORT."""
    return connect_outside(endpoint, credentials, max_response_bytes=MAX_RESPONSE_BYTES)


class Changes(Protocol):
    """A watch that has begun."""

    async def read(self) -> wire_pb2.WatchResponse:
        """The next changes."""
        ...

    def give_up(self) -> None:
        """Ends the watch: ``read`` raises ``Unavailable``."""
        ...


class Access(Protocol):
    """A request that changes something may be carried out more than once. The errors are those of ``Members``."""

    answered_at: float
    """When etcd last answered, by the clock of the event loop."""
    refusal: str
    """Why etcd has refused this server's user. It stays until a caller empties it."""
    is_stuck: bool
    """Whether etcd has answered no call about keys within the hold time, nor since. It may still renew leases."""

    async def range(self, request: wire_pb2.RangeRequest, *, within_s: float = HOLD_S) -> wire_pb2.RangeResponse: ...

    async def txn(self, request: wire_pb2.TxnRequest, *, within_s: float = HOLD_S) -> wire_pb2.TxnResponse: ...

    async def put(self, request: wire_pb2.PutRequest, *, within_s: float = HOLD_S) -> wire_pb2.PutResponse: ...

    async def compact(self, revision: int, *, within_s: float = HOLD_S) -> None: ...

    async def lease_grant(self, ttl_s: int, *, within_s: float = HOLD_S) -> int: ...

    async def lease_revoke(self, lease: int, *, within_s: float = HOLD_S) -> None: ...

    async def lease_keep_alive(self, lease: int, *, within_s: float = HOLD_S) -> int: ...

    def watch(self, request: wire_pb2.WatchCreateRequest) -> AbstractAsyncContextManager[Changes]: ...
