"""The commands that show what is going on, mostly against a secure server of five processes and a client agent."""

import json

import pytest

from tests.support.waiting import eventually

from .harness.deployment import FIVE
from .harness.machines import servers_in, site_in, started

pytestmark = pytest.mark.process

LIMIT_S = 60.0
MANY = 10_000
BATCH = 50
LISTS = (("sessions",), ("checks",), ("maint", "-all"))


@pytest.fixture
def site(tmp_path):
    with site_in(tmp_path) as site:
        server = site.first("server", "-full-gateway", roles=FIVE)
        site.machine("app").start(f"-invite={server.invite()}").serves()
        yield site


def rows(machine, *words):
    return json.loads(machine.cli(*words, "-format=json"))["rows"]


def put(machine, path, body=None):
    return machine.api.put(f"/v1/{path}", body).raise_for_status()


def token(machine, name, rules):
    put(machine, "acl/policy", {"Name": name, "Rules": rules})
    return put(machine, "acl/token", {"Policies": [{"Name": name}]}).json()


def test_a_drained_node_is_visible_everywhere_stays_well_and_keeps_its_lock(site):
    server, app = site["server"], site["app"]
    assert [rows(server, *words) for words in LISTS] == [[], [], []]
    put(app, "agent/service/register", {"Name": "web", "Check": {"TTL": "1h", "Status": "warning"}})
    session = put(app, "session/create", {"Name": "web leader", "TTL": "1h"}).json()["ID"]
    assert put(app, f"kv/web/leader?acquire={session}").json()
    server.cli("maint", "-node=app", "-enable", "-reason=new disk")

    eventually(lambda: rows(server, "maint", "-all") == [{"node": "app", "service": "", "instance": "", "reason": "new disk"}], LIMIT_S)
    assert [(row["state"], row["node"], row["instance"]) for row in rows(server, "checks")] == [("warning", "app", "web")]
    (holder,) = rows(server, "sessions")
    assert (holder["id"], holder["node"], [lock["key"] for lock in holder["locks"]]) == (session, "app", ["web/leader"])
    eventually(lambda: app.run("status").returncode == 0, LIMIT_S)
    heading, _, _, first, *_ = app.cli("status").splitlines()
    assert (heading, first.split()[:2], '"new disk"' in first) == ("app in dc1 is well.", ["maintenance", "passing"], True)
    assert "maintenance" not in server.run("status").stdout

    blind = token(server, "blind", 'node "server" { policy = "read" }')["SecretID"]
    for words in LISTS:
        for secret in (blind, "anonymous"):
            done = server.run(*words, f"-token={secret}")
            assert (done.returncode, done.stdout, "may be hidden" in done.stderr) == (1, "", True), done
    without_keys = token(server, "without-keys", 'session_prefix "" { policy = "read" }')["SecretID"]
    assert server.cli("sessions", f"-token={without_keys}").endswith("(none visible)\n")

    server.kill()
    for words in LISTS:
        done = app.run(*words)
        assert (done.returncode, done.stdout) == (1, ""), done
        stale = app.run(*words, "-stale")
        assert stale.returncode == 1 or "may be old" in stale.stderr, stale


def test_explain_warns_of_an_alias_and_of_the_loopback_address_of_another_node(site):
    server, app = site["server"], site["app"]
    for name, address in {"named": "app-1", "inner": "app.node.consul", "local": "127.0.0.1", "good": "10.0.0.1"}.items():
        put(app, "agent/service/register", {"Name": name, "Address": address, "Port": 80})

    def warning(machine, name):
        return eventually(lambda: (done := machine.run("explain", name)).returncode == 0 and done, LIMIT_S).stderr

    for machine in (server, app):
        assert "only an alias (CNAME) to app-1," in warning(machine, "named")
        assert warning(machine, "inner") == warning(machine, "good") == ""
    assert "loopback address for local on app (127.0.0.1)" in warning(server, "local.service.consul")
    assert warning(app, "local") == ""


def test_a_deleted_application_token_makes_only_its_own_node_unhealthy(site):
    server, app = site["server"], site["app"]
    granted = token(server, "web", 'service "web" { policy = "write" }')
    app.cli("services", "register", "-name=web", f"-token={granted['SecretID']}")
    server.cli("acl", "token", "delete", f"-id={granted['AccessorID']}")
    eventually(lambda: "elsewhere" in (done := server.run("status")).stdout and done.returncode == 0, LIMIT_S)
    assert app.run("status").stdout.startswith("app in dc1 is not well.")


def test_the_status_does_not_advise_removing_a_wiped_server_that_rejoins(tmp_path):
    def servers():
        verdicts = site["s1"].api.get("/v1/console/status").json()["verdicts"]
        return next(each for each in verdicts if each["subject"] == "servers")

    with started(servers_in(tmp_path, network="127.0.148")) as site:
        site.wait_for_voters(3)
        site["s3"].destroy()
        eventually(lambda: "force-leave" in servers()["advice"], LIMIT_S)
        site["s3"].start()
        verdict = eventually(lambda: "rejoined with a new ID" in (found := servers())["text"] and found, LIMIT_S)
        assert (verdict["advice"].startswith("Wait while s3 rejoins"), "force-leave" in verdict["advice"]) == (True, False)
        eventually(lambda: servers()["state"] == "passing", 2 * LIMIT_S)


def test_each_list_has_ten_thousand_rows(site):
    server = site["server"]
    for start in range(0, MANY, BATCH):
        checks = [
            {"Node": f"n{start}", "CheckID": f"{kind}{number}", "Name": "c", "ServiceID": f"i{number}", "Status": "critical"}
            for number in range(start, start + BATCH)
            for kind in ("http:", "_service_maintenance:i")
        ]
        put(server, "catalog/register", {"Node": f"n{start}", "Address": "10.0.0.1"})
        services = [{"ID": f"i{number}", "Service": f"s{number}"} for number in range(start, start + BATCH)]
        put(server, "txn", [{"Service": {"Verb": "set", "Node": f"n{start}", "Service": each}} for each in services])
        put(server, "catalog/register", {"Node": f"n{start}", "Address": "10.0.0.1", "Checks": checks})
        session = put(server, "session/create").json()["ID"]
        put(server, "txn", [{"KV": {"Verb": "lock", "Key": f"locks/{each['ID']}", "Session": session}} for each in services])
    for words in LISTS:
        assert len(set(site["app"].cli(*words).splitlines())) == MANY + 1
    assert all(len(row["locks"]) == BATCH for row in rows(server, "sessions"))
