"""Which token each entry is written with, and what becomes of those that the catalog refuses."""

import logging
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from rostra.common.model.catalog import Check, CheckDefinition, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.changes import Command, CommandGroup
from rostra.common.model.identity import Identity
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import BadRequest, NotFound, PermissionDenied, UnknownToken
from rostra.local import push, refusals
from rostra.local.core import Definitions, LocalState
from rostra.local.definitions import definitions_from
from rostra.local.push import Push
from rostra.local.refusals import Refusals
from rostra.local.servicer import AgentServicer
from rostra.v1 import agent_pb2, catalog_pb2

from .push_bench import Bench, Cluster
from .running_driver import living

ALL = "*"


@dataclass
class Tokens:
    """The agent's own tokens."""

    for_requests: str = "default"
    for_agent: str = "agent"
    for_definitions: str = "files"

    async def set(self, slot: str, secret: str) -> None:
        if slot != "agent":
            raise NotFound("unknown")
        self.for_agent = secret


class GuardedCluster(Cluster):
    """Refuses by token. ``permissions`` has the names of the services that each token may write; the node itself is called ``node``."""

    def __init__(self, **permissions: str) -> None:
        super().__init__()
        self.permissions = {secret: set(names.split()) for secret, names in permissions.items()}
        self.log: list[tuple[str, list[str]]] = []
        """Token and names of each write."""
        self.readers: set[str] = set()

    async def read(self, *arguments: Any, **options: Any) -> Any:
        self.readers.add(TOKEN.get())
        if TOKEN.get() not in self.permissions:
            raise UnknownToken()
        return await super().read(*arguments, **options)

    async def write(self, command: Command, **_: object) -> int:
        token = TOKEN.get()
        assert isinstance(command, Registration | Deregistration | CommandGroup)
        names = [self._name(each) for each in (command.commands if isinstance(command, CommandGroup) else (command,))]
        self.log.append((token, names))
        if token and token not in self.permissions:
            raise UnknownToken()
        for name in names:
            if not self.permissions.get(token, set()) & {ALL, name}:
                raise PermissionDenied(f"Permission denied: token with AccessorID 'id of {token}' lacks permission 'service:write'")
        return await super().write(command)

    def _name(self, command: Command) -> str:
        """The service that a command is about."""
        match command:
            case Registration(service=Service(name=name)):
                return name
            case Registration(checks=(check, *_)):
                return check.service_id
            case Deregistration(service_id=service_id) if service_id:
                return service_id
            case Deregistration(check_id=check_id):
                return self.catalog.checks[check_id].service_id
            case _:
                return "node"


class GuardedBench(Bench):
    """With tokens of the agent."""

    def __init__(self, cluster: GuardedCluster, *own: Service) -> None:
        super().__init__(cluster)
        self.guarded = cluster
        self.tokens = Tokens()
        self.state = LocalState(Node("n1", "127.0.0.1"), own=own)
        reader: Any = cluster
        self.push = Push(
            self.state, reader, cluster, SimpleNamespace(uniform=lambda low, high: low), self.tokens, check_update_interval_s=300
        )

    def register(self, name: str, token: str = "", port: int = 0) -> None:
        checks = [Check("", "", "", definition=CheckDefinition(ttl_s=1e6))]
        self.state.register_service(Service(name, name, port=port), checks, token=token, now=0.0)
        self.push.queue(self.state.take_changes())

    def report(self, name: str, status: HealthStatus) -> None:
        self.state.update_ttl(f"service:{name}", status, "", 0.0)
        self.push.queue(self.state.take_changes())

    @property
    def there(self) -> dict[str, str]:
        """Status of each service in the catalog."""
        return {check.service_id: check.status.value for check in self.cluster.catalog.checks.values()}


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(refusals, "FIRST_PAUSE_S", 0.01)
    monkeypatch.setattr(push, "FIRST_RETRIES_S", (0.001,) * 1000)


async def test_each_service_is_written_with_its_token_the_node_with_that_of_the_agent_and_consul_not_at_all() -> None:
    bench = GuardedBench(GuardedCluster(agent="node", of_web="web", of_api="api", default="plain"), Service("consul", "consul"))
    for name, token in (("web", "of_web"), ("api", "of_api"), ("plain", "")):
        bench.register(name, token)
    await bench.until(lambda: bench.push.synced)
    assert bench.guarded.log == [
        ("agent", ["node"]),
        ("of_api", ["api"]),
        ("default", ["plain"]),
        ("of_web", ["web"]),
    ]
    assert bench.guarded.readers == {"agent"}


@pytest.mark.parametrize("token", ["", "own"])
async def test_an_agent_without_tokens_passes_on_that_of_a_registration(token: str) -> None:
    cluster = GuardedCluster(own=ALL)
    cluster.permissions[""] = {ALL}
    bench = GuardedBench(cluster)
    bench.push = Push(bench.state, cluster, cluster, SimpleNamespace(uniform=lambda low, high: low), check_update_interval_s=300)
    for name in ("web", "api"):
        bench.register(name, token)
    await bench.until(lambda: bench.push.synced)
    assert cluster.log == [("", ["node"]), (token, ["api", "web"])]


async def test_one_that_is_refused_delays_no_other_and_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    bench = GuardedBench(GuardedCluster(agent="node", default="good good2", weak="nothing"))
    bench.register("bad", "weak")
    bench.register("good")
    await bench.until(lambda: bench.push.synced and "good" in bench.there)
    bench.register("good2")
    await bench.until(lambda: "good2" in bench.there and [token for token, _ in bench.guarded.log].count("weak") > 3)
    assert bench.cluster.reads == 1
    assert ("default", ["good2"]) in bench.guarded.log
    (record,) = caplog.records
    assert record.message == "the catalog refuses service 'bad'"
    assert "id of weak" in str(record.__dict__["reason"])
    bench.register("bad", "weak", port=1)
    await bench.until(lambda: len(caplog.records) == 2)


async def test_a_new_right_and_a_new_token_are_tried_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(refusals, "FIRST_PAUSE_S", 1000.0)
    bench = GuardedBench(GuardedCluster(agent="node", weak="nothing"))
    bench.register("web", "weak")
    await bench.until(lambda: bench.push.synced)
    bench.guarded.permissions["weak"] = {"web"}
    bench.push.permissions_changed()
    await bench.until(lambda: "web" in bench.there)


async def test_a_bad_token_of_the_agent_holds_up_no_service(caplog: pytest.LogCaptureFixture) -> None:
    bench = GuardedBench(GuardedCluster(of_web="web"))
    bench.cluster.catalog.services["stray"] = Service("stray", "stray")
    bench.register("web", "of_web")
    await bench.until(lambda: bench.push.synced and "web" in bench.there)
    assert bench.cluster.reads == 0
    assert caplog.text.count("the agent's token cannot read") == 1
    bench.guarded.permissions["agent"] = {ALL}
    bench.push.permissions_changed()
    await bench.until(lambda: "stray" not in bench.cluster.catalog.services and bench.cluster.catalog.node is not None)


async def test_another_token_for_the_same_service_replaces_the_first() -> None:
    bench = GuardedBench(GuardedCluster(agent="node", first="web", second="web"))
    bench.register("web", "first")
    await bench.until(lambda: bench.push.synced)
    bench.register("web", "second")
    bench.report("web", HealthStatus.PASSING)
    await bench.until(lambda: bench.there["web"] == "passing")
    assert bench.guarded.log[-1][0] == "second"


async def test_a_token_without_the_right_is_not_replaced_by_that_of_the_agent() -> None:
    """Otherwise, any client could register a service that only the agent may write."""
    bench = GuardedBench(GuardedCluster(agent=ALL, default=ALL, weak="nothing"))
    bench.register("web", "weak")
    await bench.until(lambda: bench.push.synced and len(bench.guarded.log) > 3)
    assert bench.there == {}
    assert {token for token, names in bench.guarded.log if names == ["web"]} == {"weak"}


async def test_the_status_of_a_service_is_right_after_its_token_was_deleted(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    bench = GuardedBench(GuardedCluster(agent=ALL, gone="web"))
    bench.register("web", "gone")
    bench.report("web", HealthStatus.PASSING)
    await bench.until(lambda: bench.there == {"web": "passing"})
    del bench.guarded.permissions["gone"]
    bench.report("web", HealthStatus.CRITICAL)
    await bench.until(lambda: bench.there["web"] == "critical")
    assert "the agent's token was used for check 'service:web'" in caplog.text


@pytest.mark.parametrize(
    ("permissions", "tried"),
    [
        ({"agent": "node web"}, ["gone", "agent"]),
        ({"agent": "node", "default": "web"}, ["gone", "agent", "default"]),
        ({"agent": "node", "default": "web", "gone": "nothing"}, ["gone", "agent", "default"]),
    ],
)
async def test_a_service_can_be_removed_after_its_token_was_deleted(permissions: dict[str, str], tried: Sequence[str]) -> None:
    bench = GuardedBench(GuardedCluster(agent="node", gone="web"))
    bench.register("web", "gone")
    await bench.until(lambda: "web" in bench.there)
    bench.guarded.permissions = {secret: set(names.split()) for secret, names in permissions.items()}
    bench.guarded.log.clear()
    bench.remove("web")
    await bench.until(lambda: not bench.cluster.catalog.services)
    assert [token for token, _ in bench.guarded.log] == tried


async def test_without_tokens_of_the_agent_the_anonymous_one_is_tried_last() -> None:
    """It may have the right, for example if everything is allowed that is not denied."""
    bench = GuardedBench(GuardedCluster(gone="web"))
    bench.guarded.permissions[""] = {ALL}
    bench.tokens.for_requests = bench.tokens.for_agent = ""
    bench.register("web", "gone")
    await bench.until(lambda: "web" in bench.there)
    del bench.guarded.permissions["gone"]
    bench.remove("web")
    await bench.until(lambda: not bench.cluster.catalog.services)


async def test_a_passing_check_with_another_token_comes_after_its_service() -> None:
    bench = GuardedBench(GuardedCluster(agent="node", early="early late", of_late="late"))
    bench.state.register_service(Service("early", "early"), token="early", now=0.0)
    bench.state.register_service(Service("late", "late"), token="of_late", now=0.0)
    check = Check("", "c", "c", HealthStatus.PASSING, service_id="late", definition=CheckDefinition(ttl_s=1e6))
    bench.state.register_check(check, 0.0, "early")
    await bench.until(lambda: "c" in bench.cluster.catalog.checks)
    assert bench.guarded.log == [("agent", ["node"]), ("early", ["early"]), ("of_late", ["late"]), ("early", ["late"])]


async def test_definitions_have_their_tokens_or_the_one_for_files() -> None:
    ttl = {"ttl": "1h", "status": "passing"}
    services = [{"name": "own", "token": "t1", "checks": [ttl, {**ttl, "token": "t2"}]}, {"name": "plain", "checks": [ttl]}]
    definitions = definitions_from(services, [{"name": "disk", **ttl, "token": "t3"}], with_scripts=False)
    assert "t1" not in repr(definitions)
    bench = GuardedBench(GuardedCluster(agent="node", t1="own", t2="own", files="plain"))
    bench.guarded.permissions["t3"] = {""}
    bench.state.define(definitions, 0.0)
    await bench.until(lambda: len(bench.cluster.catalog.checks) == 4)
    assert bench.guarded.log == [("agent", ["node"]), ("t1", ["own"]), ("files", ["plain"]), ("t3", [""]), ("t2", ["own"])]
    bench.state.define(Definitions(), 0.0)
    assert bench.state.registered() == {}


def test_pauses_grow_to_a_limit_and_begin_again_with_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(refusals, "FIRST_PAUSE_S", 1.0)
    found, entry, now, times = Refusals(), object(), 0.0, []
    for _ in range(9):
        assert found.add("a", entry, now, 1.0) is (now == 0.0)
        assert found.is_paused("a", entry, now)
        deadline = found.deadline
        assert deadline is not None
        times.append(deadline - now)
        now = deadline
        assert found.due(now) == ["a"]
        assert not found.is_paused("a", entry, now)
    assert times == [1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 60.0, 60.0, 60.0]
    assert not found.is_paused("a", object(), 0.0)
    assert (found.deadline, "a" in found) == (None, False)


def listener(driver: Any, tokens: Tokens | None) -> AgentServicer:
    agent: Any = SimpleNamespace(identity=Identity("n1", "", "dc1"), set_token=tokens and tokens.set)
    return AgentServicer(driver, agent, tokens)


def service(token: str = "") -> agent_pb2.RegisterServiceRequest:
    return agent_pb2.RegisterServiceRequest(service=catalog_pb2.Service(name="web", id="web"), token=token)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("of_request", "in_body", "stored"),
    [("mine", "other", "mine"), ("", "other", "other"), ("default", "other", "other"), ("default", "", ""), ("", "", "")],
)
async def test_the_token_of_the_request_is_stored_else_that_of_the_body(tmp_path: Path, of_request: str, in_body: str, stored: str) -> None:
    async with living(tmp_path) as life:
        with acting_for(of_request):
            await listener(life.driver, Tokens()).RegisterService(service(in_body), None)
        assert life.driver.state.token(Service("web", "web")) == stored
    async with living(tmp_path) as life:
        assert life.driver.state.token(Service("web", "web")) == stored


def test_maintenance_has_the_token_of_its_service_else_that_of_the_request() -> None:
    state = LocalState(Node("n1", "127.0.0.1"))
    state.register_service(Service("web", "web"), token="mine", now=0.0)
    state.register_service(Service("plain", "plain"), now=0.0)
    for service_id, expected in (("web", "mine"), ("plain", "person"), ("", "person")):
        state.set_maintenance(service_id, enable=True, reason="", token="person", now=0.0)
        (check,) = state.checks_of(service_id)
        assert state.token(check) == expected


async def test_a_token_that_cannot_be_sent_is_refused_and_passed_over_without_access_control(tmp_path: Path) -> None:
    async with living(tmp_path) as life:
        with pytest.raises(BadRequest, match="Token: expected a secret"):
            await listener(life.driver, Tokens()).RegisterService(service("s3cr\u00e9t"), None)
        await listener(life.driver, None).RegisterService(service("s3cr\u00e9t"), None)
        assert life.driver.state.token(Service("web", "web")) == ""


async def test_a_token_of_the_agent_is_set_over_grpc_only_with_access_control(tmp_path: Path) -> None:
    tokens = Tokens()
    async with living(tmp_path) as life:
        request = agent_pb2.SetTokenRequest(type="agent", secret="new")
        await listener(life.driver, tokens).SetToken(request, None)
        assert tokens.for_agent == "new"
        with pytest.raises(PermissionDenied, match="ACL support disabled"):
            await listener(life.driver, None).SetToken(request, None)
