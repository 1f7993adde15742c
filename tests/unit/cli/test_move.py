"""``rostra move check`` and ``rostra move diff``."""

import json
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import msgpack
import pytest
from msgspec.structs import replace

from rostra.common.backup.archive import ArchiveWriter, Meta
from rostra.common.backup.consul_state import Type, write_state
from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model.access import Link, Policy, Token
from rostra.common.model.catalog import Check, HealthStatus, Node, Service
from rostra.common.model.keys import KeyValue
from rostra.common.model.queries import PreparedQuery, QueryFailover, ServiceQuery
from rostra.common.model.sessions import Session

from .conftest import FakeAgent, Rostra

META = Meta(id="2-12-1", cluster="", datacenter="dc1", index=12, term=2, time="", software="")
NODE = Node("n1", "127.0.0.1")
WEB = ServiceOnNode("n1", Service("web", "web", meta={"a": ""}))
BEAT = Check("n1", "beat", "beat", HealthStatus.PASSING, type="ttl")
SESSION = Session("11111111-1111-1111-1111-111111111111", "n1", ttl="10s", lock_delay_ns=40 * 10**9)
KEY = KeyValue(b"a/\xff", b"private value", session=SESSION.id, create_index=3, modify_index=4)
POLICY = Policy("p", "keys", rules='key_prefix "a/" { policy = "write" }')
TOKEN = Token("accessor", "private secret", policies=(Link("p"),))
STATE: Sequence[Record] = (NODE, WEB, BEAT, SESSION, KEY, POLICY, TOKEN)
INTENTION = bytes([Type.INTENTION]) + msgpack.packb({"SourceName": "a", "DestinationName": "b"})

type File = Callable[..., str]


def snapshot(records: Sequence[Record], more: bytes = b"") -> bytes:
    state = b"".join(write_state(records, 12, "dc1")) + more
    return b"".join(ArchiveWriter(META).consul_file([state], len(state)))


def changed(*pairs: tuple[Any, Any]) -> list[Record]:
    """``STATE`` with the second of each pair for the first; None removes it."""
    return [new for record in STATE if (new := next((new for old, new in pairs if old is record), record)) is not None]


@pytest.fixture
def file(tmp_path: Path) -> File:
    def write(records: Sequence[Record], more: bytes = b"") -> str:
        path = tmp_path / f"{len(list(tmp_path.iterdir()))}.snap"
        path.write_bytes(snapshot(records, more))
        return str(path)

    return write


def test_what_each_product_makes_for_itself_is_no_difference(rostra: Rostra, file: File) -> None:
    second = changed((NODE, replace(NODE, meta={"consul-version": "1.22"})), (BEAT, replace(BEAT, output="ok", modify_index=9)))
    outcome = rostra("move", "diff", file(STATE), file([*second, ServiceOnNode("n1", Service("consul", "consul"))]))
    assert (outcome.code, outcome.out) == (0, "Equal: 7 and 7 records\n")


def test_differences_are_named_without_values_and_secrets(rostra: Rostra, file: File) -> None:
    second = changed(
        (WEB, ServiceOnNode("n1", Service("web", "web"))),
        (BEAT, None),
        (KEY, replace(KEY, value=b"private too", modify_index=5)),
        (TOKEN, replace(TOKEN, secret_id="private other")),
    )
    sides = file(STATE), file([*second, KeyValue(b"\x1b[2J")])
    outcome = rostra("move", "diff", *sides)
    assert outcome.code == 2
    assert outcome.out.splitlines() == [
        "service n1/web: differs (Meta)",
        "check n1/beat: only in the first",
        "key \\x1b[2J: only in the second",
        "key a/\\xff: differs (ModifyIndex, Value)",
        "token accessor: differs (SecretID)",
        "NOT equal: 7 and 7 records, 3 differs, 1 only in the first, 1 only in the second",
    ]
    report = json.loads(rostra("move", "diff", "-format=json", *sides).out)
    assert (report["IsEqual"], report["Differences"][0]) == (
        False,
        {"Kind": "service", "Name": "n1/web", "How": "differs", "Detail": "Meta"},
    )


def test_only_what_time_explains_is_expired_and_only_on_request(rostra: Rostra, file: File) -> None:
    free = replace(KEY, session="", modify_index=9)
    later = changed((BEAT, replace(BEAT, status=HealthStatus.CRITICAL)), (SESSION, None), (KEY, free))
    assert rostra("move", "diff", file(STATE), file(later)).code == 2
    outcome = rostra("move", "diff", "-allow-expired", file(STATE), file(later))
    assert (outcome.code, outcome.out.splitlines()[-1]) == (0, "Equal: 7 and 6 records, 3 expired")
    for first, second in (
        (changed((SESSION, replace(SESSION, ttl="0s"))), later),
        (STATE, changed((SESSION, None), (KEY, None))),
        (STATE, changed((SESSION, None), (KEY, replace(free, value=b"")))),
    ):
        assert rostra("move", "diff", "-allow-expired", file(first), file(second)).code == 2


def test_a_record_that_cannot_be_read_is_equal_only_in_a_copy_of_the_file(rostra: Rostra, file: File) -> None:
    first, other = file(STATE, INTENTION), INTENTION[:1] + msgpack.packb({"SourceName": "a", "DestinationName": "b", "Action": "deny"})
    for second, code in ((file(STATE, other), 2), (first, 0), (shutil.copy(first, f"{first}.copy"), 0)):
        outcome = rostra("move", "diff", first, second)
        assert (outcome.code, outcome.out.splitlines()[0]) == (code, "intention a => b: unknown (in the first: rostra has no service mesh)")


def test_the_system_metadata_of_a_newer_consul_is_no_loss_and_no_difference(rostra: Rostra, file: File) -> None:
    metadata = ({"Key": "virtual-ips", "Value": "true"}, {"Key": "server-management-token", "Value": "private secret"})
    newer = file([NODE], b"".join(bytes([31]) + msgpack.packb(each) for each in metadata))
    for words in (("move", "check", f"-snapshot={newer}"), ("move", "diff", newer, file([NODE])), ("snapshot", "inspect", newer)):
        outcome = rostra(*words)
        assert (outcome.code, "private" in outcome.out + outcome.err) == (0, False), outcome
    unknown = rostra("move", "check", "-snapshot", file([NODE], bytes([32]) + msgpack.packb(metadata[0])))
    assert (unknown.code, "record of type 32" in unknown.out) == (2, True)


@pytest.mark.parametrize(
    ("response", "text"), [((403, "Permission denied"), "only a management token"), (snapshot(STATE)[:-9], "Error reading")]
)
def test_a_side_that_is_not_read_whole_is_an_error(rostra: Rostra, agent: FakeAgent, file: File, response: object, text: str) -> None:
    agent.responses["GET /v1/snapshot"] = response
    outcome = rostra("move", "diff", file(STATE), agent.address)
    assert (outcome.code, outcome.out, text in outcome.err) == (1, "", True)


def test_a_missing_file_is_no_address(rostra: Rostra, file: File) -> None:
    assert "Error opening snapshot file" in rostra("move", "diff", file(STATE), "misspelt.snap").err


def test_running_clusters_get_their_own_tokens_and_are_asked_for_permissions(
    rostra: Rostra, agent: FakeAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    def authorize(_: object) -> object:
        is_second = len(agent.requests) % 2 == 0
        return [
            {"Allow": is_second and (each["Segment"], each["Access"]) == ("a/", "write")} for each in json.loads(agent.requests[-1].body)
        ]

    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "of both")
    agent.responses |= {"GET /v1/snapshot": snapshot(STATE), "POST /v1/internal/acl/authorize": authorize}
    outcome = rostra("move", "diff", "-second-token=own", agent.address, agent.address)
    assert (outcome.code, outcome.out.splitlines()[0]) == (2, "rights of token accessor: differs (key 'a/' write)")
    assert [request.headers["X-Consul-Token"] for request in agent.requests] == ["of both", "own", *2 * [TOKEN.secret_id]]
    agent.responses["POST /v1/internal/acl/authorize"] = (403, f"no {TOKEN.secret_id}")
    outcome = rostra("move", "diff", agent.address, agent.address)
    assert (outcome.code, "unknown" in outcome.out, "private" in outcome.out) == (2, True, False)


def test_check_says_what_to_set_and_what_it_has_not_seen(rostra: Rostra, file: File) -> None:
    outcome = rostra("move", "check", "-format=json", "-snapshot", file([*STATE, KeyValue(b"large", bytes(900_000))]))
    report = json.loads(outcome.out)
    assert (outcome.code, report["LockDelaySeconds"], len(report["NotChecked"])) == (0, 40, 1)
    assert report["Settings"] == {
        "raft_first_index": 10**9 + 12,
        "bootstrap_expect": 1,
        "limits.kv_max_value_size": 1 << 20,
        "limits.txn_max_req_len": 2 << 20,
    }


def test_check_names_refusals_losses_and_other_datacenters(rostra: Rostra, file: File, tmp_path_factory: pytest.TempPathFactory) -> None:
    directory = tmp_path_factory.mktemp("c")
    shutil.copytree(Path(__file__).parents[1] / "agent" / "consul" / "written_by_1_8_7", directory / "data")
    (directory / "a.hcl").write_text(
        f'data_dir = "{directory}/data"\nbind_addr = "127.0.0.1"\nno_such_key = 1\nprimary_datacenter = "main"'
    )
    query = PreparedQuery("q", "q", service=ServiceQuery("web", QueryFailover(datacenters=("dc1", "far"))))
    outcome = rostra("move", "check", "-format=json", "-snapshot", file([*STATE, query], INTENTION), str(directory / "a.hcl"))
    report = json.loads(outcome.out)
    assert (outcome.code, report["OtherDatacenters"], report["NotChecked"]) == (2, ["far", "main"], [])
    assert "no_such_key" in report["Refused"][0]
    assert report["Lost"] == [
        "check service:web-1:4: it is a script, and enable_script_checks is not set",
        "Skipped intention a => b: rostra has no service mesh",
    ]
    assert not (directory / "data" / "rostra-data").exists()


@pytest.mark.parametrize(
    ("flags", "warns"), [(["-server"], True), ([], False), (["-server", "-hcl=skip_leave_on_interrupt = true"], False)]
)
def test_check_warns_that_a_server_leaves_on_sigint(rostra: Rostra, flags: list[str], warns: bool) -> None:
    outcome = rostra("move", "check", "--", "-data-dir=/data", "-bind=127.0.0.1", *flags)
    assert ("set skip_leave_on_interrupt = true" in outcome.out, outcome.code) == (warns, 0)


def test_a_check_without_a_type_equals_one_with_a_type(rostra: Rostra, file: File) -> None:
    untyped = replace(BEAT, type="")
    for first, second in ((untyped, BEAT), (BEAT, untyped)):
        assert rostra("move", "diff", file([NODE, first]), file([NODE, second])).code == 0
        sides = file([NODE, first]), file([NODE, replace(second, status=HealthStatus.CRITICAL)])
        assert "differs (Status)" in rostra("move", "diff", *sides).out
        assert rostra("move", "diff", "-allow-expired", *sides).code == 0
    assert "differs (Type)" in rostra("move", "diff", file([NODE, BEAT]), file([NODE, replace(BEAT, type="tcp")])).out


def test_the_own_datacenter_in_capitals_is_no_other_one(rostra: Rostra, file: File, tmp_path: Path) -> None:
    (tmp_path / "a.hcl").write_text('data_dir = "data"\nbind_addr = "127.0.0.1"\ndatacenter = "DC1"\nprimary_datacenter = "DC1"')
    query = PreparedQuery("q", "q", service=ServiceQuery("web", QueryFailover(datacenters=("DC1",))))
    outcome = rostra("move", "check", "-format=json", "-snapshot", file([NODE, query]), str(tmp_path / "a.hcl"))
    assert (outcome.code, json.loads(outcome.out)["OtherDatacenters"]) == (0, [])
