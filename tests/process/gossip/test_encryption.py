"""Encrypted gossip: who is let in, keys that are rotated while everything runs, and what is kept on disk."""

import json
import stat
from pathlib import Path

import pytest

from ..harness.deployment import TRUSTING
from ..harness.machines import Machine, Site
from ..harness.program import this_rostra
from .pools import PATIENT, metric, try_cli

pytestmark = pytest.mark.process

OLD = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
OTHER = "cnN0dXZ3eHl6e3x9fn+AgYKDhIWGh4iJiouMjY6PkJE="
LONG_QUERIES = '-hcl=gossip_lan { gossip_interval = "500ms" } gossip_wan { gossip_interval = "500ms" }'
"""Members have 16 gossip intervals to store a key and respond: 8 s instead of 0.8 s."""


def keyring(agent: Machine, pool: str = "lan") -> Path:
    return agent.data / "gossip" / f"{pool}.keyring"


def test_keys_are_rotated_live_without_losing_a_member_and_outlive_a_restart(agents: Site) -> None:
    server = agents.server("s1", f"-encrypt={OLD}", PATIENT, LONG_QUERIES)
    first = agents.agent("c1", f"-encrypt={OLD}", f"-retry-join={server.lan}", PATIENT, LONG_QUERIES)
    second = agents.agent("c2", f"-encrypt={OLD}", f"-retry-join={server.lan}", PATIENT, LONG_QUERIES)
    second.sees(s1="alive", c1="alive", c2="alive")
    assert "Gossip: true" in server.process.output
    new = server.cli("keygen").strip()

    for change in (f"-install={new}", f"-use={new}", f"-remove={OLD}"):
        server.cli("keyring", change)
    listed = server.cli("keyring", "-list").split("\n\n")[1:]
    assert [part.split() for part in listed] == [["WAN:", new, "[1/1]"], ["dc1", "(LAN):", new, "[3/3]"]]
    assert server.cli("keyring", "-list-primary", "-local-only").endswith(f"\ndc1 (LAN):\n  {new} [3/3]\n")
    for agent in (server, first, second):
        assert json.loads(keyring(agent).read_text()) == [new]
        assert stat.S_IMODE(keyring(agent).stat().st_mode) == 0o600
        assert "member failed" not in agent.process.output
    assert json.loads(keyring(server, "wan").read_text()) == [new]

    first.kill()
    server.sees(c1="failed")
    first.start().responds()  # with the old key in its flags: the keyring that was kept goes before it
    server.sees(c1="alive")
    first.process.wait_for_line("the configured gossip key is not in the stored keyring")
    late = agents.agent("c3", f"-encrypt={OLD}", f"-retry-join={server.lan}")
    late.process.wait_for_line("join failed")
    assert metric(server, "refused_wrong_key") > 0
    assert "c3" not in server.members()


def test_a_change_that_a_member_cannot_follow_fails_and_names_it(agents: Site) -> None:
    server = agents.server("s1", f"-encrypt={OLD}", TRUSTING, LONG_QUERIES)
    code, said = try_cli(server, "keyring", f"-remove={OLD}")
    assert code == 1
    assert "WAN error: 1/1 nodes reported failure" in said
    assert "s1: cannot remove the primary key" in said
    client = agents.agent("c1", f"-encrypt={OLD}", f"-retry-join={server.lan}", TRUSTING, LONG_QUERIES)
    server.sees(c1="alive")
    client.sees(s1="alive")
    for change in (f"-remove={OLD}", f"-use={OTHER}"):
        code, said = try_cli(client, "keyring", change)
        assert code == 1
        assert "dc1 (LAN) error: 2/2 nodes reported failure" in said
        assert "the WAN pool was not changed" in said
    assert f"{OLD} [2/2]" in client.cli("keyring", "-list")
    assert OTHER not in server.cli("keyring", "-list")


def test_a_client_agent_changes_the_keys_of_both_pools(agents: Site) -> None:
    server = agents.server("s1", f"-encrypt={OLD}", PATIENT, LONG_QUERIES)
    client = agents.agent("c1", f"-encrypt={OLD}", f"-retry-join={server.lan}", PATIENT, LONG_QUERIES)
    client.sees(s1="alive")
    for agent, pool, name in ((server, "wan", "s1.dc1"), (client, "lan", "c1")):
        (obstacle := Path(f"{keyring(agent, pool)}.new")).mkdir()
        code, said = try_cli(client, "keyring", f"-install={OTHER}")
        assert code == 1
        assert f"{name}: cannot write the keyring of the {pool.upper()} pool" in said
        obstacle.rmdir()
    steps = {f"-install={OTHER}": [OLD, OTHER], f"-use={OTHER}": [OTHER, OLD], f"-remove={OLD}": [OTHER]}
    for change, keys in steps.items():
        for _ in range(2):
            client.cli("keyring", change)
            assert [json.loads(file.read_text()) for file in (keyring(client), keyring(server), keyring(server, "wan"))] == [keys] * 3


def test_who_is_not_encrypted_stays_outside_and_is_counted(agents: Site) -> None:
    server = agents.server("s1", f"-encrypt={OLD}")
    plain = agents.agent("c1", f"-retry-join={server.lan}")
    plain.process.wait_for_line("join failed.*(refused|encrypted)")
    assert metric(server, "refused_not_encrypted") > 0
    assert plain.members() == {"c1": "alive"}
    assert server.members() == {"s1": "alive"}
    assert try_cli(plain, "keyring", "-list")[0] == 1


def test_encryption_is_turned_on_in_a_running_cluster_one_member_after_the_other(agents: Site) -> None:
    """As Consul's guide has it: first the keys, then sending encrypted, then refusing what is not."""
    key, takes_plain, sends_plain = f"-encrypt={OLD}", "-hcl=encrypt_verify_incoming = false", "-hcl=encrypt_verify_outgoing = false"
    server = agents.server("s1")
    client = agents.agent("c1", f"-retry-join={server.lan}", key, takes_plain, sends_plain)
    server.sees(c1="alive")
    server.kill()
    client.sees(s1="failed")
    server.start("-server", "-bootstrap", f"-retry-join={client.lan}", key, takes_plain, PATIENT, LONG_QUERIES).responds()
    server.sees(c1="alive")
    client.sees(s1="alive")
    client.kill()
    server.sees(c1="failed")
    client.start(f"-retry-join={server.lan}", key).responds()
    server.sees(c1="alive")
    client.sees(s1="alive")
    assert metric(client, "refused_not_encrypted") == 0
    assert f"{OLD} [2/2]" in server.cli("keyring", "-list", "-local-only")


def test_no_keyring_is_kept_or_read_when_so_configured(agents: Site) -> None:
    server = agents.server("s1", f"-encrypt={OLD}", "-disable-keyring-file")
    assert f"{OLD} [1/1]" in server.cli("keyring", "-list")
    assert not keyring(server).exists()
    server.kill()
    keyring(server).write_text(json.dumps([OTHER]))
    server.start().responds()
    assert f"{OLD} [1/1]" in server.cli("keyring", "-list")


@pytest.mark.parametrize("content", ["", "[]", '["c2VjcmV0"]'])
def test_a_keyring_that_cannot_be_read_ends_the_agent_with_one_line_and_no_secret(agents: Site, content: str) -> None:
    agent = agents.machine("s1", "-server", "-bootstrap")
    (agent.data / "gossip").mkdir(parents=True)
    keyring(agent).write_text(content)
    process = agent.start().process
    assert process.wait() == 1
    (line,) = process.errors
    assert str(keyring(agent)) in line
    assert "c2VjcmV0" not in line


@pytest.mark.parametrize("key", ["no base64", "c2VjcmV0"])
def test_a_key_that_is_none_is_refused_and_not_quoted(tmp_path: Path, key: str) -> None:
    done = this_rostra().run(tmp_path, "agent", "-dev", f"-encrypt={key}")
    assert done.returncode == 1
    assert done.stderr.count("\n") == 1
    assert "-encrypt" in done.stderr
    assert "base64-encoded key of 16, 24 or 32 bytes" in done.stderr
    assert key not in done.stderr
