"""``rostra rotate token``, interrupted before and after each of its requests."""

import json
import os
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from rostra.common.files.locks import lock_file

from ..conftest import FakeAgent, Rostra

MANAGEMENT = [{"ID": "00000000-0000-0000-0000-000000000001", "Name": "global-management"}]
REQUESTS = 5


class Cluster:
    """Tokens by their secrets. Request number ``fails`` gets an error, after its effect if ``is_applied``."""

    def __init__(self, agent: FakeAgent, file: Path) -> None:
        self.tokens = {"old": {"AccessorID": "a-old", "SecretID": "old", "Policies": MANAGEMENT}}
        self.fails, self.is_applied = 0, False
        self.file = file
        self._agent = agent
        file.write_text("export CONSUL_HTTP_TOKEN=old\nexport CONSUL_HTTP_ADDR=there\n")
        agent.responses["GET /v1/acl/token/self"] = self._guarded(lambda secret: self.tokens[secret])
        agent.responses["GET /v1/acl/tokens"] = self._guarded(lambda _: list(self.tokens.values()))
        agent.responses["PUT /v1/acl/token"] = self._guarded(self._create)
        agent.responses["DELETE /v1/acl/token/a-old"] = self._guarded(lambda _: bool(self.tokens.pop("old")))

    @property
    def in_file(self) -> str:
        (secret,) = re.findall("TOKEN=(.*)", self.file.read_text())
        return secret

    def _create(self, _: str) -> object:
        wish = json.loads(self._agent.requests[-1].body)
        assert wish["SecretID"] in self.file.read_text()
        return self.tokens.setdefault(wish["SecretID"], {**wish, "AccessorID": "a-new"})

    def _guarded(self, act: Callable[[str], object]) -> Callable[[object], object]:
        def answer(_: object) -> object:
            secret, fails = self._agent.requests[-1].headers.get("X-Consul-Token", ""), len(self._agent.requests) == self.fails
            if secret not in self.tokens:
                return 403, "ACL not found"
            result = act(secret) if self.is_applied or not fails else None
            return (500, "No cluster leader") if fails else result

        return answer


@pytest.fixture
def cluster(agent: FakeAgent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "old")
    return Cluster(agent, tmp_path / "admin.env")


@pytest.mark.ci
@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("fails", range(1, REQUESTS + 1))
def test_the_file_always_works_and_a_second_run_finishes(cluster: Cluster, rostra: Rostra, fails: int, is_applied: bool) -> None:
    cluster.fails, cluster.is_applied = fails, is_applied
    assert rostra("rotate", "token").code == 1
    assert cluster.in_file in cluster.tokens
    done = rostra("rotate", "token")
    assert (done.code, list(cluster.tokens)) == (0, [cluster.in_file])
    assert cluster.file.read_text() == f"export CONSUL_HTTP_ADDR=there\nexport CONSUL_HTTP_TOKEN={cluster.in_file}\n"
    assert cluster.in_file not in ("old", *re.findall(r"[\w-]+", done.out + done.err))


def test_the_old_token_can_stay_and_a_new_file_is_private(cluster: Cluster, rostra: Rostra, agent: FakeAgent) -> None:
    cluster.file.unlink()
    assert "-file" in rostra("rotate", "token").err
    assert "rostra acl token delete -id a-old" in rostra("rotate", "token", "-keep-old", "-file=admin.env").out
    assert (list(cluster.tokens), cluster.file.stat().st_mode & 0o777) == (["old", cluster.in_file], 0o600)


@pytest.mark.parametrize(
    ("content", "words"),
    [("export CONSUL_HTTP_TOKEN=of-another-cluster\n", "does not know"), ("export CONSUL_HTTP_TOKEN=reader\n", "not the one"),
     ("a letter\n", "has no line")],
)  # fmt: skip
def test_a_file_with_something_else_stays(cluster: Cluster, rostra: Rostra, content: str, words: str) -> None:
    cluster.tokens["reader"] = {"AccessorID": "a-reader", "SecretID": "reader"}
    cluster.file.write_text(content)
    assert words in rostra("rotate", "token").err
    assert (cluster.file.read_text(), len(cluster.tokens)) == (content, 2)


def test_only_a_management_token_is_replaced_and_by_one_command_at_a_time(cluster: Cluster, rostra: Rostra) -> None:
    cluster.tokens["old"]["Policies"] = []
    assert "no management token" in rostra("rotate", "token").err
    held = lock_file(cluster.file.with_name(".admin.env.lock"))
    assert "is being replaced" in rostra("rotate", "token").err
    os.close(held)


def test_an_unfinished_replacement_is_not_forgotten(rostra: Rostra, cluster: Cluster) -> None:
    cluster.tokens["old"]["Replaces"] = "a-first"
    cluster.tokens["first"] = {"AccessorID": "a-first"}
    done = rostra("rotate", "token")
    assert (done.code, "delete -id a-first" in done.err, set(cluster.tokens), cluster.in_file) == (1, True, {"first", "old"}, "old")
    del cluster.tokens["first"]
    assert (rostra("rotate", "token").code, set(cluster.tokens)) == (0, {cluster.in_file})
