"""What operators ask about services and nodes. The response is there within the number of clicks that the console promises, and all of it
can be done with the keyboard alone."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Locator, expect

from tests.support.ports import Ports
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..process.harness.deployment import Deployment
from .visitor import Visitor

pytestmark = pytest.mark.ci

JOIN_S = 15.0
FAILED_S = 40.0
MOST_TABS = 150


class Operator:
    """Finds and chooses things, by mouse or by keyboard."""

    def __init__(self, visitor: Visitor, *, has_mouse: bool) -> None:
        self.visitor = visitor
        self.page = visitor.page
        self.has_mouse = has_mouse

    @property
    def clicks(self) -> int:
        return self.visitor.clicks

    @property
    def heading(self) -> Locator:
        return self.page.get_by_role("heading", level=1)

    def row(self, name: str) -> Locator:
        """The row of a table with this link."""
        return self.page.get_by_role("row").filter(has=self.page.get_by_role("link", name=name, exact=True))

    def choose(self, name: str, within: Locator | None = None) -> None:
        """Clicks a link or button, or goes there with Tab and presses Enter."""
        scope = self.page if within is None else within
        target = scope.get_by_role("link", name=name, exact=True).or_(scope.get_by_role("button", name=name, exact=True))
        if self.has_mouse:
            self.visitor.click(target)
            return
        expect(target).to_be_visible()
        expect(target).to_be_enabled()  # Tab skips a button that still waits for its data
        for _ in range(MOST_TABS):
            self.page.keyboard.press("Tab")
            if target.evaluate("element => element === document.activeElement"):
                self.page.keyboard.press("Enter")
                return
        raise AssertionError(f"Tab does not reach {name!r}")

    def find(self, text: str) -> None:
        """Types a text into the field at the top of the page, and opens the best hit."""
        self.page.keyboard.press("/")
        self.page.keyboard.type(text)
        hit = self.page.get_by_role("listbox").get_by_role("option").first
        expect(hit).to_contain_text(text)
        if self.has_mouse:
            self.visitor.click(hit)
        else:
            self.page.keyboard.press("Enter")


@pytest.fixture(params=["mouse", "keyboard"])
def operator(request: pytest.FixtureRequest, visitor: Visitor) -> Operator:
    visitor.open()
    return Operator(visitor, has_mouse=request.param == "mouse")


@pytest.fixture(scope="module", autouse=True)
def own_service(agent: Deployment) -> None:
    """An instance that belongs to the agent which serves the console."""
    agent.api.put("/v1/agent/service/register", {"ID": "cart-1", "Name": "cart", "Port": 9100}).raise_for_status()


def test_the_first_page_says_what_is_down_since_when_and_why(visitor: Visitor) -> None:
    operator = Operator(visitor, has_mouse=False)
    visitor.open()
    expect(operator.heading).to_contain_text("1 service is down")
    billing = operator.row("billing")
    expect(billing).to_contain_text("0 of 1")
    expect(billing).to_contain_text("connection refused")
    expect(billing.get_by_role("time")).to_be_visible()


def test_one_click_shows_where_a_service_runs(operator: Operator) -> None:
    operator.find("auth")
    expect(operator.row("auth-1")).to_contain_text("10.0.3.1:8083")
    expect(operator.heading).to_be_focused()
    assert operator.clicks <= 1


def test_one_click_says_why_an_instance_is_not_in_dns(operator: Operator) -> None:
    operator.choose("web")
    expect(operator.row("web-3")).to_contain_text("no: “http” is critical")
    expect(operator.row("web-3")).to_contain_text("timeout after 10 s")
    expect(operator.row("web-1")).to_contain_text("yes")
    expect(operator.page.get_by_text("Current DNS records:")).to_contain_text("SRV 2 · A 2 · AAAA 0")
    assert operator.clicks <= 1


def test_the_page_of_an_instance_says_if_it_has_no_agent(visitor: Visitor) -> None:
    visitor.open("dc1/services/web/instances/app-3/web-3")
    expect(visitor.page.get_by_text("Node: app-3")).to_have_text("Node: app-3 (no agent)")


def test_two_clicks_say_what_is_gone_without_a_node(operator: Operator) -> None:
    operator.choose("Nodes")
    operator.choose("app-1")
    expect(operator.page.get_by_text("Services left with reduced capacity:")).to_contain_text("auth 1 of 2, web 1 of 2")
    assert operator.clicks <= 2


def test_three_clicks_take_an_instance_out_of_use_and_three_put_it_back(operator: Operator, agent: Deployment) -> None:
    operator.find("cart-1")
    operator.choose("Enable maintenance …")
    expect(operator.page.get_by_role("dialog")).to_contain_text("Services left with no available instance: cart")
    operator.page.keyboard.type("disk 'swap'")
    assert not _reasons_of_maintenance(agent), "written before the last click"
    operator.choose("Enable maintenance for cart-1")
    expect(operator.heading).to_contain_text("maintenance")
    expect(operator.page.get_by_text("no: in maintenance")).to_be_visible()
    assert _reasons_of_maintenance(agent) == ["disk 'swap'"]
    assert operator.clicks <= 3

    operator.choose("Disable maintenance …")
    operator.choose("Disable maintenance for cart-1")
    expect(operator.heading).to_contain_text("passing")
    assert not _reasons_of_maintenance(agent)


def _reasons_of_maintenance(agent: Deployment) -> list[str]:
    checks = agent.api.get("/v1/agent/checks").json()
    return [check["Notes"] for name, check in checks.items() if name.startswith("_service_maintenance")]


def test_what_was_never_a_member_is_removed_from_the_catalog(operator: Operator, agent: Deployment) -> None:
    agent.api.register("printer", "10.0.9.9", Service={"Service": "ipp", "Port": 631})
    operator.find("printer")
    operator.choose("Remove …")
    expect(operator.page.get_by_role("dialog")).to_contain_text("ipp")
    operator.choose("Remove printer")
    expect(operator.heading).to_have_text("Nodes")
    expect(operator.row("app-1")).to_be_visible()
    expect(operator.row("printer")).to_have_count(0)
    assert operator.clicks <= 3


@pytest.fixture
def worker(agent: Deployment, tmp_path: Path) -> Iterator[Deployment]:
    """Another agent of the cluster, with the only instance of ``mail`` and one more of ``auth``."""
    host, ports = agent.address, Ports.free(agent.address)
    join = f"-retry-join={host}:{agent.ports.serf_lan}"
    command = ["agent", f"-data-dir={tmp_path / 'data'}", "-node=worker", f"-bind={host}", f"-client={host}", join, *ports.flags()]
    other = Deployment(tmp_path, "worker", ports, {"agent": command}, address=host, client_host=host)
    try:
        other.start()
        for name in ("auth", "mail"):
            other.api.put("/v1/agent/service/register", {"Name": name, "Port": 25}).raise_for_status()
        eventually(lambda: agent.api.get("/v1/console/instances?node=worker").json()["total"] == 2, JOIN_S)
        yield other
    finally:
        other.stop()


def test_another_machine_is_put_into_maintenance_and_removed_when_dead(visitor: Visitor, agent: Deployment, worker: Deployment) -> None:
    operator = Operator(visitor, has_mouse=True)
    visitor.open("dc1/services/mail/instances/worker/mail")
    operator.choose("Enable maintenance …")
    dialog = visitor.page.get_by_role("dialog")
    expect(dialog.get_by_role("textbox")).to_be_focused()
    visitor.page.keyboard.type("new disk")
    visitor.check_accessibility()
    operator.choose("Enable maintenance for mail")
    expect(operator.heading).to_contain_text("maintenance", timeout=stretched(JOIN_S) * 1000)
    assert _reasons_of_maintenance(worker) == ["new disk"]
    worker.api.put("/v1/agent/service/maintenance/mail?enable=false").raise_for_status()
    operator.choose("worker")
    for button, action, state in (
        ("Enable maintenance …", "Enable maintenance for worker", "maintenance"),
        ("Disable maintenance …", "Disable maintenance for worker", "passing"),
    ):
        operator.choose(button)
        operator.choose(action)
        expect(dialog).to_have_count(0, timeout=stretched(JOIN_S) * 1000)
        assert ("_node_maintenance" in worker.api.get("/v1/agent/checks").json()) == (state == "maintenance")
    eventually(lambda: agent.api.get("/v1/health/service/mail?passing").json(), JOIN_S)

    worker.kill()
    visitor.open()
    visitor.clicks = 0
    failed = operator.row("worker")
    expect(failed).to_contain_text("Services with no available instance: mail", timeout=stretched(FAILED_S) * 1000)
    expect(failed).to_contain_text("Services with reduced capacity: auth")
    expect(failed).to_contain_text("0 of 2")
    operator.choose("worker", failed)
    operator.choose("Remove …")
    expect(dialog).to_contain_text("mail")
    operator.choose("Remove worker")
    expect(operator.heading).to_have_text("Nodes")
    assert operator.clicks <= 3
    eventually(lambda: not agent.api.get("/v1/health/service/mail").json(), JOIN_S)
    operator.choose("Overview")
    expect(operator.heading).to_contain_text("1 service was removed")
    expect(operator.row("mail")).to_contain_text("removed with the failed node worker")


def test_updates_keep_the_focus_and_what_is_open(visitor: Visitor, agent: Deployment) -> None:
    operator = Operator(visitor, has_mouse=True)
    visitor.open("dc1/services/web")
    link = operator.row("web-2").get_by_role("link", name="web-2")
    visitor.page.get_by_text("Current DNS records:").click()
    link.focus()
    check = {"Node": "app-2", "CheckID": "http-web-2", "Name": "http", "ServiceID": "web-2"}
    agent.api.register("app-2", "10.0.3.2", Check={**check, "Status": "critical", "Output": "no route to host"})
    expect(operator.row("web-2")).to_contain_text("no route to host")
    expect(link).to_be_focused()
    expect(visitor.page.get_by_role("region", name="SRV")).to_be_visible()
    agent.api.register("app-2", "10.0.3.2", Check={**check, "Status": "warning", "Output": "slow: 900 ms"})


def test_a_check_that_no_agent_runs_says_so(visitor: Visitor, agent: Deployment) -> None:
    check = {"Name": "port", "ServiceID": "scanner", "Status": "passing", "Definition": {"TCP": "127.0.0.1:9", "Interval": "1s"}}
    agent.api.register("office-9", "127.0.0.9", Service={"Service": "scanner", "Port": 9}, Check=check)
    try:
        operator = Operator(visitor, has_mouse=True)
        visitor.open("dc1/services/scanner")
        expect(operator.row("scanner")).to_contain_text("no agent runs the check “port”")
        operator.choose("scanner", operator.row("scanner"))
        expect(visitor.page.get_by_text("No agent runs this check.")).to_be_visible()
        expect(visitor.page.get_by_text("Reason: its node lacks the metadata external-node=true")).to_be_visible()
        own = {"CheckID": "service:rostra-external-checks", "Name": "Runner", "ServiceID": "rostra-external-checks", "Status": "passing"}
        agent.api.register("runner-9", "127.0.0.10", Service={"Service": "rostra-external-checks"}, Check=own)
        agent.api.register("office-9", "127.0.0.9", NodeMeta={"external-node": "true"})
        expect(visitor.page.get_by_text("Runner: runner-9")).to_be_visible()
    finally:
        agent.api.deregister("runner-9")
        agent.api.deregister("office-9")
