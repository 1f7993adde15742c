"""The local role with the real state machine and the real permissions of a catalog. Use it in virtual time."""

import asyncio
import random
from contextlib import asynccontextmanager
from types import SimpleNamespace

from rostra.catalog.authorization.command_permissions import check_command
from rostra.common.access.levels import Level, Resource
from rostra.common.model.catalog import SERF_HEALTH, Check, HealthStatus, Node, Registration, Service
from rostra.common.model.consistency import Contact
from rostra.common.rpc.caller import TOKEN
from rostra.errors import NoLeader, UnknownOutcome, UnknownToken
from rostra.local.core import LocalState
from rostra.local.push import Push
from rostra.local.tags.file import TagFile
from tests.support import virtual_time
from tests.unit.catalog.helpers import Book
from tests.unit.catalog.serving.callers import caller

from .push_bench import View

NODE = Node("n1", "127.0.0.1")


class Servers:
    """Reader and Writer. ``rules`` are those of each token. ``loses_responses``: a write is applied, but the agent does not learn
    it."""

    def __init__(self, **rules):
        self.rules = {"": "", **rules}
        self.book = Book()
        self.book.ok(Registration(NODE, checks=(Check("n1", SERF_HEALTH, "Serf Health Status", HealthStatus.PASSING),)))
        self.is_reachable = True
        self.loses_responses = False
        self.seen = []
        """What was healthy after each write, also after a refused one."""

    @property
    def store(self):
        return self.book.state.store

    @property
    def contact(self):
        return Contact(known_leader=self.is_reachable)

    def healthy(self):
        """The services that DNS would give."""
        failed = {check.service_id for check in self.store.checks_on("n1") if check.status is HealthStatus.CRITICAL}
        return {service.id for service in self.store.services_on("n1") if not failed & {service.id, ""}}

    def _caller(self):
        if not self.is_reachable:
            raise NoLeader
        if TOKEN.get() not in self.rules:
            raise UnknownToken()
        return caller(self.rules[TOKEN.get()])

    async def read(self, topics, consistency):
        reader = self._caller()
        values = [self.store.node("n1"), *self.store.services_on("n1"), *self.store.checks_on("n1")]
        names = [each.name if isinstance(each, Service) else getattr(each, "service_name", "") for each in values]
        shown = [each for each, name in zip(values, names, strict=True) if not name or reader.allows(Resource.SERVICE, Level.READ, name)]
        view = View(shown if reader.allows(Resource.NODE, Level.READ, "n1") else [], 1)
        view.hides = len(view) < len(values)
        return SimpleNamespace(views=(view,))

    async def wait(self, *_, **__):
        await asyncio.Event().wait()

    async def write(self, command):
        await asyncio.sleep(0.001)
        try:
            return self._write(command)
        finally:
            self.seen.append(self.healthy())

    def _write(self, command):
        check_command(command, self._caller(), self.store)
        outcome = self.book.do(command).outcome
        if self.loses_responses:
            self.is_reachable = self.loses_responses = False
            raise UnknownOutcome("no answer")
        if outcome.error is not None:
            raise outcome.error
        return self.book.state.applied_index


class Agent:
    """One run of an agent, whose own token is ``agent``. ``prepare`` gives it the registrations that it has at its start."""

    def __init__(self, servers, prepare, directory):
        self.state = LocalState(NODE)
        tokens = SimpleNamespace(for_requests="", for_agent="agent", for_definitions="")
        self.push = Push(self.state, servers, servers, random.Random(1), tokens, check_update_interval_s=300.0, tag_file=TagFile(directory))
        prepare(self.state)
        self.push.queue(self.state.take_changes())
        self.push.load()

    async def change(self, make):
        """Returns when a request that makes this change would be answered."""
        make(self.state)
        self.push.queue(keys := self.state.take_changes())
        await self.push.wait_until_synced(keys)


@asynccontextmanager
async def running(servers, prepare=lambda state: None, directory=None):
    virtual_time.never_stand_still()
    agent = Agent(servers, prepare, directory)
    task = asyncio.create_task(agent.push.run())
    try:
        await asyncio.sleep(1.0)
        yield agent
    finally:
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled(), task.exception()
