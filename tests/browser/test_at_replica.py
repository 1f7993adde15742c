"""The console at a gateway replica, which has no gossip and no DNS port."""

from playwright.sync_api import expect

from rostra.version import VERSION
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

from .conftest import HOST, visiting


def test_a_replica_offers_only_what_it_can_do(tabs, tmp_path):
    with site_in(tmp_path, '-hcl=gossip_lan { probe_interval = "300ms", probe_timeout = "100ms" }') as site:
        server = site.machine("server").start("-server", "-bootstrap").serves()
        replica = site.machine("edge", host=HOST).start(f"-servers={server.host}:{site.ports.server}", "-ui", roles=["gateway"])
        resolver = site.machine("resolver").start(f"-servers={server.host}:{site.ports.server}", roles=["dns"])
        site.machine("lost").start(f"-retry-join={server.host}:{site.ports.serf_lan}").serves().kill()
        eventually(lambda: '"lost"' in replica.api.get("/v1/health/state/critical").text, SOON_S, "the client has failed")
        with visiting(tabs, replica.api.address) as visitor:
            visitor.open("dc1/nodes/lost")
            visitor.click("Remove …")
            dialog = visitor.page.get_by_role("dialog")
            expect(dialog).to_contain_text("Run this command on an agent in dc1")
            expect(dialog.get_by_role("button", name="Remove lost")).to_have_count(0)
            visitor.open("dc1/services/consul")
            expect(visitor.page.locator("details.dns")).to_contain_text("SRV 1")
            expect(visitor.page.locator("details.dns")).to_contain_text("DNS records:")
            expect(visitor.page.get_by_role("button", name="Copy as")).to_have_text(["Copy as curl"])
            visitor.open("dc1/cluster")
            own = visitor.page.get_by_role("figure").get_by_role("group", name="edge")
            expect(own.get_by_role("listitem")).to_have_text(["gateway running"])
            for name in (server.name, resolver.name):
                expect(visitor.page.get_by_role("figure").get_by_role("group", name=name)).to_contain_text(VERSION)
            expect(visitor.page.get_by_role("row", name="Backups")).to_be_visible()
            expect(visitor.page.get_by_text("gossip is not responding")).to_have_count(0)
            visitor.open("dc1/now")
            expect(visitor.page.get_by_role("heading", name="HTTP API on")).to_have_count(0)
