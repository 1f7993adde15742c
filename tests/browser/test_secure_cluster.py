"""People run the cluster of cluster.md in the console, over HTTPS."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, expect

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

from ..interop.oidc.glewlwyd import running_glewlwyd
from ..process.admission.secrets import found_on, secrets_in
from .conftest import HOST, visiting
from .guide import Cluster, arguments, follow_guide
from .pages import NARROW
from .people import BUTTON, admit_operators, as_stranger
from .tokens import create
from .visitor import Visitor

pytestmark = pytest.mark.timeout(400)

KEY = "config/shop.yaml"
SOON_MS = SOON_S * 1000
LEFT = 3
"""The status of a member of gossip."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with site_in(tmp_path_factory.mktemp("guide"), "-retry-interval=1s") as site:
        yield follow_guide(site)


@pytest.fixture
def visitor(browser: Browser, cluster: Cluster) -> Iterator[Visitor]:
    """The browser lacks the cluster's CA. ``rostra grant`` has verified the certificate."""
    with (
        browser.new_context(locale="en-GB", ignore_https_errors=True) as tabs,
        visiting(tabs, cluster.console, scheme="https") as found,
    ):
        yield found


def open_with(visitor: Visitor, token: str, path: str = "dc1/members") -> None:
    visitor.open("setting")
    visitor.page.evaluate("token => sessionStorage.setItem('rostra.token', token)", token)
    visitor.open(path)


def rows(visitor: Visitor, table: str, text: str = "") -> Locator:
    return visitor.page.get_by_role("table", name=table).locator("tbody tr", has_text=text)


def check_appearance(visitor: Visitor) -> None:
    page, wide = visitor.page, visitor.page.viewport_size
    visitor.check_accessibility()
    page.set_viewport_size({"width": NARROW, "height": 640})
    assert page.evaluate("document.documentElement.scrollWidth") <= NARROW
    page.set_viewport_size(wide)


def test_a_person_follows_a_link_signs_on_breaks_a_key_and_undoes_it(visitor: Visitor, cluster: Cluster) -> None:
    page, api, versions = visitor.page, cluster.server.api, rows(visitor, "Versions")
    cluster.server.cli("kv", "put", KEY, "workers: 4\n")
    open_with(visitor, cluster.alice, f"dc1/kv/{KEY}")
    visitor.click("Enable history …")
    page.get_by_label("Versions per key").fill("5")
    check_appearance(visitor)
    visitor.click("Enable history")
    expect(page.get_by_text("Up to 5 versions")).to_be_visible()
    assert [each["Prefix"] for each in api.get("/v1/operator/kv-history").json()["Prefixes"]] == ["config/"]
    page.evaluate("sessionStorage.clear()")

    with running_glewlwyd([f"{visitor.console}oidc/callback"], host=HOST) as provider:
        admit_operators(api, provider)
        as_stranger(visitor, provider).allow(re.escape(provider.origin))
        visitor.open(f"dc1/kv/{KEY}")
        expect(page.locator("main")).not_to_contain_text("workers")
        visitor.click(BUTTON)
        provider.fill_in(page, "ada")
        expect(page).to_have_url(f"{visitor.console}dc1/kv/{KEY}", timeout=SOON_MS)

    visitor.click("Edit")
    page.locator("textarea.value").fill("workers: 0\n")
    visitor.click("Review …")
    visitor.click("Save 1 line")
    expect(versions).to_contain_text(["ada@example.org", ""])
    assert api.get(f"/v1/kv/{KEY}?raw").text == "workers: 0\n"
    visitor.click("Restore …")
    visitor.click("Save 1 line")
    expect(versions).to_contain_text(["ada@example.org", "ada@example.org", ""])
    assert api.get(f"/v1/kv/{KEY}?raw").text == "workers: 4\n"


def test_an_invited_machine_has_its_policy_and_can_be_removed_without_a_new_key(visitor: Visitor, cluster: Cluster) -> None:
    page, dialog, server = visitor.page, visitor.page.get_by_role("dialog"), cluster.server
    create(server.api, "policy", Name="web-machines", Rules='service_prefix "web" { policy = "write" }')
    visitor.allow("status of 400")
    open_with(visitor, cluster.alice, "dc1/now")
    visitor.click("Access")
    visitor.click("Tokens")
    expect(page.get_by_role("row", name="invitation for servers")).to_contain_text("invitation for servers: full control")
    visitor.click("Nodes")
    visitor.click("Members")
    expect(page.get_by_role("search").get_by_role("button")).to_have_count(0)
    visitor.click("Invite …")
    for label, bad, said, good in (("Number", "one", "Uses", "2"), ("Policies", "global-management", "only rules for", "web-machines")):
        dialog.get_by_label(label).fill(bad)
        visitor.click("Create invitation")
        expect(dialog.get_by_role("alert")).to_contain_text(said)
        dialog.get_by_label(label).fill(good)
    dialog.get_by_label("Invite servers").check()
    expect(dialog).to_contain_text("gives full control of the cluster")
    check_appearance(visitor)
    dialog.get_by_label("Invite servers").uncheck()
    visitor.click("Create invitation")
    expect(dialog).to_contain_text("will not be shown again")
    check_appearance(visitor)
    invitation, command = dialog.locator("pre").all_inner_texts()
    visitor.click("Close")
    expect(page.locator("body")).not_to_contain_text(invitation)

    (cluster.site.directory / "work/invite").write_text(invitation)
    web = cluster.site.machine("web-1").start(*arguments(command), '-hcl=service { name = "web" }')
    eventually(lambda: server.dns.addresses("web.service.consul") == [web.host], SOON_S)
    expect(rows(visitor, "Members", "web-1")).to_contain_text(re.compile("alive.*client.*web-machines"), timeout=SOON_MS)
    made = rows(visitor, "Invitations", "web-machines")
    expect(made).to_contain_text("1 of 2", timeout=SOON_MS)
    check_appearance(visitor)
    visitor.click(made.get_by_role("button"))
    visitor.click("Revoke invitation")
    expect(made).to_have_count(0)
    assert "web-machines" not in server.api.get("/v1/acl/invitations").text

    epoch = server.api.get("/v1/operator/secrets").json()["Epoch"]
    visitor.click(rows(visitor, "Members", "web-1").get_by_role("button"))
    dialog.get_by_label("Do not rotate the gossip key").check()
    dialog.get_by_label("Also revoke its invitation").check()
    dialog.get_by_role("textbox").fill("web-1")
    visitor.click("Remove web-1")
    expect(dialog).to_contain_text(re.compile("Removed web-1.*still has the gossip key.*No invitation was revoked.*these services: web"))
    assert server.api.get("/v1/operator/secrets").json()["Epoch"] == epoch
    web.kill()


def test_a_machine_that_is_removed_while_it_runs_gets_no_secret(visitor: Visitor, cluster: Cluster) -> None:
    site, server, desk = cluster.site, cluster.server, cluster.desk
    dialog, before = visitor.page.get_by_role("dialog"), secrets_in(site.directory / "work/secrets")
    old_invitation = (site.directory / "work/secrets/invite").read_text().strip()
    open_with(visitor, cluster.alice)
    expect(rows(visitor, "Secrets", "at least")).to_have_count(3)
    visitor.click(rows(visitor, "Members", server.name).get_by_role("button"))
    expect(dialog).to_contain_text("cannot remove itself")
    expect(dialog.get_by_role("button", name="Remove")).to_have_count(0)
    visitor.click("Close")

    visitor.click(rows(visitor, "Members", "desk").get_by_role("button"))
    dialog.get_by_label("Also revoke its invitation").check()
    expect(dialog.get_by_role("button", name="Remove desk")).to_be_disabled()
    dialog.get_by_role("textbox").fill("desk")
    check_appearance(visitor)
    with visitor.page.expect_response("**/force-leave/desk", timeout=SOON_MS):
        visitor.click("Remove desk")
        expect(dialog).to_contain_text("Revoked its invitation", timeout=SOON_MS)
        visitor.click("Close")
    assert server.api.get("/v1/operator/secrets").json()["Dates"]["GossipKey"], "the key has changed"
    eventually(lambda: {each["Name"]: each["Status"] for each in server.api.get("/v1/agent/members").json()}["desk"] == LEFT, SOON_S)
    expect(rows(visitor, "Members", "desk")).to_have_count(0)
    expect(rows(visitor, "Secrets", "Gossip key")).to_contain_text(re.compile(r"key\d+ (s|min)No rotation"), timeout=SOON_MS)
    expect(rows(visitor, "Backups", "current members and secrets. Restoring requires the backup key")).to_have_count(3, timeout=SOON_MS)
    assert re.search(r"gossip key: 2.*\n.*authority: none since 2", server.cli("rotate", "status"))
    backups = server.api.get("/v1/operator/secrets").json()["Backups"]
    assert {each["SealedTo"] for each in backups["Servers"]} == {backups["Key"]}

    server.cli("secrets", "export", "secrets")
    present = secrets_in(site.directory / "work/secrets")
    eventually(lambda: "it was removed" in desk.api.get("/v1/console/status", within_s=15).text, SOON_S, "it has asked, and was refused")
    assert "gossip key" in found_on(desk.data, before) & found_on(server.data, present)
    assert found_on(desk.data, present) == set()
    desk.destroy()
    assert "revoked" in desk.start(f"-invite={old_invitation}").refusal()


def test_a_token_gets_only_the_sections_and_buttons_of_its_permissions(visitor: Visitor, cluster: Cluster) -> None:
    main, api = visitor.page.locator("main"), cluster.server.api
    for name, rules, tables, buttons in (
        ("auditors", 'acl = "read"', ["Members", "Invitations"], set()),
        ("inviters", 'acl = "write"', ["Members", "Invitations"], {"Invite …", "Revoke …"}),
        ("keepers", 'keyring = "write"', ["Secrets", "Backups"], set()),
    ):
        create(api, "policy", Name=name, Rules=rules)
        open_with(visitor, create(api, "token", Policies=[{"Name": name}])["SecretID"])
        expect(main).to_contain_text("This requires a token with")
        assert [each.get_attribute("aria-label") for each in main.get_by_role("table").all()] == tables
        eventually(lambda wanted=buttons: set(main.get_by_role("button").all_inner_texts()) == wanted, SOON_S)


def test_many_members_a_change_that_waits_bad_backups_and_no_answer(visitor: Visitor, cluster: Cluster) -> None:
    """The browser gets altered answers."""
    page, api = visitor.page, cluster.server.api
    status, node = api.get("/v1/operator/secrets").json(), api.get("/v1/acl/nodes").json()[0]
    good = status["Backups"]["Servers"][0] | {"Current": True, "SaveTime": status["Dates"]["First"]}
    faults = ({"Saves": False}, {"SaveTime": None}, {"Current": False}, {"Failing": True})
    status["Backups"]["Servers"] = [good | fault | {"Node": f"server-{number}"} for number, fault in enumerate(faults)]
    status["Authority"] |= {"Step": 1, "Waiting": [{"Node": "server-9", "Server": True, "Alive": False}]}
    status["Dates"]["First"] = None
    nodes = [node | {"Node": f"app-{number}", "Server": False, "State": "alive"} for number in range(5000)]
    nodes[-1]["State"] = "failed"
    page.route("**/v1/operator/secrets", lambda route: route.fulfill(json=status))
    page.route("**/v1/acl/nodes", lambda route: route.fulfill(json=nodes))
    open_with(visitor, cluster.alice)
    expect(rows(visitor, "Backups").locator(".state")).to_have_text(["no", "no", "outdated", "unknown"])
    expect(rows(visitor, "Secrets", "Certificate authority")).to_contain_text(re.compile("unknown.*Step 1 of 2.*Not running: server-9"))
    expect(rows(visitor, "Members").first).to_contain_text("app-4999")
    visitor.click(page.get_by_role("button", name="Next 20"))
    expect(page.get_by_text("21 to 40 of 5,000")).to_be_visible()
    page.get_by_role("searchbox").fill("app-4321")
    expect(rows(visitor, "Members")).to_have_count(1)
    check_appearance(visitor)

    visitor.allow("status of 500")
    page.route("**/v1/operator/secrets", lambda route: route.fulfill(status=500, body="No cluster leader"))
    expect(page.get_by_text("The current state is unknown")).to_have_count(2, timeout=SOON_MS)
    expect(rows(visitor, "Backups")).to_have_count(0)
