"""Machines move, are reinstalled and are removed, in a cluster of real processes."""

import json
from collections.abc import Iterator

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

PAY = '-hcl=service { name = "pay" port = 80 token = "%s" }'


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_in(tmp_path_factory.mktemp("site")) as site:
        site.first("first")
        yield site


def listed(machine: Machine) -> dict[str, tuple[bool, str, str]]:
    return {each["Node"]: (each["Server"], each["Address"], each["State"]) for each in machine.api.get("/v1/acl/nodes").json()}


def passes(asked: Machine, machine: Machine) -> None:
    def health() -> list[str]:
        return [each["Status"] for each in asked.api.get(f"/v1/health/node/{machine.name}").json()]

    eventually(lambda: listed(asked)[machine.name][1:] == (machine.host, "alive") and health() == ["passing"], SOON_S, "it passes")
    eventually(lambda: asked.dns.addresses("pay.service.consul") == [machine.host], SOON_S, "DNS has its service")


def test_a_client_moves_is_reinstalled_and_is_removed_while_it_runs(site: Site) -> None:
    first = site.machines[0]
    flags = (f"-invite={first.invite()}", PAY % site.token)
    client = site.machine("client").start(*flags)
    eventually(lambda: "client" in listed(first), SOON_S)
    passes(first, client)

    client.kill()
    moved = site.machine("client")
    client.data.rename(moved.data)
    passes(first, moved.start(*flags))

    old_id = first.api.get("/v1/catalog/node/client").json()["Node"]["ID"]
    moved.destroy()
    moved.start()
    eventually(lambda: first.api.get("/v1/catalog/node/client").json()["Node"]["ID"] != old_id, SOON_S, "it has its name again")
    passes(first, moved)

    invitation_id = json.loads(first.cli("node", "list", "-format=json"))[0]["InvitationID"]
    said = first.cli("node", "remove", "client", "-keep-gossip-key")
    assert f"rostra invite revoke {invitation_id}" in said
    assert "services: pay." in said
    eventually(lambda: first.dns.addresses("pay.service.consul") == [], SOON_S, "it is out of DNS")
    eventually(lambda: "is not an admitted node" in first.api.get("/v1/console/status").text, SOON_S, "it gossips on, and is a trouble")
    assert (first.dns.addresses("pay.service.consul"), first.dns.addresses("client.node.consul")) == ([], [])

    # The repeated command changes the gossip key.
    assert "client is not admitted" in first.cli("node", "remove", "client")
    eventually(lambda: "is not an admitted node" not in first.api.get("/v1/console/status").text, SOON_S, "it is out of gossip")
    for token in ("", "a token that it has never seen"):
        moved.api.act_for(token)
        said = eventually(lambda: "it was removed" in (text := moved.api.get("/v1/console/status", within_s=15).text) and text, SOON_S)
        assert (json.loads(said)["state"], json.loads(said)["services"], str(moved.data) in said) == ("critical", [], False)
    assert "Node nobody not found" in first.run("node", "remove", "nobody").stderr
    moved.kill()


def test_the_leader_is_removed_while_it_runs(site: Site) -> None:
    first = site.machines[0]
    invitation = first.invite(Server=True)
    second = site.machine("second").start(f"-invite={invitation}").serves()
    eventually(lambda: second.voters() == {"first", "second"}, SOON_S)
    assert "run the command on another node" in first.run("node", "remove", "first").stderr

    # The API of the server itself passes the removal on.
    assert first.api.ask("DELETE", "/v1/acl/node/first").json()["Server"]
    assert second.voters() == {"second"}
    eventually(lambda: second.dns.addresses("consul.service.consul") == [second.host], SOON_S)
    assert listed(second) == {"second": (True, second.host, "alive")}
    assert "no quorum" in second.api.ask("DELETE", "/v1/acl/node/second").text
