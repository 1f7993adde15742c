"""``rostra snapshot``: Consul 1.8.7's words, and a file that is whole or not there."""

import json
import os
import sys
import tarfile
from pathlib import Path

import pytest

from rostra.common.backup.archive import ArchiveWriter, Meta, Summary
from rostra.common.backup.frames import encode_frame, to_frame
from rostra.common.backup.seal import new_key, seal
from rostra.common.model.access import AuthMethod, BindingRule, Policy
from rostra.common.model.catalog import Node

from ...common.backup.consul_files import NODE, consuls_file, key
from ..conftest import FakeAgent, Rostra

META = Meta(id="2-12-1", cluster="0c6a", datacenter="dc1", index=12, term=2, time="2026-01-01T00:00:00Z", software="rostra 0.1")


def snapshot() -> bytes:
    state = encode_frame(to_frame(Node("a", "")))
    return b"".join(ArchiveWriter(META).rostra_file([state], lambda size: Summary(size=size, records={})))


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "a.snap"
    path.write_bytes(snapshot())
    return path


def test_save_writes_what_it_has_verified(agent: FakeAgent, rostra: Rostra, tmp_path: Path) -> None:
    agent.responses["GET /v1/snapshot"] = snapshot()
    outcome = rostra("snapshot", "save", "-stale", str(tmp_path / "a.snap"))
    assert (outcome.code, outcome.out) == (0, "Saved and verified snapshot to index 12\n")
    assert (tmp_path / "a.snap").read_bytes() == snapshot()
    assert (tmp_path / "a.snap").stat().st_mode & 0o077 == 0
    assert agent.requests[0].query == {"stale": [""], "format": ["consul"], "seal": [""]}


def test_a_sealed_file_is_not_saved_if_the_given_key_does_not_open_it(agent: FakeAgent, rostra: Rostra, file: Path) -> None:
    key_file = file.with_name("key")
    recipient = rostra("snapshot", "keygen", str(key_file)).out.strip()
    for response, problem in (
        (b"".join(seal([snapshot()], new_key()[1])), "sealed to another key"),
        (b"".join(seal([snapshot()], recipient))[:-1], "Error verifying snapshot"),
    ):
        agent.responses["GET /v1/snapshot"] = response
        outcome = rostra("snapshot", "save", f"-key-file={key_file}", str(file))
        assert (outcome.code, problem in outcome.err) == (1, True)
        assert file.read_bytes() == snapshot()


def test_list_distinguishes_an_empty_destination_from_a_missing_one(rostra: Rostra, tmp_path: Path) -> None:
    assert json.loads(rostra("snapshot", "list", "-format=json", str(tmp_path)).out) == []
    outcome = rostra("snapshot", "list", str(tmp_path / "missing"))
    assert (outcome.code, "no such file or directory" in outcome.err) == (1, True)


@pytest.mark.parametrize("response", [snapshot()[:-5], b"", (500, "No cluster leader")])
def test_save_leaves_nothing_of_what_is_not_whole(agent: FakeAgent, rostra: Rostra, tmp_path: Path, response: object) -> None:
    agent.responses["GET /v1/snapshot"] = response
    kept = tmp_path / "a.snap"
    kept.write_bytes(b"the one before")
    outcome = rostra("snapshot", "save", str(kept))
    assert outcome.code == 1
    assert outcome.err.startswith(("Error verifying snapshot: the snapshot is", "Error saving snapshot: Unexpected response code: 500"))
    assert [path.name for path in tmp_path.iterdir()] == ["a.snap"]
    assert kept.read_bytes() == b"the one before"


def test_restore_sends_the_file(agent: FakeAgent, rostra: Rostra, file: Path) -> None:
    agent.responses["PUT /v1/snapshot"] = b""
    outcome = rostra("snapshot", "restore", str(file))
    assert (outcome.code, outcome.out) == (0, "Restored snapshot\n")
    assert agent.requests[0].body == snapshot()


def test_a_refused_restore_says_why(agent: FakeAgent, rostra: Rostra, file: Path) -> None:
    agent.responses["PUT /v1/snapshot"] = (400, "the snapshot is damaged")
    outcome = rostra("snapshot", "restore", str(file))
    assert (outcome.code, outcome.err) == (1, "Error restoring snapshot: Unexpected response code: 400 (the snapshot is damaged)\n")
    assert rostra("snapshot", "restore", str(file.parent)).err.endswith(f"; read from {file}\n")
    agent.responses["PUT /v1/snapshot"] = (403, "Permission denied")
    assert str(file) not in rostra("snapshot", "restore", str(file)).err


@pytest.mark.parametrize("length", [40, -1])
def test_restore_names_a_file_whose_seal_is_cut_off(agent: FakeAgent, rostra: Rostra, file: Path, length: int) -> None:
    agent.responses["PUT /v1/snapshot"] = b""
    key_file = file.with_name("key")
    recipient = rostra("snapshot", "keygen", str(key_file)).out.strip()
    file.write_bytes(b"".join(seal([snapshot()], recipient))[:length])
    outcome = rostra("snapshot", "restore", f"-key-file={key_file}", str(file.parent))
    assert (outcome.code, "damaged" in outcome.err, outcome.err.count(str(file))) == (1, True, 1)


def test_inspect_shows_what_the_file_is_of(rostra: Rostra, file: Path) -> None:
    outcome = rostra("snapshot", "inspect", str(file))
    assert outcome.code == 0
    assert outcome.out.splitlines()[:5] == [
        "ID          2-12-1", "Size        9", "Index       12", "Term        2", "Version     1",
    ]  # fmt: skip
    assert outcome.out.splitlines()[-4:] == ["Type      Count  Size", "nodes     1      9", "services  0      0", "checks    0      0"]
    shown = json.loads(rostra("snapshot", "inspect", "-format=json", str(file)).out)
    assert (shown["Meta"]["Index"], shown["Stats"][0]) == (12, {"Name": "nodes", "Count": 1, "Sum": 9})


def test_inspect_names_what_a_restore_skips_and_groups_the_keys(rostra: Rostra, file: Path) -> None:
    keys = [key(name, Value=bytes(size)) for name, size in (("a/b/1", 10), ("a/b/2", 10), ("a/c", 500), ("z", 0))]
    file.write_bytes(consuls_file((0, NODE), *keys, (12, {"SourceName": "a", "DestinationName": "b"})))
    shown = rostra("snapshot", "inspect", "-kvdetails", str(file)).out
    assert "Key Name  Count  Size\na/c       1      572\na/b       2      164\nz         1      68\n" in shown
    assert "\nSkipped intention a => b: rostra has no service mesh\n" in shown
    assert shown.endswith("raft_first_index = 1000000100\n")
    found = json.loads(rostra("snapshot", "inspect", "-format=json", "-kvdetails", "-kvdepth=1", "-kvfilter=a/b", str(file)).out)
    assert (found["StatsKV"], found["Findings"][0]["Name"]) == ([{"Name": "a", "Count": 2, "Sum": 164}], "a => b")


def test_inspect_reads_the_state_in_the_data_directory_of_a_consul_server(rostra: Rostra, file: Path, tmp_path: Path) -> None:
    file.write_bytes(consuls_file((0, NODE)))
    with tarfile.open(file) as archive:
        for name in ("meta.json", "state.bin"):
            (tmp_path / name).write_bytes(archive.extractfile(name).read())
    assert rostra("snapshot", "inspect", str(tmp_path / "state.bin")) == rostra("snapshot", "inspect", str(file))


@pytest.mark.parametrize("name", ["-", "/dev/stdin"])
def test_inspect_reads_a_pipe(rostra: Rostra, file: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    reading, writing = os.pipe()
    os.write(writing, snapshot())
    os.close(writing)
    with open(reading) as pipe:
        monkeypatch.setattr(sys, "stdin", pipe)
        assert rostra("snapshot", "inspect", name) == rostra("snapshot", "inspect", str(file))


def test_restore_names_what_was_skipped_and_fails_without_a_result(agent: FakeAgent, rostra: Rostra, file: Path) -> None:
    def restore(*lines: object) -> tuple[int, str]:
        progress = {"Progress": {"DoneBytes": 0, "TotalBytes": 9}}
        agent.responses["PUT /v1/snapshot"] = "".join(f"{json.dumps(line)}\n" for line in (progress, *lines)).encode()
        outcome = rostra("snapshot", "restore", str(file))
        return outcome.code, outcome.err

    restored = {"Index": 3, "Findings": [{"Kind": "key", "Name": "k", "Problem": "odd"}], "Warnings": ["new indexes"]}
    assert restore({"Restored": restored}) == (0, "Skipped key k: odd\nWarning: new indexes\n")
    assert restore({"Error": "lost"}) == (1, "Error restoring snapshot: lost\n")
    assert restore() == (1, "Error restoring snapshot: the answer ends before the result\n")


def test_save_appends_facts_about_the_agent_to_the_name(agent: FakeAgent, rostra: Rostra, tmp_path: Path) -> None:
    agent.responses["GET /v1/snapshot"] = snapshot()
    config = {"Version": "1.22.0", "RostraVersion": "0.4.0", "Datacenter": "dc1", "NodeName": "../n"}
    agent.responses["GET /v1/agent/self"] = {"Config": config, "Stats": {"consul": {"leader": "true"}}}
    assert rostra("snapshot", "save", "-append-filename=status,node,dc,version", str(tmp_path / "a.snap")).code == 0
    assert '"time", which is none of' in rostra("snapshot", "save", "-append-filename=time", str(tmp_path / "a.snap")).err
    assert [path.name for path in tmp_path.iterdir()] == ["a-1.22.0+rostra.0.4.0-dc1-.._n-leader.snap"]


def test_inspect_refuses_what_is_none(rostra: Rostra, file: Path, tmp_path: Path) -> None:
    file.write_bytes(b"hello")
    outcome = rostra("snapshot", "inspect", str(file))
    assert (outcome.code, outcome.err) == (
        1,
        "Error verifying snapshot: the file is no snapshot: it is not compressed by gzip\n",
    )
    for command in ("inspect", "restore"):
        outcome = rostra("snapshot", command, "nofile")
        assert (outcome.code, outcome.err) == (1, "Error opening snapshot file: open nofile: no such file or directory\n")


@pytest.mark.parametrize("command", ["save", "inspect", "restore"])
def test_a_file_must_be_named(rostra: Rostra, command: str) -> None:
    outcome = rostra("snapshot", command)
    assert (outcome.code, outcome.err) == (1, "Missing FILE argument\n")


def test_restore_passes_the_names_on_and_fails_if_the_agent_ignores_them(agent: FakeAgent, rostra: Rostra, file: Path) -> None:
    command = ("snapshot", "restore", "-revive-policy=a", "-revive-policy=b", "-revive-binding-rule=c", str(file))
    agent.responses["PUT /v1/snapshot"] = b'{"Restored": {"Index": 3, "Revived": ["policy a"]}}\n'
    assert rostra(*command).out == "Revived policy a\nRestored snapshot\n"
    assert agent.requests[0].query == {"progress": [""], "revive-policy": ["a", "b"], "revive-binding-rule": ["c"]}
    agent.responses["PUT /v1/snapshot"] = b'{"Restored": {"Index": 3}}\n'
    outcome = rostra(*command)
    assert (outcome.code, "the agent has ignored -revive-" in outcome.err) == (1, True)


def test_inspect_prints_the_rules_and_no_secret(rostra: Rostra, file: Path) -> None:
    records = (
        Policy("p", "config", rules='operator = "read"\nacl = "read"\n'),
        AuthMethod("sso", "oidc", config='{"OIDCClientSecret": "s3cret"}'),
        BindingRule("b", "sso", "role", "staff"),
    )
    state = [encode_frame(to_frame(each)) for each in records]
    file.write_bytes(b"".join(ArchiveWriter(META).rostra_file(state, lambda size: Summary(size=size, records={}))))
    shown = rostra("snapshot", "inspect", "-rules", str(file)).out
    assert '\nPolicy config\n  ID: p\n  Rules:\n    operator = "read"\n    acl = "read"\n' in shown
    assert "\nBinding rule b\n  AuthMethod: sso\n  BindType: role\n  BindName: staff\n" in shown
    found = rostra("snapshot", "inspect", "-rules", "-format=json", str(file)).out
    assert ([each["Name"] for each in json.loads(found)["Rules"]], "s3cret" in shown + found) == (["config", "sso", "b"], False)


def test_save_writes_through_a_link_and_into_a_pipe(agent: FakeAgent, rostra: Rostra, file: Path, tmp_path: Path) -> None:
    agent.responses["GET /v1/snapshot"] = snapshot()
    file.write_bytes(b"before")
    os.mkfifo(pipe := tmp_path / "pipe")
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        for target in (file, pipe):
            (link := tmp_path / f"to-{target.name}").symlink_to(target)
            assert (rostra("snapshot", "save", str(link)).code, link.is_symlink()) == (0, True)
        assert (file.read_bytes(), reader.read(), pipe.is_fifo()) == (snapshot(), snapshot(), True)


@pytest.mark.parametrize("name", ["-", "link"])
def test_save_puts_nothing_but_the_backup_on_standard_output(
    agent: FakeAgent, rostra: Rostra, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    agent.responses["GET /v1/snapshot"] = snapshot()
    monkeypatch.chdir(tmp_path)
    Path("link").symlink_to("output")
    with open("output", "w") as output, monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", output)
        outcome = rostra("snapshot", "save", "-format=rostra", name)
    assert (outcome.code, outcome.err, Path("output").read_bytes()) == (0, "Saved and verified snapshot to index 12\n", snapshot())


def test_restore_sends_nothing_from_a_destination_with_unrelated_clusters(agent: FakeAgent, rostra: Rostra, file: Path) -> None:
    file.with_name("other.snap").write_bytes(consuls_file((0, NODE)))
    outcome = rostra("snapshot", "restore", str(file.parent))
    assert (outcome.code, "2 unrelated clusters" in outcome.err, f"  {file}\n" in outcome.err, agent.requests) == (1, True, True, [])


def test_a_file_of_variables_with_windows_line_ends_is_named_as_the_cause(rostra: Rostra, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CONSUL_HTTP_ADDR", "https://127.0.0.1:1\r")
    monkeypatch.setenv("CONSUL_CACERT", "authority.pem\r")
    assert "Unix line ends" in rostra("snapshot", "save", "unused.snap").err
