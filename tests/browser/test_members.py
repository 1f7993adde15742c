"""In a secure cluster, Remove does what ``rostra node remove`` does."""

from pathlib import Path

from playwright.sync_api import BrowserContext, expect

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

from ..process.admission.replicas import exits_as_removed, serves, start_replica
from .conftest import visiting


def test_a_removed_node_is_no_member_and_its_gossip_key_is_changed(tabs: BrowserContext, tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        server = site.first("server", "-ui")
        desk = site.machine("desk").start(f"-invite={server.invite()}").serves()
        desk.api.put("/v1/agent/service/register", {"Name": "mail"}).raise_for_status()
        eventually(lambda: server.api.get("/v1/catalog/service/mail").json(), SOON_S)
        desk.kill()
        rules = 'operator = "write"\nkeyring = "write"\nnode_prefix "" { policy = "write" }'
        server.api.put("/v1/acl/policy", {"Name": "operators", "Rules": rules}).raise_for_status()
        narrow = server.api.put("/v1/acl/token", {"Policies": [{"Name": "operators"}]}).json()["SecretID"]

        def gossip_keys() -> set[str]:
            return {key for pool in server.api.get("/v1/operator/keyring").json() for key in pool["Keys"]}

        before = gossip_keys()
        eventually(lambda: server.api.get("/v1/health/state/critical").json(), SOON_S, "desk has failed")
        with visiting(tabs, server.api.address) as visitor:
            page, dialog = visitor.page, visitor.page.get_by_role("dialog")

            def open_with(token: str) -> None:
                page.evaluate("token => sessionStorage.setItem('rostra.token', token)", token)
                with page.expect_response("**/acl/authorize*"):
                    visitor.open("dc1/nodes/desk")

            visitor.open()
            open_with(narrow)
            expect(page.get_by_role("heading", level=1)).to_contain_text("failed")
            expect(page.get_by_role("button", name="Remove …")).to_have_count(0)

            open_with(site.token)
            visitor.click("Remove …")
            expect(dialog).to_contain_text("will need an invitation to rejoin")
            expect(dialog).to_contain_text("The gossip key will be rotated")
            visitor.click("Remove desk")
            expect(dialog).to_contain_text("Rotated the gossip key on 1 node.", timeout=SOON_S * 1000)
            expect(dialog.get_by_role("listitem")).to_contain_text(["rostra invite revoke ", "tokens for these services: mail."])
            visitor.check_accessibility()
            visitor.click("Close")
            expect(page.get_by_role("heading", level=1)).to_have_text("Nodes")

        assert [each["Node"] for each in server.api.get("/v1/acl/nodes").json()] == ["server"]
        assert before.isdisjoint(gossip_keys())


def gossip_keys(server):
    return [list(pool["Keys"]) for pool in server.api.get("/v1/operator/keyring").json()]


def test_a_replica_is_shown_below_the_nodes_and_its_removal_changes_no_key(tabs, tmp_path):
    with site_in(tmp_path) as site:
        server = site.first("server", "-ui")
        replica = start_replica(site, "dns", server, f"-invite={server.invite(Edge=True)}")
        name, before = serves(replica, server), gossip_keys(server)
        with visiting(tabs, server.api.address) as visitor:
            page, dialog = visitor.page, visitor.page.get_by_role("dialog")
            visitor.open()
            page.evaluate("token => sessionStorage.setItem('rostra.token', token)", site.token)
            visitor.open("dc1/nodes")
            expect(page.get_by_role("table", name="Replicas").locator("tbody tr", has_text=name)).to_contain_text("reporting")
            visitor.check_accessibility()
            visitor.open("dc1/members")
            expect(page.get_by_role("table", name="Invitations")).to_contain_text("replicas")
            page.locator("tr", has_text=name).get_by_role("button", name="Remove …").click()
            dialog.get_by_role("textbox").fill(name)
            visitor.click(f"Remove {name}")
            expect(dialog.get_by_role("status")).to_contain_text("no rotation is needed")
        exits_as_removed(replica)
        assert gossip_keys(server) == before
