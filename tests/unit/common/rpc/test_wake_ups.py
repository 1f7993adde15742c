"""The socket by which gRPC wakes the event loop does not fill up while the turns are long."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[4]
# In a process of its own, because all loops of a process share that socket.
PROGRAM = """
import asyncio, socket, sys
import grpc, uvloop
from rostra.common.rpc.wake_ups import take_all_wake_ups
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


@pytest.mark.parametrize("takes_all", [True, False])
def test_the_wake_ups_of_a_long_turn_are_gone_in_the_next(takes_all: bool, tmp_path: Path) -> None:
    """If only the second case fails, grpcio now empties the socket itself."""
    command = [sys.executable, "-c", PROGRAM, str(takes_all), str(tmp_path / "none")]
    unread = int(subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout)
    assert (unread == 0) is takes_all
