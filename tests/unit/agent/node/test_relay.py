"""Orders on their way through the process with gossip, if a process hangs, stops or sends nonsense."""

import asyncio
from typing import Any

import grpc
import pytest
from grpc import aio

from rostra.agent.node.link import Link
from rostra.common.model.troubles import KINDS, Trouble
from rostra.common.telemetry import troubles
from rostra.errors import Conflict, RostraError
from rostra.v1 import processes_pb2_grpc
from rostra.v1.processes_pb2 import NodeProcess, ProcessTrouble, ReportRequest
from rostra.version import VERSION
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

from .small_node import Tags, own, running


@in_virtual_time
async def test_a_reload_returns_the_keys_of_all_and_names_a_process_that_hangs_or_refuses() -> None:
    async def refuses() -> None:
        raise RostraError("bad file")

    async with running() as world:
        await world.gossip()
        local = await world.node(own("local"))
        assert await local.reload_others(["services"], ["log_level"]) == (["services", "log_level"], ["ports.dns"])
        await world.node(own("dns", asyncio.Event().wait))
        await world.node(own("dns", refuses))
        with pytest.raises(
            RostraError, match=r"failed to reload these processes of the node: dns-2 \(bad file\); dns \(it did not answer in time\)$"
        ):
            await local.reload_others([], [])


@in_virtual_time
async def test_a_process_that_has_stopped_beside_another_is_not_missed() -> None:
    async with running() as world:
        relay = await world.gossip()
        local = await world.node(own("local"))
        first = Link(own("gateway"), world.channel)
        await first.start()
        await world.node(own("gateway"))
        await first.stop()
        assert [each.name for each in relay.processes()] == ["gossip", "local", "gateway-2"]
        await local.reload_others([], [])


@pytest.mark.parametrize(
    "wrong", [{"roles": []}, {"roles": ["gossip"]}, {"roles": ["mail"]}, {"id": ""}, {"state": "fine"}, {"host": "h" * 5000}]
)
@in_virtual_time
async def test_a_wrong_description_is_refused_and_changes_nothing(wrong: dict[str, Any]) -> None:
    async with running() as world:
        relay = await world.gossip()
        fields: dict[str, Any] = {"id": "a", "roles": ["dns"], "state": "running", "version": "1", **wrong}
        call = processes_pb2_grpc.ProcessServiceStub(world.channel).Report([ReportRequest(process=NodeProcess(**fields))])
        with pytest.raises(aio.AioRpcError) as refused:
            await call.read()
        assert (refused.value.code(), len(relay.processes())) == (grpc.StatusCode.INVALID_ARGUMENT, 1)


class Troubled:
    """A process with a trouble of its own. The real ones of this test share theirs."""

    def __init__(self, role: str) -> None:
        self.process, self.kinds = own(role), ["not_applying"]
        describe = self.process.describe

        def described() -> NodeProcess:
            found = describe()
            found.troubles.extend(ProcessTrouble(kind=kind, details="For 9 s.") for kind in self.kinds)
            return found

        setattr(self.process, "describe", described)


@in_virtual_time
async def test_a_trouble_of_one_process_reaches_the_others_and_the_tag_until_it_ends() -> None:
    async with running() as world:
        gossip, troubled = Tags(), Troubled("dns")
        await world.gossip(gossip)
        await world.node(troubled.process)
        gateway = await world.node(own("gateway"))
        await until(lambda: gossip.tags == {"trouble": "not_applying"})
        await until(lambda: [each.troubles for each in gateway.processes()] == [(), (Trouble("not_applying", "", "For 9 s."),), ()])
        troubled.kinds = []
        await until(lambda: gossip.tags == {})


@in_virtual_time
async def test_the_tag_for_missing_roles_comes_before_that_for_troubles() -> None:
    async with running() as world:
        gossip = Tags(room=1)
        await world.gossip(gossip)
        troubles.report("clock_off", "")
        await until(lambda: gossip.tags == {"trouble": "clock_off"})
        link = Link(own("catalog"), world.channel)
        await link.start()
        await link.stop()
        await until(lambda: gossip.tags == {"down": "catalog"})


@in_virtual_time
async def test_a_process_with_every_trouble_and_the_longest_texts_still_reports() -> None:
    async with running() as world:
        relay = await world.gossip()
        for kind in KINDS:
            troubles.report(kind, "\U0001f600" * 999, about="\udcff" * 999)
        await world.node(own("dns"))
        assert [len(each.troubles) for each in relay.processes()] == [len(KINDS)] * 2


@pytest.mark.parametrize("role", ["consensus", "local"])
@in_virtual_time
async def test_a_second_process_is_refused_until_the_first_has_gone(role) -> None:
    async with running() as world:
        relay = await world.gossip()
        first, second = Link(own(role), world.channel), own(role)
        await first.start()
        with pytest.raises(Conflict, match=f"{role} is already running.*replicas"):
            await world.node(second)
        assert "doubled" in [each.kind for each in relay.processes()[0].troubles]
        await first.stop()
        await world.node(second)
        assert [each.id for each in relay.processes() if role in each.roles] == [second.id]
    troubles.forget_all()


@in_virtual_time
async def test_hints_count_only_while_gossip_lists_their_processes() -> None:
    async with running() as world:
        relay, process = await world.gossip(), own("consensus")
        await world.node(process)
        assert process.publishers.ids == {each.roles[0]: each.id for each in relay.processes()}
        seen = []
        process.publishers.listeners.append(lambda: seen.append(process.publishers.ids.get("consensus")))
        relay._drop_stream(process.id, "its connection was lost")
        await asyncio.sleep(5)
        assert (seen[0], seen[-1]) == (None, process.id)


@in_virtual_time
async def test_an_old_process_is_refused_with_both_versions_and_logged_once(monkeypatch, caplog) -> None:
    async with running() as world:
        relay, process = await world.gossip(), own("dns")
        monkeypatch.setattr("rostra.agent.node.own.VERSION", "0.11.0")
        for _ in range(3):
            with pytest.raises(Conflict, match=f"the dns process on .* runs rostra 0.11.0, and rostra {VERSION} works only"):
                await world.node(process)
        assert caplog.messages.count("refusing a process") == 1
        assert process.id not in [each.id for each in relay.processes()]
        monkeypatch.setattr("rostra.agent.node.own.VERSION", "0.12.0")
        await world.node(process)
        assert process.id in [each.id for each in relay.processes()]
