"""No tick, count or empty list claims more than the token may see, or than could be asked."""

import re
import time
from collections.abc import Iterator

import pytest
from playwright.sync_api import BrowserContext, Locator, Route, expect

from ..process.harness.deployment import Deployment
from .conftest import console_agent, visiting
from .tokens import MANAGEMENT, SETTINGS, create
from .town import settle
from .visitor import Visitor

TOKENS = {
    "auth": 'node_prefix "" { policy = "read" } service "auth" { policy = "read" }',
    "no nodes": 'service_prefix "" { policy = "read" }',
    "app-1": 'node "app-1" { policy = "read" } service_prefix "" { policy = "read" }',
    "keys": 'key_prefix "" { policy = "read" }',
    "config": 'key_prefix "config/" { policy = "write" } acl = "read" '
    + " ".join(f'{resource}_prefix "" {{ policy = "read" }}' for resource in ("key", "node", "service", "session")),
}
SECRETS = {name: f"0000000{number}-2222-3333-4444-555555555555" for number, name in enumerate(TOKENS)} | {"all": MANAGEMENT}
GOSSIP_KEY = "A" * 43 + "="
NOTHING = "No results are visible to this token."
TICKS = """marks => marks.filter((mark) => getComputedStyle(mark).clipPath.startsWith("polygon(11% 56%")).length"""


@pytest.fixture(scope="module")
def town(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """The usual services with access control, and a lock on db-1, which has the only instance of billing."""
    deployment = console_agent(tmp_path_factory.mktemp("town"), "-hcl", SETTINGS, f"-encrypt={GOSSIP_KEY}")
    api = deployment.api
    api.act_for(MANAGEMENT)
    try:
        deployment.start()
        settle(api)
        session = api.put("/v1/session/create", {"Node": "db-1", "NodeChecks": []}).json()["ID"]
        assert api.put(f"/v1/kv/jobs/leader?acquire={session}", "x").json() is True
        for name, rules in TOKENS.items():
            policy = create(api, "policy", Name=name.replace(" ", "-"), Rules=rules)
            create(api, "token", SecretID=SECRETS[name], Policies=[{"ID": policy["ID"]}])
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def visitor(tabs: BrowserContext, town: Deployment) -> Iterator[Visitor]:
    with visiting(tabs, town.http_address) as found:
        yield found


def show(visitor: Visitor, token: str, path: str) -> Locator:
    visitor.page.add_init_script(f"sessionStorage.setItem('rostra.token', '{SECRETS[token]}')")
    visitor.open(f"dc1/{path}")
    return visitor.page.get_by_role("main")


def ticks(scope: Locator) -> int:
    return scope.locator(".mark").evaluate_all(TICKS)


def alter(visitor: Visitor, name: str, **fields: object) -> None:
    """Replaces fields in the responses of one list. The page gets no stream, so it asks for the list itself."""

    def altered(route: Route) -> None:
        route.fulfill(json=route.fetch().json() | fields)

    visitor.allow("status of 429")
    visitor.page.route("**/v1/console/watch?*", lambda route: route.fulfill(status=429))
    visitor.page.route(f"**/v1/console/{name}?*", altered)


@pytest.mark.parametrize(
    ("token", "path"),
    [
        ("no nodes", "now"),
        ("no nodes", "services"),
        ("no nodes", "services/web"),
        ("no nodes", "services/web/instances/app-1/web-1"),
        ("no nodes", "nodes"),
        ("no nodes", "nodes/db-1"),
        ("no nodes", "changes"),
        ("no nodes", "map"),
        ("auth", "nodes/db-1"),
        ("auth", "kv/"),
        ("auth", "locks"),
    ],
)
def test_a_list_that_the_token_hides_is_not_called_empty(visitor: Visitor, token: str, path: str) -> None:
    main = show(visitor, token, path)
    expect(main).to_contain_text("This token cannot read all")
    expect(main).to_contain_text(NOTHING)
    expect(main).not_to_contain_text("billing")


def test_a_node_is_not_called_safe_to_stop_if_the_token_hides_what_runs_there(visitor: Visitor) -> None:
    impact = show(visitor, "auth", "nodes/db-1").locator(".impact")
    expect(impact).to_contain_text("Other services may be affected")
    expect(impact).to_contain_text("Locks that are not listed may also be released")
    assert ticks(impact) == 0
    visitor.check_accessibility()


def test_a_token_that_reads_everything_gets_ticks_and_no_notice(visitor: Visitor) -> None:
    main = show(visitor, "all", "nodes/db-1")
    expect(main.locator(".impact")).to_contain_text("Locks released: jobs/leader")
    assert ticks(main.locator(".impact")) == 1
    expect(main.locator(".notice")).to_have_count(0)


def test_now_does_not_call_all_services_well_if_the_token_hides_some(visitor: Visitor) -> None:
    main = show(visitor, "auth", "now")
    expect(main.get_by_role("heading", level=1)).to_have_text("No problems visible to this token")
    expect(visitor.page.get_by_role("link", name="cluster status unknown")).to_be_visible()
    expect(main).to_contain_text("Unknown: this requires agent:read on this node.")
    assert ticks(visitor.page.locator("body")) == 0
    visitor.page.get_by_role("combobox").fill("billing")
    expect(visitor.page.get_by_role("listbox")).to_have_text(NOTHING)


@pytest.mark.parametrize(("token", "path", "count"), [("app-1", "services", 0), ("auth", "services", 2), ("auth", "services/auth", 4)])
def test_a_service_has_a_tick_only_if_all_its_instances_are_visible(visitor: Visitor, token: str, path: str, count: int) -> None:
    main = show(visitor, token, path)
    expect(main.get_by_role("table")).to_contain_text("auth")
    assert ticks(main) == count


def test_a_lock_of_a_hidden_session_does_not_say_when_it_ends(visitor: Visitor) -> None:
    row = show(visitor, "keys", "locks").get_by_role("row", name="jobs/leader")
    expect(row).to_contain_text("a session that this token cannot read")
    expect(row).to_contain_text("unknown")


def test_without_a_leader_there_is_no_tick(visitor: Visitor) -> None:
    alter(visitor, "now", known_leader=False, cluster={"state": "critical", "text": "No leader is known here."})
    main = show(visitor, "all", "now")
    expect(main.get_by_role("heading", level=1)).to_have_text("No cluster leader: the current status is unknown")
    expect(main).to_contain_text("which may be stale")
    expect(main.locator("tbody tr").first).to_contain_text("No leader is known here.")
    assert ticks(main) == 0


def test_without_a_leader_keys_are_shown_as_old(visitor: Visitor) -> None:
    alter(visitor, "cluster", state="critical")
    visitor.allow("status of 500")
    visitor.page.route("**/v1/kv/**", lambda route: route.continue_() if "stale" in route.request.url else route.fulfill(status=500))
    main = show(visitor, "all", "kv/config/web/")
    visitor.click("limits.json")
    expect(main).to_contain_text("per_client")
    expect(main.locator(".notice")).to_have_text(re.compile("which may be stale"))


def test_only_writes_that_the_token_may_make_are_offered(visitor: Visitor) -> None:
    main = show(visitor, "config", "kv/config/web/limits.json")
    expect(main.get_by_role("button")).to_have_text(["Edit", "Delete …", "Copy as curl"])
    for path in ("kv/jobs/leader", "kv/jobs/", "locks", "nodes/db-1", "services/web/instances/app-1/web-1", "acls/policies"):
        with visitor.page.expect_response("**/v1/internal/acl/authorize?*") as asked:
            visitor.open(f"dc1/{path}")
        assert not any(response["Allow"] for response in asked.value.json() if response["Access"] != "read"), path
        visitor.page.get_by_role("combobox", name="Search").fill("web")  # the page is drawn again for the hits
        expect(visitor.page.get_by_role("listbox")).to_be_visible()
        expect(main.get_by_role("button", name=re.compile("…|Edit|New policy"))).to_have_count(0)


def test_changes_say_by_whom_only_to_a_token_that_may_read_tokens(visitor: Visitor, town: Deployment) -> None:
    deployer = create(town.api, "token", Description="<b>deployer", Policies=[{"Name": "config"}])
    town.api.ask("PUT", "/v1/kv/config/colour", "blue", headers={"X-Consul-Token": deployer["SecretID"]}).raise_for_status()
    newest = show(visitor, "all", "changes?kind=key").get_by_role("listitem").first
    expect(newest).to_contain_text("config/colour written by <b>deployer")
    main = show(visitor, "keys", "changes?kind=key")
    expect(main).to_contain_text("Viewing the author of a change requires acl:read.")
    expect(newest).to_have_text(re.compile(r"config/colour written\s*$"))


def test_the_gossip_keys_are_counted_on_request_and_not_shown(visitor: Visitor) -> None:
    row = show(visitor, "all", "cluster").get_by_role("row", name="Gossip keys")
    expect(row).to_contain_text("Gossip encryption is enabled on this node.")
    visitor.click("Query all members")
    expect(row).to_contain_text("LAN: 1 key; 1 of 1 member uses the same primary key.")
    assert GOSSIP_KEY not in visitor.page.content()


@pytest.mark.parametrize(("name", "text"), [("impact", "The impact on services is unknown"), ("locks", "may also be released")])
def test_a_part_that_could_not_be_loaded_is_unknown(visitor: Visitor, name: str, text: str) -> None:
    visitor.allow("status of 503")
    visitor.page.route(f"**/v1/console/{name}?*", lambda route: route.fulfill(status=503))
    main = show(visitor, "all", "nodes/db-1")
    expect(main).to_contain_text("Part of this page failed to load")
    expect(main.locator(".impact")).to_contain_text(text)
    assert ticks(main) == 0


def test_a_cluster_whose_leader_was_not_asked_is_unknown(visitor: Visitor) -> None:
    servers = [{"id": name, "name": name, "voter": True, "healthy": False, "reason": "", "version": "0.3.0"} for name in ("s1", "s2")]
    alter(visitor, "cluster", state="unknown", from_leader=False, can_lose=0, term=0, voters=2, servers=servers)
    main = show(visitor, "all", "cluster")
    expect(main).to_contain_text("Unknown: the leader could not be queried")
    expect(main.get_by_role("row", name="s2")).to_have_text("s2 unknown0.3.0")
    expect(main).not_to_contain_text("Term")
    expect(main.get_by_role("figure")).to_contain_text("Leader unknown")
    assert ticks(main.get_by_role("group", name="s2")) == 0
    assert ticks(visitor.page.locator("header, .verdict, table[aria-label=Servers]")) == 0


def test_a_cluster_with_fewer_servers_than_it_expects_says_so(visitor: Visitor) -> None:
    alter(visitor, "cluster", state="warning", voters=2, expected_voters=3)
    expect(show(visitor, "all", "cluster")).to_contain_text("The cluster expects 3 servers, but has 2.")


def test_now_has_a_line_for_each_certificate_that_ends_soon(visitor: Visitor) -> None:
    rows = [
        {"node": "s1", "use": "internal_rpc", "ends_ms": 1000, "state": "critical"},
        {"node": "s2", "use": "https", "ends_ms": (time.time() + 12.5 * 86_400) * 1000, "state": "warning"},
    ]
    alter(visitor, "now", certificates={"rows": rows, "count": 2})
    main = show(visitor, "all", "now")
    expect(main.get_by_role("heading", level=1)).to_contain_text("2 nodes need a new certificate")
    expect(main.get_by_role("row", name="certificate of s1")).to_contain_text("Expired on 1 Jan 1970, 00:00:01. Used for TLS")
    expect(main.get_by_role("row", name="certificate of s2")).to_contain_text("Expires in 12 days")


def test_status_shows_the_verdicts_of_the_command_and_the_services(visitor: Visitor, town: Deployment) -> None:
    main = show(visitor, "all", "status")
    verdicts = town.api.get("/v1/console/status").json()["verdicts"]
    for verdict in verdicts:
        expect(main.get_by_role("table", name="Status")).to_contain_text(verdict["text"])
        expect(main).to_contain_text(verdict["advice"])
    expect(main.get_by_role("table", name="Roles on this node")).to_contain_text("running")
    visitor.check_accessibility()


def test_status_has_no_tick_for_a_token_that_may_not_see_it(visitor: Visitor) -> None:
    main = show(visitor, "keys", "status")
    expect(main).to_contain_text("Use a token with agent:read")
    assert ticks(main) == 0


def test_now_has_a_line_for_a_dead_service_of_this_node(visitor: Visitor) -> None:
    verdict = {"subject": "services", "state": "critical", "text": "dns is down.", "advice": "Start dns again."}
    visitor.page.route("**/v1/console/status", lambda route: route.fulfill(json=route.fetch().json() | {"verdicts": [verdict]}))
    main = show(visitor, "all", "now")
    expect(main.get_by_role("heading", level=1)).to_contain_text("This node is unhealthy")
    visitor.click(main.get_by_role("row", name="dns is down.").get_by_role("link"))
    expect(main).to_contain_text("Action: Start dns again.")


@pytest.mark.parametrize(("state", "text"), [("down", "the dns role is down"), ("unknown", "Expected records")])
def test_dns_is_said_to_answer_only_if_its_service_runs(visitor: Visitor, state: str, text: str) -> None:
    alter(visitor, "instances", dns_service=state)
    main = show(visitor, "all", "services/web")
    expect(main).to_contain_text(text)
    expect(main).not_to_contain_text("Current DNS records")


def test_the_header_agrees_with_the_overview(visitor: Visitor) -> None:
    alter(visitor, "now", cluster={"state": "warning", "can_lose": 1, "servers": 5, "from_leader": True, "text": "s5 has failed."})
    expect(show(visitor, "all", "now")).to_contain_text("s5 has failed.")
    expect(visitor.page.locator("header")).to_contain_text("a server is unhealthy")


def test_a_server_that_does_not_report_periods_without_a_leader_gets_no_timeline(visitor: Visitor) -> None:
    alter(visitor, "history", known_leader=False)
    expect(show(visitor, "all", "services/auth").locator(".strip")).to_have_text("Unknown: there is no cluster leader.")
