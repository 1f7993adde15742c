"""Contends for locks with the Python client and with the gRPC stubs, and prints when it believes that it holds each.

    python_holder.py PREFIX GRPC-ADDRESS KIND...

``CONSUL_HTTP_ADDR`` and ``CONSUL_HTTP_TOKEN`` select the agent.
"""

import asyncio
import os
import runpy
import sys
import time
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final

import grpc

from rostra.client import Client, ClientError, LockLost
from rostra.v1.sessions_pb2 import ElectRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

EXAMPLE: Final = Path(__file__).parents[3] / "examples" / "elect_leader.py"
RETRY_S: Final = 1.0


def record(kind: str, event: str) -> None:
    print(f"{time.time():.6f} {kind} {event}", flush=True)


async def hold_once(kind: str, key: str, new_lock: Callable[[str], AbstractAsyncContextManager[object]]) -> None:
    """Retries until it holds, and returns when the client has reported the loss."""
    while True:
        try:
            async with new_lock(key):
                record(kind, "holds")
                try:
                    await asyncio.Event().wait()
                finally:
                    record(kind, "stops")
        except LockLost:
            return
        except ClientError as error:
            print(kind, error, file=sys.stderr)
            await asyncio.sleep(RETRY_S)


async def lead_once(kind: str, key: str, address: str) -> None:
    """Reconnects until it leads, and returns when that stream has ended. The channel has the keepalive pings of the manual's example."""
    options, metadata = runpy.run_path(str(EXAMPLE))["OPTIONS"], [("x-consul-token", os.environ["CONSUL_HTTP_TOKEN"])]
    leads = has_led = False
    while not has_led:
        async with grpc.aio.insecure_channel(address, options) as channel:
            stream = SessionServiceStub(channel).Elect(metadata=metadata)
            try:
                await stream.write(ElectRequest(key=key.encode()))
                async for response in stream:
                    if response.leads != leads:
                        leads, has_led = response.leads, True
                        record(kind, "holds" if leads else "stops")
            except (grpc.RpcError, asyncio.InvalidStateError) as error:  # the latter: the stream ended before the write
                print(kind, error, file=sys.stderr)
            if leads:
                record(kind, "stops")
        await asyncio.sleep(RETRY_S)


async def contend(prefix: str, grpc_address: str, *kinds: str) -> None:
    async with Client() as client, asyncio.TaskGroup() as tasks:
        locks = {"python-lock": client.lock, "python-election": client.election}
        for kind in kinds:
            key = f"{prefix}/{kind}"
            tasks.create_task(hold_once(kind, key, locks[kind]) if kind in locks else lead_once(kind, key, grpc_address))


if __name__ == "__main__":
    asyncio.run(contend(*sys.argv[1:]))
