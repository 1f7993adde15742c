"""Access control in two datacenters: dc2, with three servers, copies what is written in dc1."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.process.harness.fleet import AGENTS, Fleet, Node
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

SOON_S = 30.0
ACL = """acl {
  enabled = true  default_policy = "deny"  enable_token_replication = true
  tokens { %s = "root"  default = "root" }
}"""
RULES = 'key_prefix "" { policy = "read" }'


@pytest.fixture(scope="module")
def joined(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Fleet]]:
    """The server of dc1, and dc2."""
    directory, primary = tmp_path_factory.mktemp("copies"), '-hcl=primary_datacenter = "dc1"'
    one = Fleet(directory, AGENTS, block=90, servers=1, flags=[primary, f"-hcl={ACL % 'initial_management'}"])
    flags = [primary, f"-hcl={ACL % 'replication'}", f"-retry-join-wan=127.0.90.1:{one.ports.serf_wan}", "-retry-interval-wan=1s"]
    two = Fleet(directory, AGENTS, block=92, servers=3, datacenter="dc2", flags=flags)
    try:
        one.start()
        two.start()
        eventually(lambda: records(two.servers[0]) == records(one.servers[0]), SOON_S, "the first copies")
        yield one.servers[0], two
    except BaseException as error:
        error.add_note(one.output + two.output)
        raise
    finally:
        one.stop()
        two.stop()


def records(node: Node) -> list[Any]:
    """All policies, roles and tokens that are not local, without their indexes."""
    found = []
    for kind in ("policies", "roles", "tokens"):
        for record in node.api.get(f"/v1/acl/{kind}").json():
            if not record.get("Local"):
                found.append({name: value for name, value in record.items() if not name.endswith("Index")})
    return sorted(found, key=str)


def made(node: Node, kind: str, **body: Any) -> dict[str, Any]:
    response = node.api.put(f"/v1/acl/{kind}", body)
    assert response.status_code == 200, response.text
    return response.json()


def reads_keys(node: Node, token: dict[str, Any]) -> bool:
    """Whether the token is valid and may read a key, which does not exist."""
    return node.api.get("/v1/kv/x", headers={"X-Consul-Token": token["SecretID"]}).status_code == 404


def test_writes_through_either_datacenter_are_valid_in_both(joined: tuple[Node, Fleet]) -> None:
    one, two = joined
    for number, through in enumerate((one, *two.servers)):
        made(through, "policy", Name=f"p{number}", Rules=RULES)
        made(through, "role", Name=f"r{number}", Policies=[{"Name": f"p{number}"}])
        token = made(through, "token", Roles=[{"Name": f"r{number}"}], ExpirationTTL="1h")
        for node in (one, *two.servers):
            eventually(lambda node=node, token=token: reads_keys(node, token), SOON_S, f"{node.node} knows the token")
    for server in two.servers:
        eventually(lambda server=server: records(server) == records(one), SOON_S, "the same records")
    assert one.api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}").status_code == 200
    eventually(lambda: not any(reads_keys(server, token) for server in two.servers), SOON_S, "the token is gone")


def test_local_tokens_stay_in_their_datacenter(joined: tuple[Node, Fleet]) -> None:
    one, two = joined
    policy = made(one, "policy", Name="for-local", Rules=RULES)
    eventually(lambda: policy["Name"] in str(records(two.servers[0])), SOON_S, "the policy")
    token = made(two.servers[0], "token", Local=True, Policies=[{"Name": "for-local"}])
    assert reads_keys(two.servers[0], token)
    assert not reads_keys(one, token)


def test_authorization_checks_are_answered_by_the_datacenter_that_they_name(joined: tuple[Node, Fleet]) -> None:
    one, two = joined
    made(one, "policy", Name="only-there", Rules=RULES, Datacenters=["dc2"])
    token = made(one, "token", Policies=[{"Name": "only-there"}])
    eventually(lambda: all(reads_keys(server, token) for server in two.servers), SOON_S, "the copies")
    headers = {"X-Consul-Token": token["SecretID"]}
    for datacenter, is_allowed in (("dc1", False), ("dc2", True)):
        checks = [{"Resource": "key", "Access": "read"}]
        (response,) = one.api.ask("POST", f"/v1/internal/acl/authorize?dc={datacenter}", checks, headers=headers).json()
        explained = one.api.ask("PUT", f"/v1/acl/explain?dc={datacenter}", {"Path": "/v1/kv/x"}, headers=headers).json()
        assert (response["Allow"], explained["Allowed"]) == (is_allowed, is_allowed)


def test_a_restored_backup_brings_no_deleted_token_back(joined: tuple[Node, Fleet], tmp_path: Path) -> None:
    one, two = joined
    token = made(one, "token", Policies=[{"Name": made(one, "policy", Name="short", Rules=RULES)["Name"]}])
    eventually(lambda: reads_keys(two.servers[0], token), SOON_S, "the copy")
    two.servers[0].cli("snapshot", "save", str(tmp_path / "backup"))
    assert one.api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}").status_code == 200
    eventually(lambda: not reads_keys(two.servers[0], token), SOON_S, "the token is gone")
    two.servers[0].cli("snapshot", "restore", str(tmp_path / "backup"))
    eventually(lambda: not reads_keys(two.servers[0], token), SOON_S, "the token is gone again")


def test_without_the_primary_datacenter_everything_stays(joined: tuple[Node, Fleet]) -> None:
    one, two = joined
    token = made(one, "token", Policies=[{"Name": made(one, "policy", Name="last", Rules=RULES)["Name"]}])
    eventually(lambda: all(reads_keys(server, token) for server in two.servers), SOON_S, "the copies")
    before = records(two.servers[0])
    one.only.kill()
    eventually(lambda: "LastErrorMessage" in two.servers[1].api.get("/v1/acl/replication").json(), SOON_S, "an error")
    assert two.servers[0].api.put("/v1/acl/policy", {"Name": "lost"}, within_s=20.0).status_code == 500
    made(two.servers[0], "token", Local=True, Description="made without dc1")

    leader = two.leader()
    leader.only.kill()
    leader = two.leader()
    assert records(leader) == before
    assert reads_keys(leader, token)
    one.start_one("agent")
    made_again = eventually(lambda: _made(one), SOON_S, "dc1 is back")
    eventually(lambda: made_again in str(records(leader)), SOON_S, "copies go on, by another leader")
    status = leader.api.get("/v1/acl/replication").json()
    assert (status["Running"], status["SourceDatacenter"], status["ReplicationType"]) == (True, "dc1", "tokens")


def _made(node: Node) -> str:
    response = node.api.put("/v1/acl/policy", {"Name": "after"})
    return "after" if response.status_code == 200 else ""


def test_a_replacement_covers_the_instances_of_the_other_datacenter(joined: tuple[Node, Fleet], tmp_path: Path) -> None:
    one, two = joined
    agent, file = two.servers[0], tmp_path / "far.env"
    old = made(one, "token", Name="far", ServiceIdentities=[{"ServiceName": "far"}])

    def as_holder(token: dict[str, Any], path: str, body: object = None) -> int:
        return agent.api.ask("PUT", f"/v1/agent/{path}", body, headers={"X-Consul-Token": token["SecretID"]}).status_code

    eventually(lambda: as_holder(old, "service/register", {"Name": "far", "Check": {"TTL": "1h", "Status": "passing"}}) == 200, SOON_S)
    one.cli("rotate", "token", "far", f"-file={file}")
    with pytest.raises(AssertionError, match=f"instance far on {agent.node} in dc2: fails without the token"):
        one.cli("rotate", "token", "far", "-finish")
    (new,) = (each for each in one.api.get("/v1/acl/tokens").json() if each.get("Replaces") == old["AccessorID"])
    eventually(lambda: as_holder(new, "check/pass/service:far") == 200, SOON_S)
    assert f"instance far on {agent.node} in dc2" in one.cli("rotate", "token", "far", "-finish")
    eventually(lambda: as_holder(old, "check/pass/service:far") == 403, SOON_S)
