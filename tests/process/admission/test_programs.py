"""``rostra grant -program`` on a real cluster. The programs themselves run in ``tests/interop``."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .granted import SecureCluster, secure_cluster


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
    before = records()
    for line, words in (
        ("QUEUE -for=other", "other rules"),
        ("queue -file=no/such", "Error writing"),
        ("new -file=no/such", "Error writing"),
        ("new -policy=missing", "missing"),
    ):
        assert words in cluster.client.run("grant", *line.split(), "-program=rabbitmq").stderr
        assert records() == before, line
