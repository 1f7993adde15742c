"""A build of rostra with faults that no code of rostra names. Each lasts while a file with its name lies in the working directory."""

import asyncio
from pathlib import Path

from rostra.catalog.driver.command_writer import CommandWriter
from rostra.cli.entry import main as run
from rostra.dns.driver import Driver as DnsDriver
from rostra.errors import RostraError
from rostra.views.streams.watch_driver import WatchDriver

from ..harness.program import Program

LOSES, REJECTS, DEAF, CLOSES = "loses", "rejects", "deaf", "closes"


def build() -> Program:
    return Program([], is_prepared=True, module="tests.process.cluster.planted")


def main() -> int:
    """In a process of that build."""
    start, take, reported, serve = CommandWriter.start, WatchDriver._dispatch, WatchDriver._on_report, DnsDriver.serve

    def is_planted(fault):
        return Path(fault).exists()

    def faulty_start(self, command, on_done, **more):
        """The server never answers the writes about one service, or answers them with an error of its own invention."""
        if LOSES in repr(command) and is_planted(LOSES):
            return None
        if REJECTS in repr(command) and is_planted(REJECTS):
            raise RostraError("the moon is in the wrong phase")
        return start(self, command, on_done, **more)

    def deaf(method):
        """The hub receives all messages, so its server seems alive, but it acts on none."""
        return lambda *arguments: None if is_planted(DEAF) else method(*arguments)

    async def close_later(driver):
        while not is_planted(CLOSES):  # noqa: ASYNC110 (it waits for a file)
            await asyncio.sleep(0.2)
        await driver.stop()

    def faulty_serve(self):
        """DNS closes its ports, and its process goes on."""
        self.planted = asyncio.ensure_future(close_later(self))
        serve(self)

    CommandWriter.start, DnsDriver.serve = faulty_start, faulty_serve
    WatchDriver._dispatch, WatchDriver._on_report = deaf(take), deaf(reported)
    return run()
