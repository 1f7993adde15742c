"""What the clients of unary calls share: the header, the errors, and freshness of answers."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from grpc import aio

from rostra.common.role_clients.streams import milliseconds
from rostra.common.rpc.status import error_from_rpc, readable
from rostra.errors import Unavailable
from rostra.v1 import common_pb2

TIMEOUT_S: Final = 10.0
"""Longer than the hold time, so that the server's own error arrives."""


def request_header(datacenter: str, timeout_s: float, request_id: bytes = b"") -> common_pb2.RequestHeader:
    """The header of a request that the server answers within ``timeout_s``."""
    return common_pb2.RequestHeader(datacenter=datacenter, request_id=request_id, timeout_ms=milliseconds(timeout_s))


async def answer_of(call: Any) -> Any:
    """Waits for the answer of a unary call. Raises the server's error."""
    try:
        return readable(await call)
    except aio.AioRpcError as error:
        raise error_from_rpc(error) from None
    except aio.UsageError:
        raise Unavailable("the channel to the server was closed") from None
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if task is None or task.cancelling():
            raise
        raise Unavailable("the channel to the server was closed during the call: connection reset") from None
