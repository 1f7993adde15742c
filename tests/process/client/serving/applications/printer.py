"""A gRPC server: ``python -m printer sync ADDRESS`` or ``aio ADDRESS``."""

import asyncio
import sys
from concurrent import futures

import grpc
import grpc.aio

from rostra.client.serving.grpc import registered

ADDRESS = sys.argv[2]


def run():
    server = grpc.server(futures.ThreadPoolExecutor(2))
    server.add_insecure_port(ADDRESS)
    server.start()
    with registered(server, "shop"):
        server.wait_for_termination()


async def run_aio():
    server = grpc.aio.server()
    server.add_insecure_port(ADDRESS)
    await server.start()
    async with registered(server, "shop"):
        await server.wait_for_termination()


if __name__ == "__main__":
    run() if sys.argv[1] == "sync" else asyncio.run(run_aio())
    print("stopped", flush=True)
