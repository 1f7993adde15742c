"""An alias never keeps passing when its target is gone, or cannot be read."""

import pytest

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Node, Service
from rostra.common.rpc.caller import TOKEN
from rostra.errors import NoLeader, UnknownToken
from rostra.local.checks.alias import remote_alias_outcome
from rostra.local.core import Definitions, LocalState
from tests.support.virtual_time import skip

from .push_bench import Cluster
from .running_driver import living

DB, WEB = Service("db", "db"), Service("web", "web")
REMOTE = Check("", "alias", "alias", service_id="web", definition=CheckDefinition(alias_node="n2", alias_service="db"))


def test_an_alias_fails_when_a_reload_removes_the_last_definition():
    state = LocalState(Node("n1", "127.0.0.1"))
    state.define(Definitions([(DB, [])]), 0.0)
    state.register_check(Check("", "alias", "alias", definition=CheckDefinition(alias_service="db")), 0.0)
    assert state.check("alias").status is HealthStatus.PASSING
    state.define(Definitions(), 1.0)
    assert state.check("alias").status is HealthStatus.CRITICAL


def test_an_alias_follows_a_check_that_spells_its_service_in_another_case():
    assert remote_alias_outcome("n2", "db", [DB, Check("n2", "c", "c", service_id="DB")]).status is HealthStatus.CRITICAL


class Target(Cluster):
    """The other node, whose index never changes. ``shown`` has the records or the error that each token gets."""

    def __init__(self):
        super().__init__()
        self.shown = {"good": [DB], "weak": []}

    async def read(self, topics, consistency):
        if isinstance(shown := self.shown[TOKEN.get()], Exception):
            raise shown
        self.catalog.services = dict(enumerate(shown))
        reading = await super().read(topics, consistency)
        reading.views[0].index = 1
        return reading

    async def wait(self, topics, consistency, changed, *, timeout_s):
        while not changed(await self.read(topics, None)):
            self.news.clear()
            await self.news.wait()


@pytest.fixture
async def life(tmp_path):
    async with living(tmp_path) as life:
        life.target = life.driver._runs._reader = Target()
        yield life


async def status(life):
    life.target.news.set()
    await skip(2.0)
    return life.statuses["alias"]


@pytest.mark.parametrize(("shown", "expected"), [(UnknownToken(), "critical"), ([], "critical"), (NoLeader(), "passing")])
async def test_an_alias_fails_without_permission_but_not_during_an_outage(life, shown, expected):
    await life.driver.change(lambda state, now: state.register_service(WEB, [REMOTE], token="good", now=now))
    assert await status(life) == "passing"
    life.target.shown["good"] = shown
    assert await status(life) == expected
    life.target.shown["good"] = [DB]
    assert await status(life) == "passing"


@pytest.mark.parametrize(
    "again",
    [lambda state, now: state.register_check(REMOTE, now, "good"), lambda state, now: state.register_service(WEB, token="good", now=now)],
    ids=["check", "service"],
)
async def test_an_alias_uses_the_token_of_a_new_registration(life, again):
    await life.driver.change(lambda state, now: state.register_service(WEB, token="weak", now=now))
    await life.driver.change(lambda state, now: state.register_check(REMOTE, now))
    assert await status(life) == "critical"
    await life.driver.change(again)
    assert await status(life) == "passing"


async def test_an_alias_keeps_following_its_target_when_a_reload_changes_the_id_of_its_service(life):
    life.target.shown[""] = [DB]
    await life.driver.change(lambda state, now: state.define(Definitions([(WEB, [REMOTE])]), now))
    assert await status(life) == "passing"
    await life.driver.change(lambda state, now: state.define(Definitions([(Service("web-2", "web"), [REMOTE])]), now))
    assert await status(life) == "passing"
