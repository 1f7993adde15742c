"""The commands and the Python client for the history of keys, against a real agent with access control."""

import json
import os
import pty
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import pytest

from rostra.cli.main import main
from rostra.client import BadSetting, Client, Conflict, sync
from tests.support.waiting import eventually

from ..harness.deployment import Deployment, dev_agent

pytestmark = pytest.mark.process

ROOT = "root-token"
TOKENS = f'initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}"'
CLOSED = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}'


class Outcome(NamedTuple):
    code: int
    out: str
    err: str


type Kv = Callable[..., Outcome]


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    deployment = dev_agent(tmp_path_factory.mktemp("undo"), CLOSED, token=ROOT)
    try:
        deployment.start()
        yield deployment
    finally:
        deployment.stop()


@pytest.fixture
def kv(closed: Deployment, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Kv:
    """Runs ``rostra kv …`` in this process."""
    monkeypatch.setenv("CONSUL_HTTP_ADDR", closed.http_address)
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", ROOT)

    def run(*words: str) -> Outcome:
        capsys.readouterr()
        return Outcome(main(["kv", *words]), *capsys.readouterr())

    return run


@pytest.fixture
def keys(closed: Deployment, kv: Kv) -> Iterator[sync.Keys]:
    """There are no keys yet, and those with ``c/`` have a history."""
    assert kv("history", "enable", "c/") == (0, "Success! Enabled the history of prefix: c/\n", "")
    with sync.Client(closed.http_address, token=ROOT) as client:
        yield client.keys
    assert kv("history", "disable", "c/").code == kv("delete", "-recurse").code == 0


def now(closed: Deployment) -> str:
    return closed.api.get("/v1/kv-history/c/").headers["X-Consul-Index"]


def state(keys: sync.Keys) -> dict[str, tuple[bytes, int]]:
    return {entry.key: (entry.value, entry.flags) for entry in keys.list("")}


def fill(kv: Kv, count: int) -> None:
    assert kv("import", json.dumps([{"key": f"c/{number:04}", "value": "eA=="} for number in range(count)])).code == 0


def on_terminal(*words: str, response: str = "", meanwhile: Callable[[], object] = lambda: None) -> tuple[int, str]:
    """Runs ``rostra kv …`` on a terminal. At its prompt, calls ``meanwhile`` and types the response."""
    terminal, theirs = pty.openpty()
    command, environment = [sys.executable, "-m", "rostra.cli", "kv", *words], {**os.environ, "TERM": "xterm"}
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=environment) as process:
        os.close(theirs)
        shown = b""
        with suppress(OSError):  # the other side is closed
            while True:
                shown += os.read(terminal, 65536)
                if shown.endswith(b"[y/N] "):
                    meanwhile()
                    os.write(terminal, f"{response}\n".encode())
    os.close(terminal)
    return process.returncode, shown.decode().replace("\r\n", "\n")


def test_the_versions_show_author_size_flags_and_deletions(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    keys.put("c/a", "one", flags=7)
    keys.delete("c/a")
    keys.put("c/b", "")
    accessor = closed.api.get("/v1/acl/token/self").json()["AccessorID"]
    header, *rows = (line.split() for line in kv("history", "-recurse", "c/").out.splitlines())
    assert header == ["Index", "Time", "Author", "Size", "Flags", "Key"]
    assert [row[2:] for row in rows] == [[accessor, "deleted", "0", "c/a"], [accessor, "3", "7", "c/a"], [accessor, "0", "0", "c/b"]]
    assert kv("get", "-at", rows[1][0], "c/a").out == "one\n"
    assert kv("get", "-at", rows[1][0], "-recurse", "-base64", "c/").out == "c/a:b25l\n"
    assert kv("get", "-at", rows[0][0], "c/a") == (1, "", f"Error! No key existed at {rows[0][0]}: c/a\n")
    assert [each["Value"] for each in json.loads(kv("history", "-format=json", "c/a").out)["Versions"]] == [None, "b25l"]
    assert [version.value for version in keys.history("c/", recurse=True).versions] == [None, b"one", b""]


@pytest.fixture
def zone(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], None]]:
    """Sets the time zone of this process."""

    def move_to(name: str) -> None:
        monkeypatch.setenv("TZ", name)
        time.tzset()

    yield move_to
    monkeypatch.undo()
    time.tzset()


def test_the_index_and_the_time_of_a_row_mean_that_row_in_every_zone(zone: Callable[[str], None], kv: Kv, keys: sync.Keys) -> None:
    for value in "123":
        assert kv("put", "c/a", value).code == 0
    zone("NPT-5:45")
    rows = [line.split() for line in kv("history", "c/a").out.splitlines()[1:]]
    records = json.loads(kv("history", "-format=json", "c/a").out)["Versions"]
    zone("EST5EDT,M3.2.0,M11.1.0")
    for value, row, record, version in zip("321", rows, records, keys.history("c/a").versions, strict=True):
        assert keys.get("c/a", at=version.time).value == keys.diff("c/a", until=version.time)[0].after.value == value.encode()
        for moment in (row[0], row[1], row[1].partition("T")[2], record["Time"]):
            assert kv("get", "-at", moment, "-recurse", "c/").out == f"c/a:{value}\n"
            assert kv("diff", "-to", moment, "c/a").out.endswith(f"\n+{value}\n")
            if moment == row[1]:
                keys.put("c/a", "bad")
            assert (kv("rollback", "-yes", "-to", moment, "c/a").err, keys.get("c/a").value) == ("", value.encode())
    for unclear in ("2026-11-01T01:30:00", "2026-03-08T02:30:00"):
        assert "add its offset" in kv("rollback", "-yes", "-to", unclear, "c/a").err


def test_a_rollback_to_the_future_only_warns(kv, keys, caplog):
    keys.put("c/a", "new")
    outcome = kv("rollback", "-yes", "-to=2999-01-01T00:00Z", "c/a")
    assert (outcome.code, "is in the future" in outcome.err) == (0, True)
    assert keys.rollback("c/a", datetime.fromisoformat("2999-01-01T00:00Z")).differences == ()
    assert "is in the future" in caplog.text


def test_a_rollback_to_a_time_without_its_fraction_warns(kv: Kv, keys: sync.Keys) -> None:
    enabled_s = int(time.time())
    eventually(lambda: time.time() > enabled_s + 1.1, 10, "the history has the beginning of this second")
    keys.put("c/a", "x")
    (version,) = keys.history("c/a").versions
    assert f"To keep them, use -to {version.index}." in kv("rollback", "-to", version.time.isoformat(timespec="seconds"), "c/a").err


def test_a_row_from_before_the_history_or_from_a_backup_can_be_given_back(kv: Kv, keys: sync.Keys, tmp_path: Path) -> None:
    keys.put("d/a", "1")
    assert kv("history", "enable", "d/").code == kv("put", "d/a", "2").code == kv("delete", "d/a").code == 0
    deleted, second, first = keys.history("d/a").versions
    assert (first.time, kv("rollback", "-yes", "-to", str(first.index), "d/a").code, keys.get("d/a").value) == (None, 0, b"1")
    assert main(["snapshot", "save", f"{tmp_path}/s"]) == main(["snapshot", "restore", f"{tmp_path}/s"]) == 0
    assert [keys.get("d/a", at=at).value for at in (first.index, second.index, second.time)] == [b"1", b"2", b"2"]
    assert keys.get("d/a", at=deleted.time) is None
    for moment in (str(first.index), second.time.isoformat()):
        assert "complete only from" in kv("rollback", "-yes", "-recurse", "-to", moment, "d/").err
    assert kv("history", "disable", "d/").code == 0


def test_a_key_may_have_the_name_of_a_subcommand(kv: Kv, keys: sync.Keys) -> None:
    assert kv("history", "enable", "-keep=3", "list").code == 0
    keys.put("list", "x")
    assert kv("history", "--", "list").out.split()[-3:] == ["1", "0", "list"]
    assert [line.split()[:2] for line in kv("history", "list").out.splitlines()[1:]] == [["c/", "20"], ["list", "3"]]
    for word in ("enable", "disable", "purge"):
        assert kv("history", word) == (1, "", "Error! Missing argument. If this word is the name of a key, put -- before it\n")
    assert kv("history", "disable", "list").code == 0


def test_a_difference_is_the_last_change_or_that_between_two_moments(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    assert "no change of" in kv("diff", "c/a").err
    keys.put("c/a", "x\n1")
    first = now(closed)
    keys.put("c/a", "x\n2")
    second = now(closed)
    keys.put("c/a", "x\n2", flags=5)
    keys.put("c/b", b"\xff")
    assert kv("diff", "c/a").out == "c/a: 3 bytes → 3 bytes with flags 5\n"
    assert kv("diff", "-recurse", "c/").out == "c/b: no key → 1 byte\n  (binary)\n"
    lines = "@@ -1,2 +1,2 @@\n x\n-1\n+2\n"
    assert kv("diff", "-to", second, "c/a").out == f"c/a: 3 bytes → 3 bytes\n{lines}"
    assert kv("diff", "-from", first, "-to", second, "-recurse", "c/").out == f"c/a: 3 bytes → 3 bytes\n{lines}"
    assert kv("diff", "-from", first, "c/a").out == f"c/a: 3 bytes → 3 bytes with flags 5\n{lines}"


def test_a_long_text_is_compared_unless_most_of_it_differs(kv: Kv, keys: sync.Keys) -> None:
    lines = [str(number) for number in range(40_000)]
    keys.put("c/a", "\n".join(lines))
    keys.put("c/a", "\n".join(lines).replace("\n777\n", "\nx\n"))
    assert "\n-777\n+x\n" in kv("diff", "c/a").out
    keys.put("c/a", "\n".join(reversed(lines)))
    assert kv("diff", "c/a").out.splitlines()[1:] == ["  (too many lines differ to show them)"]


def test_a_rollback_restores_values_and_flags_and_can_be_undone(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    for name, value in {"changed": b"\0\xff", "deleted": b"", "flags": b"f", "same": b"s", "grün ?#%": b"g"}.items():
        keys.put(f"c/{name}", value, flags=2**64 - 1)
    good, index, same = state(keys), now(closed), keys.get("c/same")
    keys.put("c/changed", "bad")
    keys.delete("c/deleted")
    keys.put("c/flags", "f")
    keys.put("c/grün ?#%", "bad")
    keys.put("c/new", "n")
    bad = state(keys)
    shown = kv("rollback", "-recurse", "-to", index, "c/")
    assert (shown.code, shown.err, state(keys)) == (1, "Nothing was changed: without a terminal, a rollback needs -yes\n", bad)
    done = kv("rollback", "-recurse", "-to", index, "-yes", "c/")
    assert (done.code, done.err, state(keys), keys.get("c/same")) == (0, "", good, same)
    assert done.out.startswith(shown.out)
    assert len({entry.index for entry in keys.list("c/") if entry != same}) == 1, "one transaction"
    assert kv("rollback", "-recurse", "-to", index, "c/") == (0, f"Nothing differs from {index}.\n", "")
    assert kv("rollback", "-recurse", "-to", re.findall(r"with -to (\d+)", done.out)[0], "-yes", "c/").code == 0
    assert state(keys) == bad


def test_a_dropped_version_never_looks_like_a_missing_key(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    keys.put("c/a", "secret")
    index = now(closed)
    keys.put("c/a", "new")
    keys.put("other", "x")
    assert kv("history", "purge", "c/a").code == 0
    complete_from = keys.history("c/a").complete_from
    assert complete_from > int(index)
    for command in (["get", "-at"], ["diff", "-from"], ["rollback", "-yes", "-to"]):
        for what, reason in ((["c/a"], str(complete_from)), (["-recurse", "c/"], str(complete_from)), (["other"], "history")):
            refused = kv(*command, index, *what)
            assert (refused.code, refused.out, reason in refused.err) == (1, "", True), refused.err
    assert "no prefix with a history" in kv("history", "other").err
    with pytest.raises(Conflict):
        keys.get("c/a", at=int(index))
    assert state(keys) == {"c/a": (b"new", 0), "other": (b"x", 0)}


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["get", "-at=", "c/a"], '-at "" is no index and no time'),
        (["get", "-at=9999-12-31T23:59:59-10:00", "c/a"], "is no index and no time"),
        (["get", "-at=5", "-keys", "c/"], "-at cannot be used with -keys"),
        (["get", f"-at={2**40}", "c/a"], "400"),
        (["rollback", "-yes", "-recurse", "c/"], '-to "" is no index and no time'),
        (["get", "-at=0001-01-01T00:00+10:00", "c/a"], "is no index and no time"),
        (["rollback", "-yes", "-to=5"], "Missing KEY"),
        (["diff", "-to=14:02", "c/a"], "needs a beginning"),
        (["history", "enable", "-keep=0", "d/"], "keep"),
    ],
)
def test_a_mistake_is_named(kv: Kv, keys: sync.Keys, words: list[str], error: str) -> None:
    refused = kv(*words)
    assert (refused.code, refused.out, error in refused.err) == (1, "", True), refused.err


def test_a_locked_key_stops_a_rollback_before_any_write(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    index, session = now(closed), closed.api.put("/v1/session/create", {"LockDelay": "0s"}).json()["ID"]
    keys.put("c/a", "x")
    assert kv("put", "-acquire", f"-session={session}", "c/z", "x").code == 0
    refused = kv("rollback", "-recurse", "-yes", "-to", index, "c/")
    assert refused == (1, "", f'Error! "c/z" is locked by the session {session}; nothing was changed\n')
    assert list(state(keys)) == ["c/a", "c/z"]
    closed.api.put(f"/v1/session/destroy/{session}")
    assert kv("rollback", "-recurse", "-yes", "-to", index, "c/").code == 0, "the end of the lock has changed the index for cas"


def test_on_a_terminal_it_asks_and_obeys_no_control_character(closed: Deployment, keys: sync.Keys) -> None:
    index = now(closed)
    keys.put("c/\x1b[2J\n", "\x1b[2J\r")
    code, shown = on_terminal("rollback", "-recurse", "-to", index, "c/", response="n")
    assert shown == "c/\\x1b[2J\\n: 5 bytes → no key\n@@ -1 +0,0 @@\n-\\x1b[2J\\r\nRoll back 1 key? [y/N] n\nNothing was changed\n"
    assert (code, len(state(keys))) == (1, 1)
    for words in (["history"], ["get", "-at", now(closed)]):
        assert on_terminal(*words, "-recurse", "c/")[1].count("\\x1b[2J\\n") == 1
    assert (on_terminal("history", "disable", "c/", response="n")[0], len(keys.history("c/", recurse=True).versions)) == (1, 1)


def test_a_long_rollback_warns_first_and_stops_at_a_key_that_changed_meanwhile(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    fill(kv, 1100)  # more than a page
    good, index = state(keys), now(closed)
    keys.delete_all("c/")
    code, shown = on_terminal("rollback", "-recurse", "-to", index, "c/", response="y", meanwhile=lambda: keys.put("c/0300", "theirs"))
    assert "Warning: the rollback is not atomic: it takes 9 transactions.\nRoll back 1100 keys? [y/N]" in shown
    assert "Restoring" in shown
    assert shown.endswith('Error! stopped at "c/0300": it has changed meanwhile; keys restored before that: 256\n')
    assert (code, len(state(keys)), state(keys)["c/0300"]) == (1, 257, (b"theirs", 0))
    with pytest.raises(Conflict, match="not atomic"):
        keys.rollback("c/", int(index), recurse=True)
    assert len(keys.rollback("c/", int(index), recurse=True, partial=True).differences) == 1100 - 256
    assert state(keys) == good


def test_a_value_too_large_for_a_transaction_is_written_with_cas_too(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    large = b"\xff" * 512 * 1024
    keys.put("c/a", large, flags=3)
    index = now(closed)
    keys.put("c/a", "bad")
    code, shown = on_terminal("rollback", "-to", index, "c/a", response="y", meanwhile=lambda: keys.put("c/a", "theirs"))
    assert (code, "it has changed meanwhile" in shown, state(keys)) == (1, True, {"c/a": (b"theirs", 0)})
    assert kv("rollback", "-yes", "-to", index, "c/a").code == 0
    assert state(keys) == {"c/a": (large, 3)}


def test_odd_names_never_make_a_rollback_write_other_keys(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    assert closed.api.put("/v1/kv/c/%FF", 1).json() is True
    index = now(closed)
    closed.api.put("/v1/kv/c/%FF", 2)
    keys.put("c/d/a", "x")
    before = state(keys)
    assert kv("rollback", "-yes", "-to", index, "c//d/a").out == kv("rollback", "-yes", "-recurse", "-to", index, "c//d/").out
    assert state(keys) == before
    done = kv("rollback", "-yes", "-recurse", "-to", index, "c/")
    assert (done.err, state(keys)) == ("Warning: keys whose names are not UTF-8 stay as they are.\n", {"c/\ufffd": (b"2", 0)})


def test_a_token_that_may_not_read_all_keys_gets_an_explanation(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    rules = 'key_prefix "c/" { policy = "write" } key "c/hidden" { policy = "deny" } key "c/fixed" { policy = "read" }'
    assert closed.api.put("/v1/acl/policy", {"Name": "team", "Rules": rules}).is_success
    token = closed.api.put("/v1/acl/token", {"Policies": [{"Name": "team"}]}).json()["SecretID"]
    keys.put("c/hidden", "secret")
    index = now(closed)
    keys.delete("c/hidden")
    keys.put("c/a", "x")
    listed = kv("history", f"-token={token}", "-recurse", "c/")
    assert ("hidden" in listed.out, "may not read are left out" in listed.err) == (False, True)
    assert "Permission denied" in kv("get", f"-token={token}", "-at", index, "c/hidden").err
    with sync.Client(closed.http_address, token=token) as client, pytest.raises(Conflict, match="may not read"):
        client.keys.rollback("c/", int(index), recurse=True)
    done = kv("rollback", f"-token={token}", "-yes", "-recurse", "-to", index, "c/")
    assert (done.code, "Warning: keys that the token may not read stay as they are." in done.err, state(keys)) == (0, True, {})
    keys.put("c/a", "x")
    keys.put("c/fixed", "x")
    refused = kv("rollback", f"-token={token}", "-yes", "-recurse", "-to", index, "c/")
    assert (refused.code, "Permission denied" in refused.err, len(state(keys))) == (1, True, 2)


def test_a_rollback_promises_no_undo_that_would_be_refused(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    assert kv("history", "enable", "-keep", "1", "c/").code == 0
    before = int(now(closed))
    keys.put("c/new", "x")
    deleted = keys.rollback("c/new", to=before)
    latest = now(closed)
    done = kv("rollback", "-yes", "-to", str(deleted.undo_to), "c/new")
    assert (state(keys), "To undo" in done.out, "cannot be undone" in done.err) == ({"c/new": (b"x", 0)}, False, True)
    assert "is complete only from" in kv("rollback", "-yes", "-to", latest, "c/new").err


async def test_the_async_client_takes_indexes_and_times(closed: Deployment, kv: Kv, keys: sync.Keys) -> None:
    async with Client(closed.http_address, token=ROOT) as client:
        await client.keys.put("c/a", "good", flags=1)
        await client.keys.put("c/a", "bad")
        bad, good = (await client.keys.history("c/a")).versions
        for at in (good.index, good.time, good.time.astimezone().replace(tzinfo=None)):
            entry = await client.keys.get("c/a", at=at)
            assert (entry.value, entry.flags) == (b"good", 1)
        assert await client.keys.get("c/a", at=good.index - 1) is None
        assert kv("get", "-at", datetime.now(UTC).isoformat(), "c/a").out == "bad\n"
        (change,) = await client.keys.diff("c/a")
        assert (change.key, change.before.value, change.after.value) == ("c/a", b"good", bad.value)
        done = await client.keys.rollback("c/a", to=good.index)
        assert state(keys) == {"c/a": (b"good", 1)}
        await client.keys.rollback("c/a", to=done.undo_to)
        assert state(keys) == {"c/a": (b"bad", 0)}
        with pytest.raises(BadSetting, match=r"^to: "):
            await client.keys.rollback("c/a", to=None)
