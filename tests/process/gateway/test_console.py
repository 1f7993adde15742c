"""Where the web console is on, in agents and processes as operators start them."""

import json
import signal
from pathlib import Path

import pytest

from ..conftest import Start
from ..harness.deployment import core_and_edge

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

BROWSER = {"Accept": "text/html", "Accept-Language": "en"}


def test_a_dev_agent_has_it_and_a_reload_makes_it_read_only(start_dev: Start, tmp_path: Path) -> None:
    file = tmp_path / "ui.hcl"
    file.write_text("ui_config { read_only = false }")
    agent = start_dev(f"-config-file={file}")
    origin = {"Origin": f"http://{agent.http_address}"}
    assert '<div id="app">' in agent.api.get("/ui/dc1/services", headers=BROWSER).text
    assert agent.api.ask("PUT", "/v1/kv/a", 1, headers=origin).status_code == 200
    file.write_text("ui_config { read_only = true }")
    agent.only.send(signal.SIGHUP)
    agent.only.wait_for_line("configuration reloaded")
    refused = agent.api.ask("PUT", "/v1/kv/a", 2, headers=origin)
    assert (refused.status_code, "ui_config.read_only" in refused.text) == (403, True)
    assert agent.api.put("/v1/kv/a", 3).status_code == 200
    assert "Cross-origin writes" in agent.api.ask("POST", "/v1/acl/logout", headers={"Origin": "http://other.example"}).text


def test_a_gateway_in_a_process_of_its_own_has_it_by_its_own_flag(tmp_path: Path) -> None:
    node = core_and_edge(tmp_path)
    node.commands = {**node.commands, "edge": [*node.commands["edge"], "-ui", "-ui-content-path=/console/"]}
    try:
        node.start()
        page = node.api.get("/console/", headers=BROWSER).text
        assert '"datacenter":"dc1","node":"core"' in page
    finally:
        node.stop()


def test_the_page_has_only_what_requests_without_a_token_may_read(start_node: Start) -> None:
    """Whatever token the request for the page has: a cache or a log may keep the page."""
    root = "secret of the management token"
    acl = f'acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{root}" agent = "{root}" dns = "{root}" }} }}'
    agent = start_node("-ui", f"-hcl={acl}", token=root)
    page = agent.api.get("/ui/dc1/services", headers=BROWSER).text
    first = json.loads(page.partition('id="first">')[2].partition("</script>")[0])
    assert (first["path"], first["answer"]["rows"]) == ("/v1/console/services?dc=dc1&maintenance=separate&limit=100", [])
    assert [row["name"] for row in agent.api.get(first["path"]).json()["rows"]] == ["consul"]
    assert root not in page
