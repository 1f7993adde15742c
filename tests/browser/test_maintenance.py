"""Maintenance is shown as maintenance on every page, and hides no failure of another instance."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Locator, Route, expect

from ..process.harness.deployment import Deployment
from .conftest import console_agent
from .maps import WORLD, coordinates
from .pages import NARROW
from .visitor import Visitor

pytestmark = pytest.mark.ci

INSTANCES = {
    "mail-1": ("mail", "app-1"),
    "web-1": ("web", "app-1"),
    "web-2": ("web", "app-2"),
    "web-3": ("web", "app-3"),
}
"""The service and the node of each instance."""
NODES = ("app-1", "app-2", "app-3")


class Scene:
    """Changes the catalog, in which everything is passing at first."""

    def __init__(self, agent: Deployment) -> None:
        self._api = agent.api
        for node in NODES:
            self._api.deregister(node)
        for name, (service, node) in INSTANCES.items():
            self._register(node, Service={"ID": name, "Service": service, "Port": 80})

    def maintain(self, *names: str) -> None:
        """Puts instances or nodes into maintenance."""
        for name in names:
            check = {"Name": "Maintenance Mode", "Status": "critical", "Notes": "new disk"}
            if name in NODES:
                self._register(name, Check={**check, "CheckID": "_node_maintenance"})
            else:
                self._register(INSTANCES[name][1], Check={**check, "CheckID": f"_service_maintenance:{name}", "ServiceID": name})

    def fail(self, name: str) -> None:
        """Gives an instance a critical check."""
        self._register(
            INSTANCES[name][1], Check={"CheckID": "http", "Name": "http", "Status": "critical", "Output": "refused", "ServiceID": name}
        )

    def _register(self, node: str, **parts: object) -> None:
        self._api.register(node, f"10.0.3.{NODES.index(node) + 1}", **parts)


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """An agent without the failing services of ``town``."""
    deployment = console_agent(tmp_path_factory.mktemp("maintenance"))
    try:
        deployment.start()
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def scene(agent: Deployment) -> Scene:
    return Scene(agent)


def heading(visitor: Visitor) -> Locator:
    return visitor.page.get_by_role("heading", level=1)


def row(visitor: Visitor, name: str) -> Locator:
    return visitor.page.get_by_role("row").filter(has=visitor.page.get_by_role("link", name=name, exact=True))


def expect_state(scope: Locator, state: str) -> None:
    """Expects that the first icon is that of the state."""
    expect(scope.locator(".mark").first).to_have_class(f"mark {state}")


def test_a_service_whose_only_instance_is_in_maintenance_is_not_down(visitor: Visitor, scene: Scene) -> None:
    page = visitor.page
    visitor.open()
    expect(heading(visitor)).to_contain_text("All 3 services are healthy")
    scene.maintain("mail-1")
    expect(heading(visitor)).to_have_text("1 service in maintenance")
    expect_state(heading(visitor), "maintenance")
    expect(row(visitor, "mail").get_by_role("cell")).to_contain_text(["maintenance", "mail", "0 of 1", "new disk"])
    expect(page.locator(".strips svg .maintenance")).not_to_have_count(0)
    expect(page.locator(".strips svg")).to_have_accessible_name(re.compile("0 unhealthy periods.*1 maintenance$"))
    expect(page.locator(".changes li").first).to_contain_text("mail-1 on app-1 maintenance enabled new disk")
    expect(page.locator("main .mark.critical")).to_have_count(0)
    visitor.check_accessibility()

    visitor.click("1 maintenance")
    expect(page.locator("tbody tr")).to_have_count(1)
    expect_state(row(visitor, "mail"), "maintenance")
    expect(page.get_by_role("group", name="Status").get_by_role("button")).to_have_text(["all 3", "1 maintenance", "2 passing"])
    visitor.click("mail")
    expect(heading(visitor)).to_have_text("mail 0 of 1 instance in DNS · 1 in maintenance")
    expect_state(heading(visitor), "maintenance")
    visitor.click("mail-1")
    expect(heading(visitor)).to_have_text("mail-1 maintenance")
    page.get_by_role("combobox", name="Search").fill("mail")
    expect_state(page.get_by_role("option", name="mail service"), "maintenance")


def test_a_node_in_maintenance_is_listed_with_its_services(visitor: Visitor, scene: Scene, agent: Deployment) -> None:
    scene.maintain("app-1")
    visitor.open()
    expect(heading(visitor)).to_have_text("2 services in maintenance · 1 node in maintenance")
    rows = visitor.page.locator("tbody tr")
    expect(rows).to_contain_text([re.compile(f"maintenance{text}") for text in ("mail0 of 1", "node app-10 of 2", "web2 of 3")])
    expect(visitor.page.locator("main .mark.critical")).to_have_count(0)
    newest = visitor.page.locator(".changes li").first
    expect(newest).to_contain_text("node app-1 maintenance enabled (2 instances)")
    agent.api.put("/v1/catalog/deregister", {"Node": "app-1", "CheckID": "_node_maintenance"}).raise_for_status()
    expect(newest).to_contain_text("node app-1 maintenance ended")
    expect(heading(visitor)).to_contain_text("All 3 services are healthy")


@pytest.mark.parametrize(
    ("maintained", "state", "headline"),
    [(("web-1",), "warning", "1 service is degraded"), (("web-1", "web-2"), "critical", "1 service is down")],
)
def test_maintenance_hides_no_failure_of_another_instance(
    visitor: Visitor, scene: Scene, maintained: tuple[str, ...], state: str, headline: str
) -> None:
    scene.maintain(*maintained)
    scene.fail("web-3")
    visitor.page.set_viewport_size({"width": NARROW, "height": 640})
    visitor.open()
    expect(heading(visitor)).to_have_text(headline)
    for path in ("now", "services"):
        visitor.open(f"dc1/{path}")
        expect_state(row(visitor, "web"), state)
        expect(row(visitor, "web")).to_contain_text(re.compile(f"{len(maintained)} in maintenance.*refused"))
        assert visitor.page.evaluate("document.documentElement.scrollWidth") <= NARROW
    visitor.open("dc1/services/web")
    expect_state(heading(visitor), state)
    expect(heading(visitor)).to_contain_text(f"{len(maintained)} in maintenance")


def test_an_instance_that_fails_during_maintenance_is_labelled_but_not_down(visitor: Visitor, scene: Scene) -> None:
    scene.maintain("mail-1", "web-1")
    scene.fail("mail-1")
    visitor.page.set_viewport_size({"width": NARROW, "height": 640})
    visitor.open()
    expect(heading(visitor)).to_have_text("2 services in maintenance")
    for path in ("now", "services"):
        visitor.open(f"dc1/{path}")
        expect(row(visitor, "mail").get_by_role("cell").first).to_have_text("maintenance (failing)")
        expect(row(visitor, "web").get_by_role("cell").first).to_have_text("maintenance")
        assert visitor.page.evaluate("document.documentElement.scrollWidth") <= NARROW
    for path in ("nodes/app-1", "services/mail"):
        visitor.open(f"dc1/{path}")
        expect(row(visitor, "mail-1")).to_contain_text(re.compile(r"maintenance \(failing\).*new disk . refused"))
        assert visitor.page.evaluate("document.documentElement.scrollWidth") <= NARROW
    visitor.click("mail-1")
    expect(heading(visitor)).to_have_text("mail-1 maintenance (failing)")


def test_a_node_that_stops_during_maintenance_has_both_labels(visitor: Visitor, scene: Scene) -> None:
    def with_failed_nodes(route: Route) -> None:
        response = route.fetch().json()
        route.fulfill(json=response | {"rows": [each | {"failed": True} for each in response["rows"]]})

    scene.maintain("app-2")
    visitor.page.route("**/v1/console/nodes?*", with_failed_nodes)
    visitor.open("dc1/nodes/app-2")
    expect(heading(visitor)).to_have_text("app-2 maintenance (failed)")


def without_streams(visitor: Visitor) -> None:
    """Makes the pages request their lists, so that a test can alter the responses."""
    visitor.allow("status of 429")
    visitor.page.route("**/v1/console/watch?*", lambda route: route.fulfill(status=429))


def test_the_overview_labels_a_node_that_stops_during_maintenance(visitor: Visitor, scene: Scene) -> None:
    def with_failed_node(route: Route) -> None:
        response = route.fetch().json()
        route.fulfill(json=response | {"maintenance": [each | {"failed": each["node"] == "app-2"} for each in response["maintenance"]]})

    scene.maintain("app-2", "app-3")
    without_streams(visitor)
    visitor.page.route("**/v1/console/now?*", with_failed_node)
    visitor.open()
    expect(row(visitor, "app-2").get_by_role("cell").first).to_have_text("maintenance (failed)")
    expect(row(visitor, "app-3").get_by_role("cell").first).to_have_text("maintenance")


def open_map(visitor: Visitor, failed: str = "") -> None:
    """Opens a map on which gossip reports every node as alive, except ``failed``."""
    response = coordinates(4, WORLD, 0.3)
    for node, name in zip(response["nodes"], ("here", *NODES), strict=True):
        node.update(name=name, state="critical" if name == failed else "passing")
    visitor.page.route("**/v1/console/coordinates*", lambda route: route.fulfill(json=response))
    visitor.open("dc1/map")


def test_the_map_shows_a_node_in_maintenance(visitor: Visitor, scene: Scene) -> None:
    scene.maintain("app-2")
    open_map(visitor)
    expect(visitor.page.locator(".group.maintenance")).to_contain_text("1 in maintenance")
    expect_state(row(visitor, "app-2"), "maintenance")
    expect_state(row(visitor, "app-3"), "passing")


def test_the_map_shows_a_failed_node_in_maintenance_as_failed(visitor: Visitor, scene: Scene) -> None:
    scene.maintain("app-2", "app-3")
    open_map(visitor, failed="app-2")
    expect(visitor.page.locator(".group.critical")).to_contain_text("1 failed")
    expect_state(row(visitor, "app-2"), "critical")
    expect_state(row(visitor, "app-3"), "maintenance")


def test_no_node_on_the_map_is_passing_if_maintenance_is_unknown(visitor: Visitor) -> None:
    visitor.allow("status of 503")
    visitor.page.route("**/v1/console/nodes?*", lambda route: route.fulfill(status=503))
    open_map(visitor)
    expect_state(row(visitor, "app-3"), "unknown")
    expect(visitor.page.locator(".group.passing")).to_have_count(0)
