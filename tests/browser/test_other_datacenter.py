"""The console of one datacenter shows another one."""

import re

from playwright.sync_api import expect

from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

from .conftest import console_agent


def test_copied_commands_query_the_datacenter_of_the_page(visitor, agent, tmp_path):
    (server,) = agent.api.get("/v1/agent/members?wan=1").json()
    other = console_agent(tmp_path, "-datacenter=dc2", f"-retry-join-wan={server['Addr']}:{server['Port']}")
    try:
        other.start()
        eventually(lambda: agent.api.get("/v1/catalog/service/consul?dc=dc2").text.count("ServiceID"), SOON_S, "dc2 is reachable")
        visitor.page.add_init_script("delete Navigator.prototype.clipboard")  # the page then shows the text
        curls = [(path, "Copy as curl", "dc=dc2") for path in ("services?q=consul", "nodes", "locks", "changes", "cluster")]
        commands = [(path, "Copy command", "-datacenter='dc2'") for path in ("changes", "cluster")]
        for path, button, expected in curls + commands:
            visitor.open(f"dc2/{path}")
            visitor.click(button)
            expect(visitor.page.get_by_label("Copy this text:")).to_have_value(re.compile(expected))
        visitor.page.goto("about:blank")
    finally:
        other.stop()
