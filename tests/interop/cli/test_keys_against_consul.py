"""``kv`` of both command lines on the same keys: the same output, the same exit code, and the same keys afterwards."""

import json
import shlex
import urllib.error
import urllib.request
from pathlib import Path
from typing import NamedTuple

import pytest

from .conftest import Run
from .http_requests import request

pytestmark = pytest.mark.interop("consul")

type Keys = dict[str, tuple[bytes, int]]
KEYS: Keys = {
    "a": (b"1", 0),
    "a/b": (b"two\nlines", 42),
    "a/c/d": (b"", 2**64 - 1),
    "a/folder/": (b"", 0),
    "ab": (b"\x00\xff", 0),
    "o/<&>\"'": (b"<", 0),
    "o/with space+plus%25": (b"x", 1),
    "o/é": ("ü".encode(), 0),
}


def fill(address: str, keys: Keys) -> None:
    request(address, "DELETE", "/v1/kv/?recurse")
    for key, (value, flags) in keys.items():
        request(address, "PUT", f"/v1/kv/{urllib.request.quote(key)}?flags={flags}", value)


class Outcome(NamedTuple):
    out: str
    err: str
    code: int
    keys: object


def outcome(run: Run, address: str, *words: str) -> Outcome:
    """What a command says, and the keys that it leaves."""
    done = run(address, *words)
    records = json.loads(request(address, "GET", "/v1/kv/?recurse"))
    left = [(record["Key"], record["Value"], record["Flags"], record.get("Session")) for record in records]
    return Outcome(done.stdout, done.stderr, done.returncode, left)


READS = [
    "kv get a",
    "kv get /a",
    "kv get -base64 ab",
    "kv get a/b",
    "kv get a/folder/",
    "kv get 'o/with space+plus%25'",
    "kv get o/é",
    "kv get -detailed a",
    "kv get -detailed a/c/d",
    "kv get -detailed -base64 ab",
    "kv get -recurse",
    "kv get -recurse a",
    "kv get -recurse -base64 a",
    "kv get -recurse -detailed o/",
    "kv get -recurse none",
    "kv get -keys",
    "kv get -keys a",
    "kv get -keys a/",
    "kv get -keys -separator= a",
    "kv get -keys -separator=c a/",
    "kv get -keys -recurse /a",
    "kv get -keys none",
    "kv get none",
    "kv get",
    "kv get /",
    "kv get a b",
    "kv get -stale a",
    "kv export",
    "kv export /a",
    "kv export none",
    "kv export a b",
    "watch -type=key -key=/a/b",
    "watch -type=key -key=none",
    "watch -type=keyprefix -prefix=a",
    "watch -type=keyprefix -prefix=none",
    "watch -type=key -key=a 'cat; exit 1'",
    "watch -type=keyprefix -prefix=a/ 'cat; exit 1'",
    "watch -type=key -key=none 'cat; exit 1'",
    "watch -type=key",
    "watch -type=keyprefix",
    "watch -type=key -key=a -prefix=a",
]


@pytest.fixture(scope="module")
def filled(key_server: str) -> str:
    fill(key_server, KEYS)
    return key_server


@pytest.mark.parametrize("words", READS)
def test_reads_are_consuls(filled: str, consul: Run, rostra: Run, words: str) -> None:
    theirs, ours = consul(filled, *shlex.split(words)), rostra(filled, *shlex.split(words))
    assert (ours.stdout, ours.stderr, ours.returncode) == (theirs.stdout, theirs.stderr, theirs.returncode)


WRITES = [
    "kv put a 2",
    "kv put a",
    "kv put a ''",
    "kv put new/é 2",
    "kv put -flags=42 a 2",
    "kv put -flags=0x10 a 2",
    "kv put -flags=010 a 2",
    "kv put -base64 a aGk=",
    "kv put a -1",
    "kv put a -Xmx512m",
    "kv put a '---\nport: 80'",
    "kv put a --",
    "kv put a --version",
    "kv put -- a -h",
    "kv put -session=x a 2",
    "kv put -modify-index=1 a 2",
    "kv put -cas a 2",
    "kv put -cas -modify-index=1 a 2",
    "kv put -acquire a 2",
    "kv put -release a 2",
    "kv put -acquire -session=x a 2",
    "kv put -acquire -session=11111111-1111-1111-1111-111111111111 a 2",
    "kv put -release -session=x a 2",
    "kv put /a 2",
    "kv put '' 2",
    "kv put a @/none",
    "kv put a b c",
    "kv put",
    "kv delete a",
    "kv delete /a",
    "kv delete none",
    "kv delete",
    "kv delete ''",
    "kv delete a b",
    "kv delete -cas a",
    "kv delete -cas -modify-index=1 a",
    "kv delete -cas -recurse -modify-index=1 a",
    "kv delete -modify-index=1 a",
    "kv delete -recurse a",
    "kv delete -recurse a/",
    "kv delete -recurse",
    """kv import '[{"key":"i/1","flags":7,"value":"aGk="},{"key":"a","flags":0,"value":""}]'""",
    """kv import '[{"KEY":"i/1","Flags":null,"Value":null,"LockIndex":3}, {"key":"i/2","value":"aG\\nk="}]'""",
    "kv import '[]'",
    "kv import null",
    "kv import ''",
    "kv import @/none",
    "kv import a b",
    "kv import",
]


@pytest.mark.parametrize("words", WRITES)
def test_writes_are_consuls(key_server: str, consul: Run, rostra: Run, words: str) -> None:
    fill(key_server, KEYS)
    theirs = outcome(consul, key_server, *shlex.split(words))
    fill(key_server, KEYS)
    assert outcome(rostra, key_server, *shlex.split(words)) == theirs


def test_a_condition_that_holds(key_server: str, consul: Run, rostra: Run) -> None:
    found = []
    for run in (consul, rostra):
        fill(key_server, KEYS)
        session = json.loads(request(key_server, "PUT", "/v1/session/create"))["ID"]
        index = json.loads(request(key_server, "GET", "/v1/kv/a"))[0]["ModifyIndex"]
        steps = [
            outcome(run, key_server, "kv", "put", "-cas", f"-modify-index={index}", "a", "2"),
            outcome(run, key_server, "kv", "put", "-acquire", f"-session={session}", "a", "3"),
            outcome(run, key_server, "kv", "put", "-release", f"-session={session}", "-flags=5", "a", "4"),
        ]
        index = json.loads(request(key_server, "GET", "/v1/kv/a"))[0]["ModifyIndex"]
        steps.append(outcome(run, key_server, "kv", "delete", "-cas", f"-modify-index={index}", "a"))
        found.append(json.dumps(steps).replace(session, "SESSION"))
        request(key_server, "PUT", f"/v1/session/destroy/{session}")
    assert found[0] == found[1]
    assert "Success! Lock released on: a" in found[1]


def test_either_imports_what_the_other_has_exported(key_server: str, consul: Run, rostra: Run, tmp_path: Path) -> None:
    fill(key_server, KEYS)
    file = tmp_path / "keys.json"
    for exports, imports in ((consul, rostra), (rostra, consul)):
        before = outcome(exports, key_server, "kv", "export")
        file.write_text(before.out)
        request(key_server, "DELETE", "/v1/kv/?recurse")
        after = outcome(imports, key_server, "kv", "import", f"@{file}")
        assert (after.code, after.err, after.keys) == (0, "", before.keys)


def test_a_value_of_the_largest_size_is_imported_too(key_server: str, rostra: Run, tmp_path: Path) -> None:
    """Base64 makes it larger than a transaction may be."""
    large: Keys = {"large": (bytes(512 * 1024), 3), **{f"small/{number}": (b"x", 0) for number in range(150)}}
    fill(key_server, large)
    before = outcome(rostra, key_server, "kv", "export")
    (tmp_path / "keys.json").write_text(before.out)
    request(key_server, "DELETE", "/v1/kv/?recurse")
    after = outcome(rostra, key_server, "kv", "import", f"@{tmp_path / 'keys.json'}")
    assert after.keys == before.keys
    assert after.out.count("Imported: ") == len(large)


WRONG = {
    "kv put -base64 a '***'": "Error! Cannot base 64 decode data: Only base64 data is allowed",
    """kv import '[{"key":"i"},{"key":"j","value":"***"}]'""": "Error base 64 decoding value for key j: Only base64 data is allowed",
    """kv import '[{"key":"i"},null]'""": 'Cannot unmarshal data: entry 2 has no "key"',
}


@pytest.mark.parametrize("words", WRONG)
def test_bad_input_changes_nothing_where_consul_does(key_server: str, consul: Run, rostra: Run, words: str) -> None:
    """Consul empties the key, or writes those before the mistake."""
    fill(key_server, KEYS)
    before = outcome(rostra, key_server, "kv", "get", "a")
    after = outcome(rostra, key_server, *shlex.split(words))
    assert (after.code, after.err, after.keys) == (1, f"{WRONG[words]}\n", before.keys)
    if "null" not in words:  # there it only crashes
        assert outcome(consul, key_server, *shlex.split(words)).keys != before.keys
