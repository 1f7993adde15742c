"""Counts the wake-ups of gRPC that stay unread after a long turn of the event loop."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
# In a process of its own, because all loops of a process share that socket.
PROGRAM = """
import asyncio, socket, sys
import grpc, uvloop
from rostra.common.loop.wake_ups import take_all_wake_ups
from tests.support.waiting import eventually

async def main():
    loop, sockets = asyncio.get_running_loop(), []
    add_reader = loop.add_reader
    loop.add_reader = lambda file, *more: sockets.append(file) or add_reader(file, *more)
    if sys.argv[1] == "True":
        take_all_wake_ups(loop)

    def unread():
        try:
            return len(sockets[0].recv(4096, socket.MSG_PEEK))
        except BlockingIOError:
            return 0

    async with grpc.aio.insecure_channel(f"unix:{sys.argv[2]}") as channel:
        calls = [channel.unary_unary("/no/server")(b"") for _ in range(100)]
        await asyncio.sleep(0)
        eventually(lambda: unread() >= len(calls), 30, "the calls have failed during this turn")
        for _ in range(3):
            await asyncio.sleep(0)
        print(unread())
        await asyncio.gather(*calls, return_exceptions=True)

uvloop.run(main())
"""


def unread_wake_ups(python: str | Path, directory: Path, *, takes_all: bool) -> int:
    """Measures with the grpcio of this Python."""
    return int(subprocess.check_output([python, "-c", PROGRAM, str(takes_all), directory / "none"], cwd=ROOT))
