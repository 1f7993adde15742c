"""``rostra``, which counts the turns of its event loop and the function calls in each.

    python counting_agent.py CONTROL-PORT HTTP-PORT agent ...

A connection to the control port sends one line with the paths of short requests, and gets an empty line. From then on the agent asks itself
for these paths whenever it has other work. After a second line, it answers with ``Counts`` as JSON.

The counts do not depend on the load: the requests come from the agent's own loop, and the calls are also the clock of its time slices.
"""

import asyncio
import itertools
import json
import sys
from dataclasses import asdict, dataclass, field

import uvloop

from rostra.cli.main import main
from rostra.common.loop import time_slices

HOST = "127.0.0.1"
CALLS_IN_SLICE = 500
NAMES = 200


@dataclass
class Counts:
    calls: int = 0
    turns: int = 0
    most_calls_in_turn: int = 0
    turns_of_requests: dict[str, list[int]] = field(default_factory=dict)
    """By path, how many turns each request took."""
    failures: list[str] = field(default_factory=list)


class Meter:
    def __init__(self, loop: asyncio.AbstractEventLoop, control_port: int, http_port: int) -> None:
        self._loop = loop
        self._http_port = http_port
        self._counts = Counts()
        self._earlier_calls = 0
        self._calls_in_turn = 0
        self._numbers = itertools.count()
        self._listening = loop.create_task(asyncio.start_server(self._measure, HOST, control_port))
        vars(time_slices).update(perf_counter=self._clock, thread_time=lambda: 0.0)

    def _clock(self) -> float:
        return (self._earlier_calls + self._calls_in_turn) * time_slices.SLICE_S / CALLS_IN_SLICE

    def _count_call(self, _frame: object, _event: str, _argument: object) -> None:
        if not self._calls_in_turn:
            self._loop.call_soon(self._end_turn)
        self._calls_in_turn += 1

    def _end_turn(self) -> None:
        calls, self._calls_in_turn = self._calls_in_turn, 0
        self._earlier_calls += calls
        self._counts.calls += calls
        self._counts.turns += 1
        self._counts.most_calls_in_turn = max(self._counts.most_calls_in_turn, calls)

    async def _measure(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        paths = (await reader.readline()).decode().split()
        for path in paths:
            await self._ask(path)  # the first request of a kind imports modules
        self._counts = Counts()
        sys.settrace(self._count_call)
        writer.write(b"\n")
        end = asyncio.create_task(reader.readline())
        for path in itertools.cycle(paths):
            due = self._counts.calls + 10 * CALLS_IN_SLICE
            while self._counts.calls < due and not end.done():
                await asyncio.wait([end], timeout=0.005)
            if end.done():
                break
            await self._ask(path)
        sys.settrace(None)
        writer.write(json.dumps(asdict(self._counts)).encode())
        writer.close()

    async def _ask(self, path: str) -> None:
        """``{}`` in the path becomes the next number below ``NAMES``, so that few answers come from a view."""
        reader, writer = await asyncio.open_connection(HOST, self._http_port)
        began = self._counts.turns
        writer.write(f"GET {path.format(next(self._numbers) % NAMES)} HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n".encode())
        response = await reader.read()
        writer.close()
        self._counts.turns_of_requests.setdefault(path, []).append(self._counts.turns - began)
        if not response.startswith(b"HTTP/1.1 200"):
            self._counts.failures.append(f"{path}: {response!r}")


if __name__ == "__main__":
    event_loop = uvloop.new_event_loop()
    meter = Meter(event_loop, int(sys.argv[1]), int(sys.argv[2]))
    uvloop.new_event_loop = lambda: event_loop
    sys.exit(main(sys.argv[3:]))
