"""A link between two secure clusters in the console, in the status and in the metrics."""

from playwright.sync_api import expect

from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

from ..process.links.clusters import pair_in
from .conftest import HOST, visiting

PAGES = {
    "now": "web",
    "changes": "web",
    "services": "web",
    "services/web": "host-1",
    "nodes": "host-1",
    "nodes/host-1": "web",
    "cluster": "west is a linked cluster",
}


def test_the_console_offers_a_link_as_a_datacenter_and_shows_its_state(tabs, tmp_path):
    with pair_in(tmp_path) as pair:
        reader, server = pair.reader, pair.reader.first
        client = reader.site.machine("c1", host=HOST).start(f"-invite-file={reader.secrets}/invite", "-ui").serves()
        pair.link()
        reader.put("/v1/links/inbound/north", {"Policies": [reader.policy("nodes", 'node_prefix "" { policy = "read" }')]})

        def metrics() -> str:
            return server.api.get("/v1/agent/metrics?format=prometheus").raise_for_status().text

        def warns(machine) -> bool:
            return "(affected: west)" in machine.api.get("/v1/console/status").raise_for_status().text

        eventually(lambda: 'rostra_datacenter_up{datacenter="west"} 1' in metrics(), SOON_S, "the link is up")
        with visiting(tabs, client.api.address) as visitor:
            page = visitor.page
            visitor.open("setting")
            page.evaluate("token => sessionStorage.setItem('rostra.token', token)", reader.site.token)
            visitor.open("east/cluster")
            rows = page.get_by_role("table", name="Links").get_by_role("row")
            expect(rows.filter(has_text="west")).to_contain_text("up")
            expect(rows.filter(has_text="north")).to_contain_text("Policies: nodes")
            visitor.check_accessibility()

            page.get_by_label("Datacenter").select_option("west")
            expect(page.locator("header")).to_contain_text("linked cluster, read-only")
            expect(page.locator("header nav a")).to_have_text(["Overview", "Services", "Nodes", "Cluster"])
            for path, text in PAGES.items():
                visitor.open(f"west/{path}")
                expect(page.locator("main")).to_contain_text(text)
                expect(page.locator("main")).not_to_contain_text("billing")

            visitor.open("east/cluster")
            pair.provider.first.api.ask("DELETE", "/v1/links/inbound/east").raise_for_status()
            eventually(lambda: warns(client), SOON_S, "gossip brings the warning")
            expect(rows.filter(has_text="west")).to_contain_text("refused")
        assert "Last error for west: refused" in server.api.get("/v1/console/status").text
        assert 'rostra_datacenter_up{datacenter="west"} 0' in metrics()
        server.api.ask("DELETE", "/v1/links/outbound/west").raise_for_status()
        eventually(lambda: not warns(client) and 'datacenter="west"' not in metrics(), SOON_S, "the warning and the metrics end")
