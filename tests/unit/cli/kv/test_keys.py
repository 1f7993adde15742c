"""``rostra kv`` beyond what the tests against Consul compare: files as people save them, prompts on a terminal, long work."""

import json
import os
import pty
import subprocess
import sys
from base64 import b64encode
from pathlib import Path
from urllib.parse import quote

import pytest

from rostra.cli import exits

from ..conftest import FakeAgent, Rostra

ENTRIES = '[{"key": "a", "flags": 7, "value": "aGk="},\r\n {"KEY": "b/ü", "Value": null, "LockIndex": 3}]\r\n'


def written(agent: FakeAgent) -> list[object]:
    """What has been imported: key, flags and value."""
    bodies = [json.loads(request.body) for request in agent.requests if request.path == "/v1/txn"]
    operations = [operation["KV"] for body in bodies for operation in body]
    assert {operation["Verb"] for operation in operations} <= {"set"}
    return [(operation["Key"], operation["Flags"], operation["Value"]) for operation in operations]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le"])
def test_a_file_is_read_as_editors_of_any_system_save_it(rostra: Rostra, agent: FakeAgent, tmp_path: Path, encoding: str) -> None:
    agent.responses["PUT /v1/txn"] = {"Results": [], "Errors": None}
    (tmp_path / "keys").write_bytes(ENTRIES.encode(encoding))
    assert rostra("kv", "import", f"@{tmp_path / 'keys'}").out == "Imported: a\nImported: b/ü\n"
    assert written(agent) == [("a", 7, "aGk="), ("b/ü", 0, "")]


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        ('{"key": "a"}', "Cannot unmarshal data: it is not a list of keys"),
        ('[{"key": "a"}, {"key": ""}]', 'Cannot unmarshal data: entry 2 has no "key"'),
        ('[{"key": "a"}, {"key": "b", "flags": -1}]', 'the "flags" of key b are not a whole number from 0 to 18446744073709551615'),
        ('[{"key": "a"}, {"key": "b", "flags": true}]', 'the "flags" of key b are not a whole number'),
        ('[{"key": "a"}, {"key": "b", "value": 1}]', 'the "value" of key b is not a text in base64'),
        ('[{"key": "a"}, {"key": "b", "value": "aGk"}]', "Error base 64 decoding value for key b: Incorrect padding"),
        ('[{"key": "a"}, {"key": "b", "value": "ü"}]', "Error base 64 decoding value for key b: "),
        ('[{"key": "a"}, {"key": "b", "value": "Welcome to the shop"}]', "Error base 64 decoding value for key b: "),
        ('[{"key": "a"}, {"key": "b", "namespace": "one"}]', 'key b has a "namespace"'),
        ('[{"key": "a"}, {"key": "b", "Partition": "one"}]', 'key b has a "partition"'),
        ('[{"key": "a"}, {"key": "\\ud800"}]', 'Cannot unmarshal data: entry 2 has no "key"'),
        ('[{"key": "a"}', "Cannot unmarshal data: line 1, column 14: expecting ',' delimiter"),
        ('[\n{"key": "a"},\n]', "Cannot unmarshal data: line 2, column 13: a comma with nothing after it"),
        ("[\n// keys\n]", "Cannot unmarshal data: line 2, column 1: JSON has no comments"),
        ("[" * 100_000, "Cannot unmarshal data: it is nested too deeply"),
    ],
)
def test_a_file_with_a_mistake_changes_nothing_and_the_mistake_is_named(rostra: Rostra, agent: FakeAgent, data: str, reason: str) -> None:
    outcome = rostra("kv", "import", data)
    assert (outcome.code, outcome.out) == (exits.FAILED, "")
    assert reason in outcome.err
    assert not agent.requests


def test_a_file_without_its_sign_is_recognised(rostra: Rostra, tmp_path: Path) -> None:
    (tmp_path / "keys").write_text(ENTRIES)
    assert f"for the file of this name, write @{tmp_path / 'keys'}" in rostra("kv", "import", str(tmp_path / "keys")).err


def test_keys_are_written_in_transactions_that_consul_takes(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses.update({"PUT /v1/txn": {"Results": [], "Errors": None}, "PUT /v1/kv/large": True})
    large = b64encode(bytes(500_000)).decode()
    entries = [{"key": f"{number}", "value": ""} for number in range(100)]
    entries += [{"key": "large", "value": large}, *({"key": f"half/{number}", "value": large[:400_000]} for number in range(2))]
    assert rostra("kv", "import", json.dumps(entries)).out.count("Imported") == len(entries)
    assert [len(json.loads(request.body)) for request in agent.requests if request.path == "/v1/txn"] == [64, 36, 1, 1]
    assert max(len(request.body) for request in agent.requests if request.path == "/v1/txn") <= 512 * 1024
    (single,) = [request for request in agent.requests if request.path == "/v1/kv/large"]
    assert single.body == bytes(500_000)


def test_the_key_that_is_refused_is_named_and_those_before_it_are_listed(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses["PUT /v1/txn"] = (409, json.dumps({"Results": None, "Errors": [{"OpIndex": 1, "What": "Permission denied"}]}))
    outcome = rostra("kv", "import", '[{"key": "a"}, {"key": "b"}]')
    assert (outcome.code, outcome.out, outcome.err) == (1, "", "Error! Failed writing data for key b: Permission denied\n")


def on_terminal(agent: FakeAgent, response: str, *words: str) -> tuple[int, str]:
    """Runs a command whose three streams are a terminal, and types the response. Returns the exit code and what the terminal shows."""
    terminal, theirs = pty.openpty()
    command = [sys.executable, "-m", "rostra.cli", *words, f"-http-addr={agent.address}"]
    os.write(terminal, response.encode())
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env={**os.environ, "TERM": "dumb"}) as process:
        os.close(theirs)
        shown = b""
        while True:
            try:
                shown += os.read(terminal, 65536)
            except OSError:  # the other side is closed
                break
        code = process.wait(timeout=60)
    os.close(terminal)
    return code, shown.decode().replace("\r\n", "\n")


def deleted(agent: FakeAgent) -> list[str]:
    return [request.path for request in agent.requests if request.method == "DELETE"]


@pytest.mark.ci
def test_on_a_terminal_the_whole_store_is_deleted_only_after_a_yes(agent: FakeAgent) -> None:
    agent.responses["DELETE /v1/kv/"] = True
    code, shown = on_terminal(agent, "\n", "kv", "delete", "-recurse")
    assert (code, deleted(agent)) == (exits.FAILED, [])
    assert "This deletes every key of the datacenter. Go on? [y/N]" in shown
    code, shown = on_terminal(agent, "y\n", "kv", "delete", "-recurse", "/")
    assert (code, deleted(agent)) == (exits.OK, ["/v1/kv/"])


@pytest.mark.ci
def test_on_a_terminal_a_prefix_that_is_more_than_the_directory_is_asked_about(agent: FakeAgent) -> None:
    agent.responses.update({"GET /v1/kv/web": ["web", "web/", "website", "webs/"], "DELETE /v1/kv/web": True, "DELETE /v1/kv/web/": True})
    code, shown = on_terminal(agent, "n\n", "kv", "delete", "-recurse", "web")
    assert (code, deleted(agent)) == (exits.FAILED, [])
    assert "This also deletes website and 1 more: " in shown
    assert on_terminal(agent, "", "kv", "delete", "-recurse", "web/")[0] == exits.OK
    agent.responses["GET /v1/kv/web"] = ["webs", "website"]  # there is no directory of that name: the prefix is meant
    assert on_terminal(agent, "", "kv", "delete", "-recurse", "web")[0] == exits.OK
    assert deleted(agent) == ["/v1/kv/web/", "/v1/kv/web"]


@pytest.mark.ci
def test_names_cannot_control_a_terminal(agent: FakeAgent) -> None:
    agent.responses["GET /v1/kv/"] = ["a\x1b[2J"]
    assert on_terminal(agent, "", "kv", "get", "-keys")[1] == "a\\x1b[2J\n"


@pytest.mark.ci
def test_an_export_to_a_file_shows_on_the_terminal_how_far_it_is(agent: FakeAgent) -> None:
    agent.responses["GET /v1/kv/"] = [{"Key": "a", "Flags": 0, "Value": None}]
    terminal, theirs = pty.openpty()
    command = [sys.executable, "-m", "rostra.cli", "kv", "export", f"-http-addr={agent.address}"]
    done = subprocess.run(command, env={**os.environ, "TERM": "xterm"}, stdout=subprocess.PIPE, stderr=theirs, check=True, timeout=120)
    os.close(theirs)
    assert json.loads(done.stdout) == [{"key": "a", "flags": 0, "value": ""}]
    assert b"Reading" in os.read(terminal, 65536)
    os.close(terminal)


PRIVATE_KEY = "-----BEGIN PRIVATE KEY-----\nMIIEvQIBADANBg==\n-----END PRIVATE KEY-----"


@pytest.mark.parametrize(
    ("words", "value", "query", "warning"),
    [
        (["k", PRIVATE_KEY], PRIVATE_KEY, {}, ""),
        (["k", "--datacenter=dc1"], "--datacenter=dc1", {}, "looks like the flag -datacenter,"),
        (["k", "--token=abc --verbose"], "--token=abc --verbose", {}, "looks like the flag -token,"),
        (["k", "token"], "token", {}, ""),
        # Consul refuses these lines.
        (["k", "v", "-flags=3"], "v", {"flags": ["3"]}, ""),
        (["k", "-flags=3", "v"], "v", {"flags": ["3"]}, ""),
        (["k", "-flags", "3"], "", {"flags": ["3"]}, ""),
        (["k", "--", "-1"], "-1", {}, ""),
        (["k", "--", "-h"], "-h", {}, ""),
    ],
)
def test_the_one_word_behind_the_key_is_data_and_more_words_may_be_flags(rostra, agent, words, value, query, warning) -> None:
    agent.responses["PUT /v1/kv/k"] = True
    outcome = rostra("kv", "put", *words)
    (request,) = agent.requests
    assert (outcome.code, request.body.decode(), request.query) == (exits.OK, value, query)
    assert "X-Consul-Token" not in request.headers
    assert warning in outcome.err if warning else not outcome.err
    assert "abc" not in outcome.err


@pytest.mark.parametrize("words", [["k", PRIVATE_KEY, "-flags=3"], ["k", "-MIIEvQ", "-flags=3"], [PRIVATE_KEY]])
def test_no_refusal_repeats_a_value(rostra, agent, words) -> None:
    outcome = rostra("kv", "put", *words)
    assert (outcome.code, agent.requests) == (exits.FAILED, [])
    assert "put -- before data that begins with a dash" in outcome.err
    assert "MIIE" not in outcome.err


@pytest.mark.parametrize("key", ["a\r", "\ufeffa", "a\u200b"])
def test_a_name_with_a_hidden_character_is_written_only_if_it_is_there_already(rostra, agent, key) -> None:
    path = f"/v1/kv/{quote(key)}"
    agent.responses[f"PUT {path}"] = True
    outcome = rostra("kv", "put", key, "1")
    assert (outcome.code, [request.method for request in agent.requests]) == (exits.FAILED, ["GET"])
    assert repr(key) in outcome.err
    agent.responses[f"GET {path}"] = [record(key)]
    assert rostra("kv", "put", key, "1").code == exits.OK


def record(key: str) -> dict[str, object]:
    return {"Key": key, "Value": "eA==", "Flags": 0, "LockIndex": 0, "CreateIndex": 1, "ModifyIndex": 1}


def test_a_slash_at_the_start_is_cut_unless_only_the_name_with_it_exists(rostra, agent) -> None:
    agent.responses |= {"GET /v1/kv//a": [record("/a")], "DELETE /v1/kv//a": True, "DELETE /v1/kv/a": True}
    assert rostra("kv", "get", "/a").out == "x\n"
    assert '"key": "/a"' in rostra("kv", "export", "/a").out
    assert rostra("kv", "delete", "/a").out == "Success! Deleted key: /a\n"
    assert agent.requests[-1].path == "/v1/kv//a"
    agent.responses["GET /v1/kv/a"] = [record("a")]
    assert rostra("kv", "delete", "/a").out == "Success! Deleted key: a\n"
    assert agent.requests[-1].path == "/v1/kv/a"


def test_a_name_that_is_not_utf_8_can_be_removed(rostra, agent) -> None:
    agent.responses["DELETE /v1/kv/a%FF"] = True
    assert rostra("kv", "delete", os.fsdecode(b"a\xff")).code == exits.OK


def test_an_export_with_odd_names_is_imported_whole_with_a_warning(rostra, agent) -> None:
    agent.responses["PUT /v1/txn"] = {"Results": [], "Errors": None}
    outcome = rostra("kv", "import", json.dumps([{"key": key, "namespace": "default"} for key in ("a\r", "/b", "c")]))
    assert [key for key, _, _ in written(agent)] == ["a\r", "/b", "c"]
    assert "is now part of a name: 'a\\r' and 1 more" in outcome.err


@pytest.mark.parametrize(("data", "value"), [("aGVs\r\nbG8=\n", b"hello"), ("aGVs bG8=", b"hello"), ("Welcome to the shop", None)])
def test_base64_may_be_wrapped_but_plain_text_is_refused(rostra, agent, data, value) -> None:
    agent.responses["PUT /v1/kv/k"] = True
    rostra("kv", "put", "-base64", "k", data)
    assert [request.body for request in agent.requests] == ([value] if value else [])


@pytest.mark.parametrize("prefix", ["sub/dir/", "sub/dir", "/sub/dir/"])
def test_an_import_goes_into_the_directory_of_prefix(rostra: Rostra, agent: FakeAgent, prefix: str) -> None:
    agent.responses["PUT /v1/txn"] = {"Results": [], "Errors": None}
    assert rostra("kv", "import", f"-prefix={prefix}", '[{"key": "a"}, {"key": "b/"}]').code == exits.OK
    assert written(agent) == [("sub/dir/a", 0, ""), ("sub/dir/b/", 0, "")]


def test_cas_with_index_0_creates_a_key_but_the_index_must_be_given(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses["PUT /v1/kv/a"] = True
    assert rostra("kv", "put", "-cas", "a", "1").err == "Must specify -modify-index with -cas!\n"
    assert rostra("kv", "put", "-cas", "-modify-index=0", "a", "1").code == exits.OK
    assert [request.query for request in agent.requests] == [{"cas": ["0"]}]


@pytest.mark.ci
def test_a_value_cannot_control_a_terminal_and_a_pipe_gets_its_bytes(agent: FakeAgent) -> None:
    value = b"\x1b]0;x\x07\xc2\x9b\xff\r\n\t\xc3\xa9"
    record = {"Key": "k", "Value": b64encode(value).decode(), "Flags": 0, "CreateIndex": 1, "ModifyIndex": 1, "LockIndex": 0}
    agent.responses["GET /v1/kv/k"] = [record]
    assert on_terminal(agent, "", "kv", "get", "k")[1] == "\\x1b]0;x\\x07\\x9b\\xff\\r\n\t\xe9\n"
    command = [sys.executable, "-m", "rostra.cli", "kv", "get", f"-http-addr={agent.address}", "k"]
    assert subprocess.run(command, capture_output=True, check=True, timeout=60).stdout == value + b"\n"


@pytest.mark.ci
@pytest.mark.parametrize("words", ["catalog services", "catalog services -tags", "catalog datacenters", "maint"])
def test_other_commands_cannot_control_a_terminal_either(agent: FakeAgent, words: str) -> None:
    text = "\x1b]0;x\x07"
    agent.responses["GET /v1/catalog/services"] = {text: [text]}
    agent.responses["GET /v1/catalog/datacenters"] = [text]
    agent.responses["GET /v1/agent/checks"] = {f"_service_maintenance:{text}": {"ServiceID": text, "Notes": text}}
    code, shown = on_terminal(agent, "", *words.split())
    assert (code, "\\x1b]0;x\\x07" in shown, "\x1b" in shown) == (exits.OK, True, False)


@pytest.mark.parametrize(("value", "line"), [(b"a  ", "Value            a  "), (b"", "Value")])
def test_details_show_the_value_as_it_is_stored(rostra: Rostra, agent: FakeAgent, value: bytes, line: str) -> None:
    numbers = dict.fromkeys(("Flags", "LockIndex", "CreateIndex", "ModifyIndex"), 1)
    agent.responses["GET /v1/kv/k"] = [{"Key": "k", "Value": b64encode(value).decode(), **numbers}]
    assert rostra("kv", "get", "-detailed", "k").out.splitlines()[-1] == line
