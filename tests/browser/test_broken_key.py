"""One story through single sign-on, the history of keys and gRPC, with real counterparts, with an agent of the last release."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import BrowserContext, expect

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.consul import running_consul
from tests.support.oidc_provider import running_provider
from tests.support.waiting import eventually

from ..interop.access.agents import ACL, ROOT
from ..interop.backup.snapshots import ask, consul_snapshot
from ..interop.grpc_programs.programs import node_program, pointed, running
from ..process.admission.secrets import init, token_in
from ..process.deploy.previous import LAST, NoHistory, commit_of, prepared_version
from .conftest import HOST, visiting
from .people import admit_operators, as_stranger, log_in, secret_of, token_of
from .tokens import create

KEY = "config/shop.yaml"
GOOD = "workers: 4\ndatabase: db-1:5432\n"
BROKEN = "workers: 4\ndatabase: db-1:5423\n"
OPERATORS = {name: {"email": f"{name}@example.org", "email_verified": True, "groups": ["ops"]} for name in ("ada", "max")}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """From ``rostra init``: a server, a client with the console, and a client of the last release."""
    try:
        released = prepared_version(commit_of(LAST))
    except NoHistory as reason:
        pytest.skip(str(reason))
    with site_in(tmp_path, "-retry-interval=1s") as site:
        server, client, old = (site.machine(name) for name in ("server", "client", "old"))
        secrets = init(site, "secrets", f"-servers={server.host}:{site.admission_port}")
        site.token = token_in(secrets)
        server.start(f"-init-from={secrets}/cluster.json", "-bootstrap-expect=1").serves()
        client.start(f"-invite-file={secrets}/invite", "-ui")
        present, site.program = site.program, released
        old.start(f"-invite={(secrets / 'invite').read_text().strip()}")
        site.program = present
        client.serves()
        old.serves()
        yield site


def read(machine: Machine) -> str:
    return machine.api.get(f"/v1/kv/{KEY}?raw").text


@pytest.mark.interop("consul")
@pytest.mark.timeout(600)
def test_a_person_logs_in_finds_who_broke_a_key_and_restores_it(tabs: BrowserContext, site: Site, tmp_path: Path) -> None:
    server, client, old = site.machines
    assert f"rostra.{LAST}" in old.api.get("/v1/agent/self").text
    with (
        running_provider([f"http://{client.api.address}/ui/oidc/callback"], OPERATORS, host=HOST) as provider,
        visiting(tabs, client.api.address) as visitor,
    ):
        admit_operators(server.api, provider)
        server.cli("kv", "history", "enable", "config/")
        server.cli("kv", "put", KEY, GOOD)
        shop = create(server.api, "token", Policies=[{"Name": "config"}])
        program = pointed(node_program(tmp_path / "nodejs"), f"{client.host}:{site.ports.grpc}", shop["SecretID"])
        with running(program, tmp_path, "key", KEY) as watcher:

            def has_seen(*values: str) -> None:
                wanted = [value.splitlines()[1] for value in values]
                eventually(lambda: [line for line in watcher.lines if "database" in line] == wanted, SOON_S, "the Node.js program has them")
                eventually(lambda: read(old) == values[-1], SOON_S, "the old agent has the value")

            has_seen(GOOD)
            colleague = f"-token={token_of('max', provider, server.api)}"
            old.cli("kv", "put", colleague, KEY, BROKEN)
            old.cli("logout", colleague)
            has_seen(GOOD, BROKEN)

            page = as_stranger(visitor, provider).page
            visitor.open("dc1/kv/")
            log_in(visitor, "ada")
            visitor.click("config/")
            visitor.click("shop.yaml")
            rows = page.get_by_role("table", name="Versions").locator("tbody tr")
            expect(rows).to_have_count(2)
            expect(rows.first).to_contain_text("max@example.org")
            visitor.click(rows.first.get_by_role("button", name="Diff"))
            expect(page.get_by_role("dialog").locator("del, ins")).to_have_text(["- database: db-1:5432\n", "+ database: db-1:5423\n"])
            visitor.click("Close")
            visitor.click("Restore …")
            visitor.click("Save 1 line")
            expect(rows).to_contain_text(["ada@example.org", "max@example.org", ""])
            has_seen(GOOD, BROKEN, GOOD)
        secret = secret_of(visitor)

    # The old agent knows the person's token, still takes registrations, and was a member all the time.
    assert [old.api.get(f"/v1/kv/{key}", headers={"X-Consul-Token": secret}).status_code for key in (KEY, "serves")] == [200, 403]
    assert old.api.put("/v1/agent/service/register", {"Name": "shop", "Port": 80}).is_success
    eventually(lambda: old.dns.addresses("shop.service.consul") == [old.host], SOON_S)
    health = next(check for check in server.api.get("/v1/health/node/old").json() if check["CheckID"] == "serfHealth")
    assert (health["Status"], health["ModifyIndex"]) == ("passing", health["CreateIndex"])

    file = tmp_path / "cluster.snap"
    server.cli("snapshot", "save", "-plain", str(file))
    with running_consul("-dev", ACL, token=ROOT) as consul:
        consul_snapshot(consul, "restore", file)
        assert ask(consul, f"/v1/kv/{KEY}?raw", method="GET", token=secret) == GOOD.encode()
