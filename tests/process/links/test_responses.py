"""Aliases and failover across a link."""

from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

from .clusters import RULES, WEB_ADDRESS


def test_the_target_of_an_alias_resolves_as_a_direct_query_does(pair):
    def last_record(name):
        return str(pair.reader.first.dns.ask(name, "A").answer[-1][0])

    pair.link()
    pair.reader.register("web-db", "db", "192.0.2.1")
    pair.provider.register("web-db")
    pair.reader.register("moved", "moved", "web-db.service.west.consul")
    pair.provider.register("web-alias", "alias", "web-db.service.consul")
    eventually(lambda: last_record("moved.service.consul") == WEB_ADDRESS, SOON_S)
    eventually(lambda: last_record("web-alias.service.west.consul") == "192.0.2.1", SOON_S)


def test_a_failover_with_a_narrow_token_is_an_error(pair):
    pair.link()
    reader, token = pair.reader.first, pair.reader.token("narrow", RULES)
    query = {"Name": "web", "Token": token, "Service": {"Service": "web", "Failover": {"Datacenters": ["west"]}}}
    reader.api.ask("POST", "/v1/query", query).raise_for_status()
    assert reader.api.get("/v1/query/web/execute").status_code == 403
    assert reader.dns.code("web.query.consul") == "SERVFAIL"
    assert "Permission denied" in reader.run("query", "execute", "web").stderr


def test_explain_tests_a_name_across_the_link(pair):
    pair.link()
    pair.provider.register("web-explained")
    for arguments in (["web-explained.service.west.consul"], ["-datacenter=west", "web-explained"]):
        said = eventually(lambda arguments=arguments: pair.reader.first.cli("explain", *arguments), SOON_S)
        assert "is in DNS (web-explained.service.west.consul)" in said
