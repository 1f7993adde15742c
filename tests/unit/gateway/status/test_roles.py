"""What other nodes know of the roles of a server."""

import asyncio

import pytest

from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import ProcessState, RoleProcess
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.errors import PermissionDenied
from rostra.gateway.status.role_reports import RoleReports
from rostra.gateway.status.roles import NoReport, with_roles
from tests.support.virtual_time import in_virtual_time


def roles(is_healthy, status, tags):
    members = [Member("s1", "10.0.0.1", 8301, tags, status, 0)] if status else []
    return with_roles([{"name": "s1", "healthy": is_healthy}], members)[0]["roles"]


@pytest.mark.parametrize(
    ("is_healthy", "status", "tags", "states"),
    [
        (True, MemberStatus.ALIVE, {}, "running running running unknown"),
        (True, MemberStatus.ALIVE, {"down": "catalog,local"}, "running running down down"),
        (False, MemberStatus.ALIVE, {}, "running unknown unknown unknown"),
        (False, MemberStatus.FAILED, {"down": "local"}, "down unknown unknown unknown"),
        (True, None, {}, "unknown running unknown unknown"),
    ],
)
def test_a_role_runs_only_if_that_is_known(is_healthy, status, tags, states):
    found = roles(is_healthy, status, tags)
    assert [found[role]["state"] for role in ("gossip", "consensus", "catalog", "local")] == states.split()


def test_a_server_on_several_hosts_names_them():
    found = roles(True, MemberStatus.ALIVE, {"rpc_host": "10.0.0.2"})
    assert [found[role]["host"] for role in ("gossip", "consensus", "catalog")] == ["10.0.0.1", "10.0.0.2", ""]


def report(text):
    return [RoleProcess(role, ProcessState(state)) for role, state in (each.split("=") for each in text.split())]


@pytest.mark.parametrize(
    ("reported", "status", "tag", "states", "reason"),
    [
        (report("gossip=running dns=down dns=running local=down"), "alive", "", "running absent absent running absent down", ""),
        (report("gossip=down consensus=running"), "failed", "", "down running unknown unknown unknown unknown", "no_gossip"),
        (NoReport.UNREACHABLE, "alive", "rdw-s!", "running down waiting absent stopped unknown", "unreachable"),
        (NoReport.UNREACHABLE, "failed", "rdrrrr", "down unknown unknown unknown unknown unknown", "unreachable"),
        (NoReport.DENIED, "alive", "r", "running unknown unknown unknown unknown unknown", "denied"),
    ],
)
def test_a_role_is_absent_only_if_the_list_is_complete(reported, status, tag, states, reason):
    member = Member("s1", "10.0.0.1", 8301, {"roles": tag}, MemberStatus(status), 0)
    (row,) = with_roles([{"name": "s1", "healthy": False}], [member], {"s1": reported})
    assert ([each["state"] for each in row["roles"].values()], row["roles_reason"]) == (states.split(), reason)


@in_virtual_time
async def test_a_hanging_server_delays_nothing_and_results_are_neither_stale_nor_shared():
    running, hanging = report("gossip=running"), {"frozen"}

    async def fetch(node, address):
        if node in hanging:
            await asyncio.Event().wait()
        if TOKEN.get():
            raise PermissionDenied("Permission denied")
        return running

    reports, servers = RoleReports(fetch), dict.fromkeys(("healthy", "frozen"), "")
    assert await reports.latest(servers) == {"healthy": running, "frozen": NoReport.PENDING}
    with acting_for("other"):
        assert (await reports.latest(servers))["healthy"] is NoReport.DENIED
    await asyncio.sleep(4)
    assert (await reports.latest(servers))["frozen"] is NoReport.UNREACHABLE
    await asyncio.sleep(60)
    hanging.add("healthy")
    assert (await reports.latest(servers))["healthy"] is NoReport.PENDING
