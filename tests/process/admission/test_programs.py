"""``rostra grant -program`` on a real cluster. The programs themselves run in ``tests/interop``."""

from collections.abc import Iterator
from functools import partial

import pytest

from rostra.cli.acl.programs import PROGRAMS
from rostra.common.model.runners import RUNNER_SERVICE
from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually

from .granted import SecureCluster, secure_cluster
from .secrets import is_over


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    with secure_cluster(tmp_path_factory.mktemp("programs")) as started:
        yield started


def test_a_token_does_not_cover_names_that_only_begin_alike(cluster: SecureCluster) -> None:
    def put(token: str, path: str, body: object = None) -> int:
        return cluster.client.api.ask("PUT", f"/v1/{path}", body, headers={"X-Consul-Token": token}).status_code

    patroni = cluster.grant("patroni", "-for=Shop_db", "-prefix=/pg/").token
    assert [put(patroni, f"kv/{key}/leader") for key in ("pg/Shop_db", "pg/Shop_db2", "service/Shop_db")] == [200, 403, 403]
    assert [put(patroni, "agent/service/register", {"Name": name}) for name in ("shop-db", "shop-db2")] == [200, 403]
    terraform = cluster.grant("terraform", "-for=state/shop").token
    assert [put(terraform, f"kv/state/{key}") for key in ("shop", "shop2")] == [200, 403]


def test_a_second_grant_shares_the_policy_and_a_failed_one_changes_nothing(cluster: SecureCluster) -> None:
    def records() -> list[object]:
        return [cluster.client.api.get(f"/v1/acl/{kind}").json() for kind in ("policies", "tokens")]

    cluster.grant("rabbitmq", name="queue")
    assert "program-rabbitmq-queue" in cluster.client.cli("grant", "queue", "-program=rabbitmq", "-file=second.env")
    eventually(lambda: is_over(cluster.client), SOON_S, "all nodes have confirmed the secrets, which modifies their tokens")
    before = records()
    for line, words in (
        ("QUEUE -for=other", "different rules"),
        ("queue -file=no/such", "Error writing"),
        ("new -file=no/such", "Error writing"),
        ("new -policy=missing", "missing"),
    ):
        assert words in cluster.client.run("grant", *line.split(), "-program=rabbitmq").stderr
        assert records() == before, line


def statuses(cluster: SecureCluster, token: str, key: str) -> set[int]:
    ask = cluster.client.api.ask
    return {ask(method, f"/v1/kv/{key}", None, headers={"X-Consul-Token": token}).status_code for method in ("PUT", "GET", "DELETE")}


def test_no_token_reaches_the_keys_of_a_neighbour_or_the_name_of_the_runners(cluster: SecureCluster) -> None:
    keys = {
        "terraform -for=state/prod": ["state/prod", "state/prod/.lockinfo", "state/prod/tfstate.1/0", "state/prod-env:a"],
        "opentofu -for=state/prod/database/": ["state/prod/database/", "state/prod/database/.lock"],
        "patroni -for=shop": ["service/shop/leader"],
        "vault": ["vault/core/lock"],
        "vault -prefix=vault-eu/": ["vault-eu/core/lock"],
        "rabbitmq": ["rabbitmq/default/startup_lock"],
        "rabbitmq -prefix=rabbitmq2": ["rabbitmq2/default/startup_lock"],
        "service -for=orders": ["orders/locks/leader"],
        "service -for=orders2 -nodes=web-": ["orders2/locks/leader"],
        "spring -for=shop": [],
        "nomad": [],
        "prometheus -for=dc1": [],
        "traefik": [],
        "external-checks -for=ext-": [],
    }
    assert {line.split()[0] for line in keys} == set(PROGRAMS)
    for number, (line, own) in enumerate(keys.items()):
        token = cluster.grant(*line.split(), name=f"neighbour{number}").token
        for key in (key for each in keys.values() for key in each):
            assert statuses(cluster, token, key) == {200 if key in own else 403}, (line, key)
        ask = partial(cluster.client.api.ask, headers={"X-Consul-Token": token})
        assert ask("GET", "/v1/agent/self").is_success == line.startswith(("nomad", "vault")), line
        assert ask("PUT", "/v1/agent/service/register", {"Name": RUNNER_SERVICE}).is_success == line.startswith("external"), line


def test_spring_reads_only_its_own_configuration_and_registers_under_its_normalized_name(cluster: SecureCluster) -> None:
    ask = partial(cluster.client.api.ask, headers={"X-Consul-Token": cluster.grant("spring", "-for=My_shop", name="spring").token})
    own = ["My_shop/data", "My_shop,prod/data", "application/a", "application,prod/a"]
    for key in (*own, "My_shop-admin/password", "application2/a"):
        assert cluster.client.api.ask("PUT", f"/v1/kv/config/{key}").is_success
        assert ask("PUT", f"/v1/kv/config/{key}").status_code == 403
    assert ask("GET", "/v1/kv/config/?keys").json() == sorted(f"config/{key}" for key in own)
    assert [ask("PUT", "/v1/agent/service/register", {"Name": name}).status_code for name in ("My-shop", "My-shop2")] == [200, 403]
    assert ask("PUT", "/v1/session/create", {}).status_code == 403


def test_the_rules_of_version_5_are_granted_again_and_say_what_they_open(cluster: SecureCluster) -> None:
    resources = ('key "old"', 'key_prefix "old/"', 'key_prefix "old-env:"', 'session_prefix ""')
    rules = "".join(f'{each} {{ policy = "write" }}\n' for each in resources)
    assert cluster.client.api.ask("PUT", "/v1/acl/policy", {"Name": "program-terraform-old", "Rules": rules}).is_success
    printed = cluster.client.cli("grant", "old", "-program=terraform", "-for=old/")
    assert "every state under old/" in printed
    assert 'path = "old"' in printed
    assert statuses(cluster, cluster.grant("terraform", "-for=old", "-wide", name="wide").token, "old/database") == {200}
