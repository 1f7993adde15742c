"""The console while real servers are dead: first one of three, and then two."""

import re
from collections.abc import Iterator
from contextlib import closing

import pytest
from playwright.sync_api import BrowserContext, expect

from rostra.cli.main import main
from tests.support.ports import Ports
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..process.harness.http import Api
from .cluster import SOON_S, three_servers
from .conftest import UP_HOST, visiting
from .visitor import Visitor

SOON = {"timeout": stretched(SOON_S) * 1000}
MAX_ELECTION_MS = 5000


@pytest.fixture
def ports(tmp_path) -> Iterator[Ports]:
    """server-3 has the only instance of ``mail``, and one of ``broken`` that is already critical."""
    with three_servers(tmp_path) as ports, closing(Api(f"127.0.0.3:{ports.http}")) as api:
        for service in ({"Name": "mail"}, {"Name": "broken", "Check": {"TTL": "1h"}}):
            api.put("/v1/agent/service/register", service).raise_for_status()
        yield ports


@pytest.fixture
def visitor(tabs: BrowserContext, ports: Ports) -> Iterator[Visitor]:
    with visiting(tabs, f"{UP_HOST}:{ports.http}") as found:
        found.allow("status of 50[03]")
        found.open("dc1/services")
        expect(found.page.get_by_role("table").get_by_role("link")).to_have_count(3, **SOON)
        expect(found.page.locator("header")).to_contain_text("tolerates 1 failure", **SOON)
        yield found


def control(ports: Ports, verb: str, *names: str) -> None:
    for name in names:
        assert main(["up", f"-{verb}={name}", *ports.flags("http")]) == 0


def test_a_dead_server_is_blamed_only_for_what_its_failure_did(visitor: Visitor, ports: Ports) -> None:
    page, impact = visitor.page, visitor.page.locator(".impact li")
    visitor.open("dc1/nodes/server-3")
    expect(impact).to_have_text(["Services left with no available instance: mail", "The cluster tolerates losing this server."])
    control(ports, "kill", "server-3")
    expect(page.get_by_role("heading", name="Impact of this failure")).to_be_visible(**SOON)
    expect(page.locator("header")).to_contain_text("no fault tolerance", **SOON)
    expect(impact).to_have_text(
        ["Services left with no available instance: mail", "The cluster accepts writes without this server."], **SOON
    )
    visitor.open("dc1/nodes/server-2")
    expect(impact.last).to_contain_text("writes would fail", **SOON)


def test_without_a_leader_nothing_is_passing_and_the_history_keeps_the_gap(visitor: Visitor, ports: Ports) -> None:
    page, content = visitor.page, visitor.page.get_by_role("main")
    visitor.open("dc1/nodes")
    control(ports, "kill", "server-2", "server-3")
    expect(content).to_contain_text("No cluster leader. Showing", **SOON)
    expect(page.locator("header")).to_contain_text("no cluster leader")
    expect(content.get_by_role("row", name="server-3")).to_contain_text("unknown")
    for path in ("nodes", "now", "services", "nodes/server-3", "services/mail/instances/server-3/mail", "services/mail"):
        visitor.open(f"dc1/{path}")
        expect(content).to_contain_text("No cluster leader. Showing", **SOON)
        expect(content.locator(".state, .choices, .checks").filter(has_text=re.compile("passing|Agent alive"))).to_have_count(0)

    strip = content.get_by_role("img", name="Health history")
    expect(strip).to_have_accessible_name(re.compile("1 unknown:.*unknown until now, no leader known$"), **SOON)
    gap = strip.locator("rect.unknown")
    assert gap.evaluate("rect => rect.x.baseVal.value + rect.width.baseVal.value") == pytest.approx(1000, abs=1)
    visitor.check_accessibility()

    with closing(Api(f"{UP_HOST}:{ports.http}")) as api:

        def is_longer_than_an_election() -> bool:
            period = api.get("/v1/console/history?service=mail").json()["leaderless"][-1]
            return period["until_ms"] - period["from_ms"] > MAX_ELECTION_MS

        eventually(is_longer_than_an_election, SOON_S, "the outage is long enough to be shown")
    control(ports, "start", "server-2", "server-3")
    expect(strip).to_have_accessible_name(re.compile(r"1 unknown:.*unknown for \d+ \w+, no leader known"), **SOON)
    expect(content.get_by_role("row", name="server-3")).to_contain_text("passing", **SOON)
