"""``rostra rotate token NAME`` in a secure cluster, with real processes."""

import re
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from rostra.common.model.token_replacement import sync_secret
from tests.process.deploy.previous import LAST, NoHistory, commit_of, prepared_version
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.process.harness.program import prepared_rostra
from tests.support.waiting import eventually

from .replicas import serves, start_replica

FIVE = ("gossip", "consensus", "catalog", "dns", "gateway")
pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with site_in(tmp_path_factory.mktemp("site")) as site:
        site.first("first", "-hcl=full_gateway = true", roles=FIVE)
        site.machine("second").start("-server", f"-invite={site['first'].invite(Server=True)}").serves()
        site.machine("client").start(f"-invite={site['first'].invite()}").serves()
        yield site


class Application:
    """A grant for the service ``name``. Its requests use ``token``."""

    def __init__(self, agent, name):
        self.agent, self.name = agent, name
        agent.cli("grant", name, "-program=service", f"-for={name}", f"-addr=http://{agent.http}")
        self.file = agent.site.directory / "work" / f"{name}.env"
        self.token = self.in_file

    @property
    def in_file(self):
        (secret,) = re.findall("^export CONSUL_HTTP_TOKEN=(.*)", self.file.read_text(), re.MULTILINE)
        return secret

    def ask(self, method, path, body=None, token="", agent=None):
        return (agent or self.agent).api.ask(method, path, body, headers={"X-Consul-Token": token or self.token})

    def register(self, number, check, agent=None):
        body = {"ID": f"{self.name}-{number}", "Name": self.name, "Address": f"10.0.0.{number}", "Check": {"Status": "passing", **check}}
        self.ask("PUT", "/v1/agent/service/register", body, agent=agent).raise_for_status()

    def beat(self, number, token="", agent=None):
        return self.ask("PUT", f"/v1/agent/check/pass/service:{self.name}-{number}", token=token, agent=agent).status_code

    def rotate(self, *flags):
        return self.agent.run("rotate", "token", self.name, *flags)

    def in_dns(self):
        addresses = self.agent.site["first"].dns.addresses(f"{self.name}.service.consul", tcp=True, within_s=SOON_S)
        return {int(each.rpartition(".")[2]) for each in addresses}

    def has_in_dns(self, *numbers):
        eventually(lambda: self.in_dns() == set(numbers), SOON_S, f"DNS has {numbers}")

    @contextmanager
    def stays_in_dns(self, *numbers):
        self.has_in_dns(*numbers)
        done, seen = threading.Event(), []

        def poll():
            while not done.wait(0.05):
                seen.append(self.in_dns())

        poller = threading.Thread(target=poll)
        poller.start()
        try:
            yield
            assert poller.is_alive()
        finally:
            done.set()
            poller.join()
        assert {frozenset(each) for each in seen} == {frozenset(numbers)}


@contextmanager
def health_endpoint():
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(server.status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.status, server.check = 200, {"HTTP": f"http://127.0.0.1:{server.server_port}/", "Interval": "1s", "Timeout": "30s"}
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_instances_stay_in_dns_and_keep_their_true_health(site):
    first, client = site["first"], site["client"]
    shop = Application(client, "shop")
    old = shop.token
    first.cli("acl", "policy", "create", "-name=extra", '-rules=key "extra" { policy = "write" }')
    first.cli("acl", "token", "update", "-name=shop", "-append-policy-name=extra")
    with health_endpoint() as endpoint:
        shop.register(1, endpoint.check)  # by a script, once
        shop.register(2, {"TTL": "1h"})  # will only send heartbeats with the new token
        shop.register(3, {"TTL": "1h"})  # will register again
        shop.register(4, endpoint.check, first)
        lock = shop.ask("PUT", "/v1/session/create", {"TTL": "1h"}).json()["ID"]
        assert shop.ask("PUT", f"/v1/session/renew/{lock}").is_success

        with shop.stays_in_dns(1, 2, 3, 4):
            before = shop.file.read_text()
            done = shop.rotate()
            assert done.returncode == 0, done.stderr
            new = shop.in_file
            assert new not in (old + done.stdout + shop.ask("GET", "/v1/acl/token/self").text)
            assert shop.ask("PUT", "/v1/kv/extra", "x", token=new).is_success

            shop.file.write_text(before)  # as after an interruption
            assert "still has the old token" in shop.rotate("-finish").stderr
            assert (shop.rotate().returncode, shop.in_file) == (0, new)
            assert new in first.cli("acl", "token", "read", "-name=shop")
            assert "2 tokens have the name" in first.run("acl", "token", "delete", "-name=shop").stderr

            refused = shop.rotate("-finish")
            assert refused.returncode == 1
            assert re.findall(r"^  \w+ (\S+) on client: fails", refused.stderr, re.MULTILINE) == [lock, "shop-2", "shop-3"], refused.stderr
            assert shop.beat(2) == 200

            shop.token = new
            assert shop.beat(2) == 200
            shop.register(3, {"TTL": "1h"})
            assert shop.ask("PUT", f"/v1/session/renew/{lock}").is_success
            finished = site["second"].cli("rotate", "token", "shop", "-finish")
            assert re.findall(r"instance (.*)", finished) == ["shop-1 on client", "shop-2 on client", "shop-4 on first"]
            assert "Nothing to finish" in shop.rotate("-finish").stdout

            for secret in (old, sync_secret(old, ""), sync_secret(old, old), sync_secret(old, site.token)):
                assert shop.beat(2, secret) == 403
                body = {"Node": "client", "Address": client.host, "SkipNodeUpdate": True, "Service": {"ID": "rogue", "Service": "shop"}}
                assert shop.ask("PUT", "/v1/catalog/register", body, token=secret, agent=first).status_code == 403

            assert shop.rotate().returncode == 0  # a second replacement
            shop.token = shop.in_file
            assert (shop.beat(2), shop.beat(3), shop.ask("PUT", f"/v1/session/renew/{lock}").status_code) == (200, 200, 200)
            assert shop.rotate("-finish").returncode == 0

        endpoint.status = 500
        shop.has_in_dns(2, 3)
        endpoint.status = 200
        shop.has_in_dns(1, 2, 3, 4)

        client.cli("leave")  # the catalog forgets its instances
        client.process.wait(SOON_S)
        shop.has_in_dns(4)
        client.start().serves()
        assert (shop.beat(2), shop.beat(3)) == (200, 200)
        shop.has_in_dns(1, 2, 3, 4)
        assert client.api.get("/v1/agent/refused").json() == []
        endpoint.status = 500
        shop.has_in_dns(2, 3)

    deleted = first.run("acl", "token", "delete", "-name=shop")
    assert deleted.returncode == 0
    assert sorted(re.findall(r"instance (\S+) on", deleted.stderr)) == ["shop-1", "shop-2", "shop-3", "shop-4"], deleted.stderr
    client.cli("leave")
    client.process.wait(SOON_S)
    client.start().serves()
    eventually(lambda: len(client.api.get("/v1/agent/refused").json()) == 3, SOON_S, "the last token took its predecessors along")


def test_the_servers_end_the_old_token_at_the_stated_time(site):
    timed = Application(site["client"], "timed")
    timed.register(1, {"TTL": "1h"})
    assert "need the new token before then" in timed.rotate("-finish-in=1h").stderr
    until = timed.rotate().stdout.partition("still works")[2]
    again = timed.rotate("-finish-in=2h")
    assert (again.returncode, "cannot be extended" in again.stderr, "until" in until, again.stdout.endswith(until)) == (0, True, True, True)
    with timed.stays_in_dns(1):
        assert timed.beat(1) == 200
        assert "still works until" in timed.rotate("-finish-in=2s").stdout
        eventually(lambda: timed.beat(1) == 403, SOON_S)
        assert timed.beat(1, timed.in_file) == 200
    site["first"].api.put("/v1/catalog/deregister", {"Node": "client", "ServiceID": "timed-1"}).raise_for_status()
    timed.ask("PUT", "/v1/agent/check/fail/service:timed-1", token=timed.in_file).raise_for_status()
    assert timed.beat(1, timed.in_file) == 200
    site["client"].kill()
    site["client"].start().serves()
    timed.has_in_dns(1)


def test_a_silent_agent_is_unknown_and_does_not_block_a_deletion(site):
    first, client = site["first"], site["client"]
    quiet = Application(first, "quiet")
    quiet.register(1, {"TTL": "1h"}, client)
    quiet.has_in_dns(1)
    assert quiet.rotate().returncode == 0
    client.pause()
    try:
        refused = quiet.rotate("-finish")
        assert "instance quiet-1 on client: unknown" in refused.stderr
        deleted = first.run(*refused.stderr.split("anyway: rostra ")[1].split())
        assert (deleted.returncode, "instance quiet-1 on client: unknown" in deleted.stderr) == (0, True)
    finally:
        client.resume()
    first.sees(client="alive")
    client.serves()


def test_an_expired_check_names_the_deleted_token(site):
    first = site["first"]
    gone = Application(site["client"], "gone")
    gone.register(1, {"TTL": "20s"})
    assert gone.beat(1) == 200
    assert "instance gone-1 on client: fails without the token" in first.run("acl", "token", "delete", "-name=gone").stderr
    eventually(lambda: "the ACL token of its heartbeats was deleted" in first.run("explain", "gone").stdout, 20 + SOON_S)


def test_an_instance_without_an_agent_needs_the_token_of_its_heartbeats(site):
    first = site["first"]
    replica = start_replica(site, "edge", first, f"-invite={first.invite(Edge=True)}")
    serves(replica, first)
    free = Application(replica, "free")
    free.register(1, {"TTL": "1h"})
    with free.stays_in_dns(1):
        assert free.rotate().returncode == 0
        assert "instance free-1 on agentless: fails without the token" in free.rotate("-finish").stderr
        free.token = free.in_file
        assert free.beat(1) == 200
        assert free.rotate("-finish").returncode == 0
        assert free.beat(1) == 200
    free.register(1, {"TTL": "10s"})
    assert "instance free-1 on agentless" in first.run("acl", "token", "delete", "-name=free").stderr
    eventually(lambda: "the ACL token of its heartbeats was deleted" in first.run("explain", "free").stdout, 15 + SOON_S)


def test_an_instance_that_was_written_to_the_catalog_depends_on_no_token(site):
    first = site["first"]
    bare = site.machine("bare").start(f"-invite={first.invite()}", roles=("gossip", "dns", "gateway"))
    eventually(lambda: "serfHealth" in first.api.get("/v1/health/node/bare").text, SOON_S)
    plain = Application(first, "plain")
    body = {"Node": "bare", "Address": bare.host, "SkipNodeUpdate": True, "Service": {"Service": "plain", "Address": "10.0.0.1"}}
    plain.ask("PUT", "/v1/catalog/register", body).raise_for_status()
    with plain.stays_in_dns(1):
        assert plain.rotate().returncode == 0
        first.cli("rotate", "token", "plain", "-finish")
    bare.kill()


def test_the_last_release_is_refused_as_a_server_and_unknown_as_a_client(tmp_path):
    try:
        old = prepared_version(commit_of(LAST))
    except NoHistory as reason:
        pytest.skip(str(reason))
    with site_in(tmp_path) as site:
        site.network, site.program = "127.0.34", old
        first = site.first("first")
        second = site.machine("second").start(f"-invite={first.invite(Server=True)}", program=prepared_rostra()).serves()
        client = site.machine("client").start(f"-invite={first.invite()}", program=old).serves()
        shop = Application(second, "shop")
        site.program = prepared_rostra()
        shop.register(1, {"TTL": "1h"}, client)
        for agent in (first, second):
            done = agent.run("rotate", "token", "shop")
            assert (done.returncode, shop.in_file, "requires rostra 0.13" in done.stderr) == (1, shop.token, True), done.stderr
        assert first.cli("acl", "token", "list").count("Granted to shop") == 1

        first.stop().start().serves()
        eventually(lambda: shop.rotate().returncode == 0, SOON_S)
        assert "instance shop-1 on client: unknown" in shop.rotate("-finish").stderr
        assert shop.beat(1, shop.in_file, client) == 200
        client.stop().start(program=prepared_rostra()).serves()
        assert shop.beat(1, shop.in_file, client) == 200
        shop.has_in_dns(1)
        second.cli("rotate", "token", "shop", "-finish")
