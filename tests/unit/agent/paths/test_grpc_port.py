"""Service watches, and stale or blocking service reads, which the gRPC port serves from views: compared with the model."""

import asyncio
import re
from contextlib import aclosing
from dataclasses import replace
from types import SimpleNamespace

import grpc
import pytest
from grpc import aio

from rostra.common.model.access import AccessKind, Policy, RemoveAccess, SetAccess
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node, Registration
from rostra.common.rpc import pages
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.hold_time import HOLD_S
from rostra.common.rpc.wrapping import behaviour_of
from rostra.gateway.grpc_port.view_reads import WATCH
from rostra.v1.catalog_pb2 import ListServiceInstancesRequest, WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.common_pb2 import CONSISTENCY_STALE
from rostra.views.access.callers import DownPolicy
from rostra.views.instances import selected
from tests.support.virtual_time import in_virtual_time

from . import readers
from .expectations import ASKS, assert_right, assert_waits_for_the_leader, slices_never_end  # noqa: F401
from .model import PERMISSIONS, Ask, registration, rules, sees
from .port import pending, port_at, record_id, rows, status
from .site import SECRETS, Site

WEB = Ask("instances", "web", ignores_case=True)
STALE = {"consistency": CONSISTENCY_STALE}
AGENT_KINDS = ("server", "client", "tight")
"""An agent without room for views forwards its calls."""


@pytest.mark.ci
@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@pytest.mark.parametrize("who", PERMISSIONS)
@in_virtual_time
async def test_reads_match_the_model(tmp_path, agent_kind, who):
    async with port_at(tmp_path, agent_kind) as (site, port):
        for ask in (replace(each, ignores_case=True) for each in ASKS if each.kind == "instances"):
            assert_right(site, ask, who, await port.list(ask, who, **STALE))
            await assert_waits_for_the_leader(site, ask, who, readers.watch(port.channel, ask, who))
            await assert_waits_for_the_leader(site, ask, who, port.list(ask, who, wait_index=1))
            for options in ({}, STALE):
                blocked = await pending(port.list(ask, who, wait_index=site.model.index, **options))
                site.model.change(ask)
                assert await blocked == (site.model.rows(ask, who), site.model.index)
        assert bool(port.forwarded) == (agent_kind == "tight")


@pytest.mark.ci
@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@in_virtual_time
async def test_a_hidden_change_does_not_lower_the_index_of_a_blocking_read(tmp_path, agent_kind):
    async with port_at(tmp_path, agent_kind) as (site, port):
        await port.list(WEB, "narrow", wait_index=1)
        site.log.do(Deregistration(next(each.node.name for each in site.model.instances if each.node.name[0] in "cC")))
        plain = await port.list(WEB, "narrow")
        blocked = await pending(port.list(WEB, "narrow", wait_index=plain[1], wait_ms=30_000), 29)
        assert await asyncio.wait_for(blocked, 2) == plain


@in_virtual_time
async def test_the_view_and_the_catalog_continue_each_others_pages(tmp_path, monkeypatch):
    monkeypatch.setattr(pages, "PAGE_BYTES", 600)
    async with port_at(tmp_path, "client") as (site, port):
        TOKEN.set(SECRETS["management"])
        found, after = [], ""
        while after or not found:
            request = ListServiceInstancesRequest(service="Web", paged=True, after=after, options=STALE if len(found) % 2 else {})
            found.append(await port.stub.ListServiceInstances(request))
            after = found[-1].next
        assert 2 < port.forwarded < len(found)
        assert [row for page in found for row in rows(page)] == site.model.rows(WEB, "management")


@pytest.mark.ci
@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@in_virtual_time
async def test_a_change_is_encoded_once_for_all_watchers(tmp_path, agent_kind, monkeypatch):
    async with port_at(tmp_path, agent_kind) as (site, port):
        calls = [port.watch("management", passing_only=bool(number % 2)) for number in range(20)]
        await asyncio.sleep(1)
        site.model.change(WEB)  # the first list may be older than the subscription
        for call in calls:
            while (await call.read()).meta.index < site.model.index:
                pass
        encoded, convert = [], selected.instance_to_proto
        monkeypatch.setattr(selected, "instance_to_proto", lambda instance: encoded.append(instance) or convert(instance))
        site.model.change(WEB)
        for number, call in enumerate(calls):
            assert rows(await call.read()) == site.model.rows(replace(WEB, passing=bool(number % 2)), "management")
            call.cancel()
        assert len(encoded) == 1


@pytest.mark.ci
@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@in_virtual_time
async def test_an_unchanged_list_is_not_sent(tmp_path, agent_kind):
    async with port_at(tmp_path, agent_kind) as (site, port):
        full, short = port.watch("management"), port.watch("management", without_check_outputs=True)
        await asyncio.gather(full.read(), short.read())
        check = Check("b-sound", "disk", "disk", HealthStatus.PASSING, output="half full")
        site.log.do(Registration(Node("b-sound", "10.0.0.1", meta={"zone": "z0"}), checks=(check,)))
        assert "half full" in str(await full.read())
        reading = await pending(short.read(), 700)
        site.model.change(WEB)
        assert "half full" not in str(await reading)
        full.cancel()
        short.cancel()


@pytest.mark.ci
@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@pytest.mark.parametrize("options", [{}, STALE])
@pytest.mark.parametrize(("who", "other"), [("narrow", "anonymous"), ("anonymous", "narrow")])
@in_virtual_time
async def test_a_watch_follows_the_permissions(tmp_path, agent_kind, options, who, other):
    async with port_at(tmp_path, agent_kind) as (site, port):
        call = port.watch(who, options=options)
        assert rows(await call.read()) == site.model.rows(WEB, who)
        site.log.do(SetAccess(Policy(record_id("d", who), who, rules=rules(other))))
        response = await call.read()
        assert (rows(response), response.meta.may_hide) == (site.model.rows(WEB, other), True)
        site.log.do(SetAccess(Policy(record_id("d", who), who, rules=rules("management"))))
        while (response := await asyncio.wait_for(call.read(), 5)).meta.may_hide:
            pass
        assert rows(response) == site.model.rows(WEB, "management")
        call.cancel()


@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@in_virtual_time
async def test_a_deleted_token_ends_its_calls_also_between_parts(tmp_path, agent_kind, monkeypatch):
    async def abort(code, *_, **__):
        raise aio.AbortError(code)

    monkeypatch.setattr(pages, "PAGE_BYTES", 600)
    async with port_at(tmp_path, agent_kind) as (site, port):
        idle = port.watch("narrow")
        blocked = await pending(port.list(WEB, "narrow", wait_index=(await idle.read()).meta.index))
        request = WatchServiceInstancesRequest(service="web", in_parts=True)
        context = SimpleNamespace(is_in_process=True, abort=abort, invocation_metadata=tuple)
        async with aclosing(behaviour_of(port.handlers.methods[WATCH])(request, context)) as parts:  # a channel would read ahead
            await anext(parts)
            site.log.do(RemoveAccess(AccessKind.TOKEN, record_id("e", "narrow")))
            assert await status(idle.read()) is await status(blocked) is grpc.StatusCode.PERMISSION_DENIED
            with pytest.raises(aio.AbortError, match="PERMISSION_DENIED"):
                await anext(parts)


@pytest.mark.ci
@pytest.mark.parametrize(("agent_kind", "lost"), [("server", "leader"), ("client", "leader"), ("client", "server")])
@in_virtual_time
async def test_only_stale_reads_outlast_the_hold_time(tmp_path, agent_kind, lost):
    async with port_at(tmp_path, agent_kind) as (site, port):

        def outage(*, begins):
            if lost == "server":
                port.agent.tap.is_cut = begins
            else:
                site.has_lease = not begins
                site.log.lead(0 if begins else 2)
                site.log.answer_rounds()

        fresh, stale = port.watch("narrow"), port.watch("narrow", options=STALE)
        await asyncio.gather(fresh.read(), stale.read())
        staying = await pending(stale.read())
        outage(begins=True)
        ending = await pending(fresh.read(), 3)
        outage(begins=False)
        await pending(ending, 30)
        assert not staying.done(), "a short outage is not reported"
        outage(begins=True)
        assert await status(asyncio.wait_for(ending, HOLD_S + 4)) is grpc.StatusCode.UNAVAILABLE
        response = await port.stub.ListServiceInstances(ListServiceInstancesRequest(service="web", options=STALE))
        assert (rows(response), response.meta.known_leader) == (site.model.rows(WEB, "narrow"), False)
        if lost == "server":
            assert await status(port.list(Ask("instances", "db"), "narrow", **STALE)) is grpc.StatusCode.UNAVAILABLE
        report = await asyncio.wait_for(staying, 5)
        assert (rows(report), report.meta.known_leader) == (site.model.rows(WEB, "narrow"), False)
        staying = await pending(stale.read(), 30)
        outage(begins=False)
        assert (await asyncio.wait_for(staying, 30)).meta.known_leader
        site.model.change(WEB)
        assert rows(await stale.read()) == site.model.rows(WEB, "narrow")
        assert not port.forwarded
        stale.cancel()


@pytest.mark.ci
@in_virtual_time
async def test_invalid_calls_are_refused(tmp_path):
    async with port_at(tmp_path, "client") as (_, port):
        assert await status(port.watch("narrow", options={"filter": "Nonsense == 1"}).read()) is grpc.StatusCode.INVALID_ARGUMENT
        assert await status(port.list(Ask("instances"), "narrow", **STALE)) is grpc.StatusCode.INVALID_ARGUMENT


@in_virtual_time
async def test_forwarded_watches_with_different_permissions_share_their_fragments(tmp_path, monkeypatch):
    encoded, convert = [], selected.instance_to_proto
    monkeypatch.setattr(selected, "instance_to_proto", lambda instance: encoded.append(instance) or convert(instance))
    async with port_at(tmp_path, "tight") as (site, port):
        port.stub = CatalogServiceStub(site.channel)
        calls = {who: port.watch(who) for who in PERMISSIONS}
        for who, call in calls.items():
            assert rows(await call.read()) == site.model.rows(WEB, who)
        assert len(encoded) == len(site.model.rows(WEB, "management"))
        for call in calls.values():
            call.cancel()


@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@in_virtual_time
async def test_report_mode_logs_the_missing_node_permissions_of_each_token(tmp_path, agent_kind, monkeypatch, caplog):
    def reported(node):
        reasons = " ".join(getattr(record, "reason", "") for record in caplog.records)
        return set(re.findall(f"'([^']+)' lacks permission 'node:read' on \"{node}\"", reasons))

    settings = Site._load
    monkeypatch.setattr(Site, "_load", lambda site, *flags: settings(site, *flags, "-hcl=acl { report_only = true }"))
    async with port_at(tmp_path, agent_kind) as (site, port):
        calls = [port.watch("management"), port.watch("narrow")]
        for call in calls:
            response = await call.read()
            assert rows(response) == site.model.rows(WEB, "management")
        TOKEN.set(SECRETS["anonymous"])
        await port.stub.ListServiceInstances(ListServiceInstancesRequest(service="web", options=STALE))
        for node in (each.node.name for each in response.instances):
            assert len(reported(node)) == sum(not sees(who, node=node) for who in PERMISSIONS)
        site.log.do(registration("later", "z0", "web", (), 80, HealthStatus.PASSING, HealthStatus.PASSING))
        await asyncio.sleep(2)
        assert reported("later") == {record_id("e", "narrow")}
        for call in calls:
            call.cancel()


@pytest.mark.ci
@in_virtual_time
async def test_a_partial_list_is_marked_if_the_down_policy_allows_the_call(tmp_path):
    async with port_at(tmp_path, "client") as (site, port):
        await port.list(WEB, "anonymous", wait_index=1)
        await asyncio.sleep(1)
        port.agent.hub.callers._down_policy = DownPolicy.ALLOW
        port.agent.tap.is_cut = True
        await asyncio.sleep(2 * HOLD_S)
        TOKEN.set("aaaaaaaa-0000-4000-8000-000000000009")
        response = await port.stub.ListServiceInstances(ListServiceInstancesRequest(service="web", options=STALE))
        assert (rows(response), response.meta.may_hide) == (site.model.rows(WEB, "anonymous"), True)


@pytest.mark.ci
@pytest.mark.parametrize("agent_kind", AGENT_KINDS)
@pytest.mark.parametrize("options", [{}, STALE])
@in_virtual_time
async def test_a_blocking_read_with_the_index_of_another_cluster_sees_the_next_change(tmp_path, agent_kind, options):
    async with port_at(tmp_path, agent_kind) as (site, port):
        blocked = await pending(port.list(WEB, "narrow", wait_index=10**12, **options))
        site.model.change(WEB)
        assert await asyncio.wait_for(blocked, 2) == (site.model.rows(WEB, "narrow"), site.model.index)
