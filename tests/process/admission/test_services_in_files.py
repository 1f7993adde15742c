"""Services in the configuration files of a secure cluster's clients, with real processes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.waiting import eventually

from .machines import SOON_S, Machine, Site, site_in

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
    assert advice in client.output

    first.cli("acl", "policy", "create", "-name=sees-pay", '-rules=service "pay" { policy = "read" }')
    for token, visible in ((first.api.put("/v1/acl/token", {"Policies": [{"Name": "sees-pay"}]}).json()["SecretID"], ["pay"]), ("", [])):
        client.api.act_for(token)
        assert refused(client) == visible
    client.kill()
