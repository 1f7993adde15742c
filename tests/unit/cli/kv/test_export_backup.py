"""``rostra kv export -snapshot``: the keys of a backup, without a cluster."""

import io
import json
import os
import sys
import tracemalloc
from base64 import b64encode
from contextlib import redirect_stdout

import pytest

from rostra.cli.main import main
from rostra.common.backup.archive import ArchiveWriter, Meta, Summary
from rostra.common.backup.consul_state import write_state
from rostra.common.backup.frames import encode_frame, to_frame
from rostra.common.backup.records import ServiceOnNode
from rostra.common.backup.seal import new_key, seal
from rostra.common.model.catalog import Node, Service
from rostra.common.model.key_history import HistoryPrefix
from rostra.common.model.keys import KeyValue
from rostra.common.model.sessions import Session

from ...common.backup.consul_files import consuls_file, key

META = Meta(id="2-12-1", cluster="0c6a", datacenter="dc1", index=12, term=2, time="2026-01-01T00:00:00Z", software="rostra 0.1")
SESSION = "5a1c0f0e-0000-4000-8000-000000000001"
WANTED = [
    KeyValue(b"config/", create_index=2, modify_index=2),
    KeyValue('config/<ü "\n>'.encode(), bytes(range(256)), flags=2**64 - 1, create_index=3, modify_index=3),
    KeyValue(b"config/leader", b"me", session=SESSION, lock_index=1, create_index=4, modify_index=4),
]
RECORDS = [
    Node("n", ""),
    Session(SESSION, "n"),
    KeyValue(b"conf", b"before"),
    *WANTED,
    KeyValue(b"configs", b"after"),
    HistoryPrefix(b"config/", keep=5, complete_from=1, complete_from_ns=1),
]


def in_own_format(records):
    state = (encode_frame(to_frame(record)) for record in records)
    return b"".join(ArchiveWriter(META).rostra_file(state, lambda size: Summary(size=size, records={})))


def in_consuls_format(records):
    state = list(write_state(records, 12, "dc1"))
    return b"".join(ArchiveWriter(META).consul_file(state, sum(map(len, state))))


FORMATS = pytest.mark.parametrize("encode", [in_own_format, in_consuls_format])


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "a.snap"
    path.write_bytes(in_own_format(RECORDS))
    return path


@FORMATS
@pytest.mark.parametrize("prefix", ["config/", "/config/"])
def test_a_backup_gives_the_same_text_as_its_cluster(agent, rostra, file, encode, prefix):
    file.write_bytes(encode(RECORDS))
    outcome = rostra("kv", "export", "-snapshot", str(file), prefix)
    assert (outcome.code, outcome.err, agent.requests) == (0, "", [])
    live = [{"Key": each.key.decode(), "Flags": each.flags, "Value": b64encode(each.value).decode() or None} for each in WANTED]
    agent.responses["GET /v1/kv/config/"] = live
    assert outcome.out == rostra("kv", "export", "config/").out


def test_without_a_prefix_all_keys_are_exported_also_from_a_pipe(rostra, file, monkeypatch):
    with file.open() as pipe:
        monkeypatch.setattr(sys, "stdin", pipe)
        assert len(json.loads(rostra("kv", "export", "-snapshot", "-").out)) == 5


def test_an_encrypted_backup_needs_its_key(rostra, file, monkeypatch):
    plain, key_file = rostra("kv", "export", "-snapshot", str(file), "config/").out, file.with_name("key")
    file.write_bytes(b"".join(seal([file.read_bytes()], rostra("snapshot", "keygen", str(key_file)).out.strip())))
    outcome = rostra("kv", "export", "-snapshot", str(file), "config/")
    assert (outcome.code, outcome.out, "-key-file" in outcome.err) == (1, "", True)
    assert rostra("kv", "export", "-snapshot", str(file), "-key-file", str(key_file), "config/").out == plain
    monkeypatch.setenv("ROSTRA_BACKUP_KEY_FILE", str(key_file))
    assert rostra("kv", "export", "-snapshot", str(file), "config/").out == plain
    key_file.write_text(new_key()[0])
    outcome = rostra("kv", "export", "-snapshot", str(file), "config/")
    assert (outcome.code, outcome.out, "another key" in outcome.err) == (1, "", True)


@FORMATS
def test_the_export_of_a_corrupt_backup_imports_nothing(agent, rostra, file, encode, monkeypatch):
    file.write_bytes(encode([KeyValue(b"config/%04d" % number, os.urandom(1000)) for number in range(500)])[:-20])
    outcome = rostra("kv", "export", "-snapshot", str(file), "config/")
    assert (outcome.code, '"config/0000"' in outcome.out) == (1, True)
    assert outcome.err.startswith(f"Error reading {file}: the snapshot is")
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(outcome.out.encode())))
    assert (rostra("kv", "import", "-").code, agent.requests) == (1, [])


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["-snapshot", "FILE", "confg/"], "contains no keys with the prefix 'confg/'"),
        (["-snapshot", "FILE.missing"], "no such file"),
        (["-snapshot", __file__], "Error reading"),
        (["-snapshot", "", "config/"], "-snapshot is empty"),
        (["-snapshot", "FILE", "-datacenter", "dc2"], "-datacenter cannot be used"),
        (["-key-file", "FILE", "config/"], "-key-file needs -snapshot"),
    ],
)
def test_bad_input_prints_no_keys(agent, rostra, file, arguments, cause):
    outcome = rostra("kv", "export", *(each.replace("FILE", str(file)) for each in arguments))
    assert (outcome.code, outcome.out, agent.requests) == (1, "", [])
    assert cause in outcome.err


def test_keys_that_cannot_come_back_unchanged_are_named(rostra, file):
    file.write_bytes(consuls_file(key(b"config/caf\xe9"), key("config/odd", Flags="x"), (12, {"SourceName": "a", "DestinationName": "b"})))
    outcome = rostra("kv", "export", "-snapshot", str(file), "config/")
    assert [entry["key"] for entry in json.loads(outcome.out)] == ["config/caf\ufffd"]
    name, skipped = outcome.err.splitlines()
    assert "b'config/caf\\xe9' is not valid UTF-8" in name
    assert "Skipped key config/odd" in skipped


@FORMATS
def test_memory_does_not_grow_with_the_backup(file, encode):
    def peak(count):
        names = [f"{number:04}-{'x' * 1000}" for number in range(count)]
        instances = [ServiceOnNode("n", Service(name, "web")) for name in names]
        file.write_bytes(encode([Node("n", ""), *instances, *(KeyValue(name.encode(), os.urandom(1000)) for name in names)]))
        with open(os.devnull, "w") as nowhere, redirect_stdout(nowhere):
            tracemalloc.start()
            try:
                assert main(["kv", "export", "-snapshot", str(file)]) == 0
                return tracemalloc.get_traced_memory()[1]
            finally:
                tracemalloc.stop()

    peak(1)  # imports the modules
    assert peak(4000) < peak(1200) + 1_000_000
