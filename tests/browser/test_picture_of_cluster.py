"""The picture on Cluster, at a client of ``rostra up -servers 3 -clients 2``."""

import re
import socket

import pytest
from playwright.sync_api import expect

from rostra.cli.main import main
from tests.support.pressure import stretched

from .cluster import SOON_S, three_servers
from .conftest import UP_HOST, visiting


@pytest.fixture
def ports(tmp_path):
    with three_servers(tmp_path) as ports:
        yield ports


def test_the_picture_follows_the_death_of_the_leader_without_a_reload(tabs, ports):
    soon = {"timeout": stretched(SOON_S) * 1000}
    with visiting(tabs, f"{UP_HOST}:{ports.http}") as visitor:
        visitor.open("dc1/cluster")
        page, loads = visitor.page, []
        page.on("load", loads.append)
        picture = page.get_by_role("figure", name="Cluster topology")
        expect(page.locator("header")).to_contain_text("tolerates 1 failure", **soon)
        expect(picture.get_by_text(re.compile(r"lag: \d"))).to_have_count(2, **soon)
        leader = picture.locator(".leader").get_attribute("aria-label")
        old = picture.get_by_role("group", name=leader)
        expect(old.locator(".roles li.passing")).to_contain_text(["gossip", "consensus", "catalog", "DNS", "gateway", "local"], **soon)
        expect(old).to_contain_text(f"Host: {socket.gethostname()}")
        expect(picture.get_by_role("group", name="client-1").locator(".roles li.passing")).to_have_count(4)
        visitor.check_accessibility()

        visitor.allow("status of 50[03]")
        assert main(["up", f"-kill={leader}", *ports.flags("http")]) == 0
        expect(picture.get_by_role("status")).to_have_text(re.compile(rf"^(?!{leader})\S+ is the leader\. Unhealthy: {leader}\.$"), **soon)
        expect(old.locator(".roles li.critical")).to_have_text(re.compile("gossip down"), **soon)
        expect(old).to_contain_text("the server does not respond", **soon)
        expect(old.locator(".passing")).to_have_count(0)
        expect(picture.get_by_text("lag unknown")).to_have_count(1, **soon)
        expect(page.locator("header")).to_contain_text("no fault tolerance", **soon)
        visitor.check_accessibility()
        assert loads == []
