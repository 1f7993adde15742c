"""The machines, their network, and the operator's shell. The caller is synchronous: the agents run while it waits."""

import asyncio
import contextlib
import io
import itertools
import logging
import os
import shutil
import ssl
import tempfile
import time
from contextvars import Context, ContextVar
from pathlib import Path
from types import SimpleNamespace

import grpc
import msgspec
import pytest
from grpc import aio

from rostra.agent.admission.exchange import Request
from rostra.cli.main import dispatch
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.telemetry import troubles
from rostra.errors import RostraError

from . import product
from .clock import Clock
from .gossip_servicer import spread
from .raft_servicer import Store, elect

POLL_INTERVAL_S = 0.5
MACHINE = ContextVar("machine", default=None)
"""The machine on which a task runs."""


class Machine:
    """``arguments`` are those of ``rostra agent``."""

    def __init__(self, site, name, address):
        self.site = site
        self.name = name
        self.address = address
        self.directory = site.directory / f"{name}-{next(site.numbers)}"
        """Has the files that the operator has copied to it, and the data directory."""
        self.data = self.directory / "data"
        self.store = Store()
        self.arguments = []
        self.agent = None
        """None while it is off."""
        self.exit = None
        """The error with which its agent has exited."""
        self.is_cut_off = False
        self.last_response = ""
        """The last response that it got from an admission port, in JSON."""
        self.tasks = {}

    def start(self):
        self.agent, self.exit = product.Agent(self), None
        self.site.machines[self.address] = self
        self.spawn(self.agent.run())

    def stop(self):
        """As a power cut."""
        self.agent = None
        for task in tuple(self.tasks):
            task.cancel()
        self.site.tick()

    def lose_disk(self):
        self.stop()
        self.site.sleep(0.01)
        shutil.rmtree(self.data, ignore_errors=True)
        self.store = Store()

    def spawn(self, work):
        """An error of the work ends the agent."""
        context, agent = Context(), self.agent
        context.run(MACHINE.set, self)

        def ended(task):
            if not task.cancelled() and (error := task.exception()) is not None and self.agent is agent:
                while isinstance(error, BaseExceptionGroup):
                    error = error.exceptions[0]
                self.exit = error
                self.stop()

        context.run(self.site.clock.create_task, work).add_done_callback(ended)

    def reaches(self, other):
        return other is self or not (self.is_cut_off or other.is_cut_off)

    def connects_to(self, other):
        """Whether mutual TLS with the server port of the other machine succeeds."""
        return self.reaches(other) and _trusts(self.agent, other.agent) and _trusts(other.agent, self.agent)

    def channel_to(self, host):
        return InProcessChannel(_ServerPort(self, host))


class Site:
    """A context manager. ``say`` gets the commands, their output and the log of the agents."""

    def __init__(self, say=None):
        self.machines = {}
        """By address."""
        self.logs = []
        self.numbers = itertools.count(1)
        self.bugs = []
        """Errors that the product has logged with a traceback."""
        self.desk = None
        """The agent that commands ask."""
        self._say = say
        self._ctrl_c_at = None
        self._is_tick_scheduled = False

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.directory = Path(
                stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None))
            )
            self._patch = stack.enter_context(pytest.MonkeyPatch.context())
            self.clock = Clock()
            self.clock.set_task_factory(_task_of_machine)
            stack.callback(self._close)
            self.clock.install(self._patch)
            product.install(self._patch, self)
            self._patch.setattr(time, "sleep", self._sleep_in_command)
            for name in [name for name in os.environ if name.startswith(("CONSUL_", "ROSTRA_"))]:
                self._patch.delenv(name)
            self._take_log(stack)
            self._ticking = self.clock.create_task(self._tick_forever())
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *error):
        self._stack.close()

    def _close(self):
        for machine in self.machines.values():
            machine.agent = None
        while tasks := asyncio.all_tasks(self.clock):
            for task in tasks:
                task.cancel()
            self.sleep(0.01)
        self.wait_for(self.clock.shutdown_asyncgens())
        self.clock.close()
        troubles.forget_all()

    def _take_log(self, stack):
        logger, handler = logging.getLogger("rostra"), logging.Handler()
        usual = {*vars(logging.makeLogRecord({})), "message"}

        def emit(record):
            if record.exc_info:
                self.bugs.append(record.exc_info[1])
            fields = {name: value for name, value in vars(record).items() if name not in usual}
            self.say(f"    {getattr(MACHINE.get(), 'name', '')}: {record.getMessage()} {fields or ''}")

        handler.emit = emit
        self._patch.setattr(logger, "handlers", [handler])
        self._patch.setattr(logger, "propagate", False)
        stack.callback(logger.setLevel, logger.level)
        logger.setLevel(logging.INFO if self._say else logging.ERROR)

    def say(self, text):
        if self._say is not None:
            self._say(f"{self.clock.time():8.2f} {text}")

    # Time

    def wait_for(self, work):
        return self.clock.run_until_complete(work)

    def sleep(self, seconds):
        self.wait_for(asyncio.sleep(seconds))

    def _sleep_in_command(self, seconds):
        self.sleep(seconds)
        if self.clock.time() >= self._ctrl_c_at:
            raise _CtrlC

    # The network

    def agents(self):
        return [each.agent for each in self.machines.values() if each.agent is not None and each.agent.is_started]

    def agent_at(self, host):
        agent = getattr(self.machines.get(host), "agent", None)
        return agent if agent is not None and agent.is_started else None

    def rafts(self):
        return [each.raft for each in self.agents() if each.raft is not None]

    def tick(self):
        """Lets gossip and Raft notice what has changed."""
        self._is_tick_scheduled = False
        spread([each.gossip for each in self.agents()])
        elect(self.rafts(), self.logs)

    def tick_soon(self):
        if not self._is_tick_scheduled:
            self._is_tick_scheduled = True
            self.clock.call_later(0.05, self.tick)

    async def _tick_forever(self):
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            self.tick()

    async def open_connection(self, host, port, *, ssl, server_hostname, limit):
        """As ``asyncio.open_connection``, to an admission port."""
        caller, agent = MACHINE.get(), self.agent_at(host)
        await asyncio.sleep(0.001)
        if caller.is_cut_off or (host in self.machines and not caller.reaches(self.machines[host])):
            await asyncio.Event().wait()
        if agent is None or agent.response is None or agent is not self.agent_at(host):
            raise ConnectionRefusedError(111, "Connection refused")
        certificate, reader = _certificate_of(agent, ssl, server_hostname), asyncio.StreamReader(limit)

        async def serve(line):
            try:
                response = msgspec.json.encode(await agent.response(msgspec.json.decode(line, type=Request), caller.address))
                caller.last_response = response.decode()
                reader.feed_data(response + b"\n")
            finally:
                reader.feed_eof()

        return reader, SimpleNamespace(
            write=lambda line: agent.machine.spawn(serve(line)),
            get_extra_info=lambda name: SimpleNamespace(getpeercert=lambda binary_form: certificate),
            transport=SimpleNamespace(abort=lambda: None, is_closing=lambda: False, get_extra_info=lambda name: None),
        )

    # The shell

    def run_for_command(self, work):
        """As ``asyncio.run``, on the operator's machine."""

        async def run():
            MACHINE.set(self.desk.machine)
            return await work

        return self.wait_for(run())

    def socket_to_gateway(self):
        async def connect():
            MACHINE.set(self.desk.machine)
            return await self.desk.gateway().connect()

        return _Socket(self, *self.wait_for(connect()))

    def rostra(self, *arguments, token="", patience_s=120.0):
        """Runs a command, and returns its standard output. Raises its error, or ``TimeoutError`` after the operator has pressed Ctrl-C."""
        self.say(f"$ rostra {' '.join(map(str, arguments))}")
        self._patch.setenv("CONSUL_HTTP_TOKEN", token)
        self._ctrl_c_at = self.clock.time() + patience_s
        output, errors = io.StringIO(), io.StringIO()
        try:
            with contextlib.redirect_stdout(output), contextlib.redirect_stderr(errors):
                code = dispatch([str(each) for each in arguments])
        except _CtrlC:
            raise TimeoutError(f"it does not finish: {output.getvalue()[-300:]}") from None
        finally:
            self.say(f"{output.getvalue()}{errors.getvalue()}"[:2000])
        if code and arguments[0] != "status":
            raise RostraError(f"exit code {code}: {errors.getvalue()}")
        return output.getvalue()


class _CtrlC(KeyboardInterrupt):
    """That of the simulated operator. A real one must end the test."""


class _ServerPort:
    """The handlers of the server at ``host``, looked up at each call."""

    def __init__(self, caller, host):
        self._caller = caller
        self._host = host

    @property
    def methods(self):
        agent = self._caller.site.agent_at(self._host)
        if agent is None or self._caller.agent is None or not self._caller.connects_to(agent.machine):
            raise aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, aio.Metadata(), aio.Metadata(), "failed to connect to all addresses")
        return agent.handlers.methods


class _Socket(io.RawIOBase):
    """The command's end of a connection to a gateway."""

    def __init__(self, site, reader, writer):
        self._site = site
        self._reader = reader
        self._writer = writer

    def makefile(self, mode):
        return io.BufferedReader(self)

    def readable(self):
        return True

    def sendall(self, data):
        self._writer.write(data)

    def readinto(self, buffer):
        data = self._site.wait_for(asyncio.wait_for(self._reader.read(len(buffer)), 600))
        buffer[: len(data)] = data
        return len(data)

    def close(self):
        if not self.closed:
            self._writer.close()
        super().close()


def _task_of_machine(loop, work, **options):
    task = asyncio.Task(work, loop=loop, **options)
    if (machine := MACHINE.get()) is not None:
        machine.tasks[task] = None
        task.add_done_callback(machine.tasks.pop)
    return task


def _certificate_of(agent, context, name):
    """Raises ``ssl.SSLError`` unless the context accepts the agent's certificate."""
    found = product.handshake(context, agent.material, name)
    if context.verify_mode is not ssl.CERT_NONE and agent.material.lifetimes[0].expires_at.timestamp() < time.time():
        found = ssl.SSLCertVerificationError()
        found.verify_message = "certificate has expired"
    if isinstance(found, Exception):
        raise found.with_traceback(None)
    return found


def _trusts(agent, other):
    name = f"{'server' if other.identity.server else 'client'}.dc1.consul"
    try:
        return bool(_certificate_of(other, product.trusting(authorities=agent.material.authorities.decode()), name))
    except ssl.SSLError:
        return False
