"""Services in the configuration files of a secure cluster's clients, with real processes."""

from collections.abc import Iterator

import pytest

from rostra.common.admission.invitation import read_invitation
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

SERVICES = '-hcl=services = [{ name = "blog", port = 80, check = { ttl = "1h", status = "passing" } }, { name = "pay", port = 81 }]'


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_in(tmp_path_factory.mktemp("site")) as site:
        site.first("first")
        yield site


def refused(machine: Machine) -> list[str]:
    return [each["ServiceID"] for each in machine.api.get("/v1/agent/refused").json()]


def test_explain_names_a_refused_service_and_the_way_out(site: Site) -> None:
    first = site.machines[0]
    client = site.machine("plain").start(f"-invite={first.invite()}", SERVICES).serves()
    eventually(lambda: refused(client) == ["blog", "pay"], SOON_S)
    done = client.run("explain", "blog")
    summary, _, line, advice = done.stdout.splitlines()
    assert (done.returncode, summary) == (2, "blog: no instance is in DNS")
    assert line.endswith("""instance "blog", from a configuration file: the token lacks permission 'service:write' on "blog\"""")
    assert "acl.tokens.config_file_service_registration" in advice
    assert "rostra node grant plain -policy" in advice
    eventually(lambda: advice in client.output, SOON_S)

    first.cli("acl", "policy", "create", "-name=sees-pay", '-rules=service "pay" { policy = "read" }')
    for token, visible in ((first.api.put("/v1/acl/token", {"Policies": [{"Name": "sees-pay"}]}).json()["SecretID"], ["pay"]), ("", [])):
        client.api.act_for(token)
        assert refused(client) == visible
    client.kill()


def test_a_node_registers_what_its_policies_permit(site: Site) -> None:
    first = site.machines[0]
    for name in ("blog", "other"):
        first.cli("acl", "policy", "create", f"-name={name}", f'-rules=service "{name}" {{ policy = "write" }}')
    invitation = first.cli("invite", "-policy=blog").strip()
    client = site.machine("web").start(f"-invite={invitation}", SERVICES, '-hcl=service { name = "other" }').serves()

    def registers(service: str, still_refused: list[str]) -> None:
        eventually(lambda: first.dns.addresses(f"{service}.service.consul") == [client.host] and refused(client) == still_refused, SOON_S)

    registers("blog", ["other", "pay"])
    assert [first.cli(noun, "list").split()[-1] for noun in ("node", "invite")] == ["blog", "blog"]
    for token in ("", read_invitation(invitation).secret):
        client.api.act_for(token)
        assert client.api.put("/v1/agent/service/register", {"ID": "second", "Name": "blog"}).status_code == 403
    client.api.act_for(site.token)

    assert client.cli("node", "grant", "WEB", "-policy=blog", "-policy=other") == "Policies of web: blog,other\n"
    registers("other", ["pay"])
    first.cli("acl", "policy", "update", "-name=other", '-rules=service "pay" { policy = "write" }')
    registers("pay", [])

    assert "only rules for services" in first.run("node", "grant", "web", "-policy=global-management").stderr
    assert "either -policy or -no-policy" in first.run("node", "grant", "web").stderr
    assert first.api.put("/v1/acl/node/web", {}).status_code == 400
    assert first.cli("node", "grant", "web", "-no-policy") == "Policies of web: none\n"
    for state, addresses in (("fail", []), ("pass", [client.host])):
        assert client.api.put(f"/v1/agent/check/{state}/service:blog").is_success
        eventually(lambda addresses=addresses: first.dns.addresses("blog.service.consul") == addresses, SOON_S, "its check goes on")
