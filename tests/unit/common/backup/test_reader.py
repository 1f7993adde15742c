"""The records of Consul's file: odd ones are kept or named, and a file that is corrupt or made to exhaust the reader is refused."""

import itertools
import random
import tracemalloc
from typing import Any

import msgpack
import pytest

from rostra.common.backup import consul_state, reader
from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.consul_fields import NAMES
from rostra.common.backup.consul_keys import RUN_BYTES, KeyRun
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.records import Record, ServiceOnNode
from rostra.common.model.access import MANAGEMENT_POLICY, Bootstrap, Link, TemplatedPolicy
from rostra.common.model.catalog import HealthStatus, Locality, Node, Service, ServicePort
from rostra.common.model.keys import KeyValue

from .consul_files import MEMBERS, NODE, consuls_file, key, session

ID = "11111111-aaaa-4aaa-8aaa-aaaaaaaaaaaa"
SECRET = "the-secret"
TOKEN = {"AccessorID": "a", "SecretID": SECRET, "Description": "old"}
ENTRY = msgpack.packb("service-defaults") + msgpack.packb({"Entry": {"Name": "web"}})


def read(*records: Any, **options: Any) -> tuple[list[Any], list[str]]:
    each, data = SnapshotReader(), consuls_file(*records, **options)
    found: list[Record] = list(each.read(data[start : start + 4000] for start in range(0, len(data), 4000)))
    return found, [*map(str, each.findings)]


@pytest.mark.parametrize("order", list(itertools.permutations(MEMBERS)))
def test_the_members_may_have_any_order(order: tuple[str, ...]) -> None:
    each = SnapshotReader()
    assert list(each.read([consuls_file((0, NODE), order=order)])) == [Node("n", "10.0.0.1")]
    assert (each.meta.index, each.meta.datacenter, each.is_from_consul) == (100, "east", True)


def test_names_and_values_need_not_be_text() -> None:
    check = {"Node": "n", "CheckID": "c", "Output": b"cut \xc3", "ServiceTags": None}
    (_, found, value), report = read((0, NODE), (0, {**NODE, "Check": check}), key(b"\xff", Value=b"\0\xfe", Flags=2**64 - 1))
    assert (found.output, found.status, report) == ("cut \ufffd", HealthStatus.CRITICAL, [])
    assert value == KeyValue(b"\xff", b"\0\xfe", 2**64 - 1, create_index=1, modify_index=1)


def test_a_changed_library_does_not_make_a_snapshot_corrupt(monkeypatch):
    records, report = read((0, NODE), (0, {**NODE, "Meta": {("a", "list"): 1}}))
    assert (len(records), "values that rostra cannot read" in report[0]) == (1, True)
    monkeypatch.setattr(msgpack, "unpackb", lambda data: None)
    with pytest.raises(TypeError, match="unexpected keyword"):
        read((0, NODE))


def test_a_session_stays_bound_to_the_checks_in_the_old_field() -> None:
    (_, found), _ = read((0, NODE), session(ID, NodeChecks=["serfHealth"], Checks=["serfHealth", "c"]))
    assert (found.node_checks, found.checks) == (("serfHealth", "c"), ("serfHealth", "c"))


def test_the_documented_fields_of_newer_versions_are_read() -> None:
    service = {
        "ID": "s", "Service": "s", "Port": 0, "Ports": [{"Name": "http", "Port": 80, "Default": True}], "Locality": {"Region": "eu"},
        "Proxy": {"DestinationServiceName": "db", "Mode": "", "Config": {"a": 1.0}, "Upstreams": [{"IngressHosts": None}]},
        "Connect": {"Native": True}, "PeerName": "", "Partition": "default", "Namespace": "", "Unknown": [1],
    }  # fmt: skip
    templated = [{"TemplateID": ID, "TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}]
    rules = 'mesh = "write"\npeering = "write"\nidentity_prefix "" { policy = "write" }'
    (_, placed, token, _), report = read(
        (0, NODE), (0, {**NODE, "Service": service}), (17, {**TOKEN, "TemplatedPolicies": templated}), (19, {"ID": ID, "Rules": rules})
    )
    proxy = '{"Config":{"a":1},"DestinationServiceName":"db","Upstreams":[{}]}'
    ports = (ServicePort("http", 80, default=True),)
    assert placed == ServiceOnNode("n", Service("s", "s", port=80, ports=ports, locality=Locality("eu"), proxy=proxy, connect_native=True))
    assert (token.templated_policies, report) == ((TemplatedPolicy("builtin/service", "web"),), [])


def test_consuls_field_counts_if_a_further_field_of_ours_says_something_else() -> None:
    method = {"Name": "m", "Type": "jwt", "RostraConfigText": '{"JWKSURL": "old"}'}
    check = {"Node": "n", "CheckID": "c", "Definition": {"H2PING": "a:1", "H2PingUseTLS": True, "RostraH2PingPlaintext": True}}
    (same, other, _, ping), _ = read(
        *((27, {**method, "Config": {"JWKSURL": url}}) for url in ("old", "new")), (0, NODE), (0, {**NODE, "Check": check})
    )
    assert (same.config, other.config, ping.definition.h2ping_plaintext) == ('{"JWKSURL": "old"}', '{"JWKSURL":"new"}', False)


def test_access_control_stays_closed() -> None:
    before_1970 = b"\x01" + (5).to_bytes(8) + bytes(4) + b"\xff\xff"
    records = (17, {**TOKEN, "Type": "management"}), (17, {**TOKEN, "ExpirationTime": before_1970})
    (legacy, expired, bootstrap), _ = read(*records, (16, {"Key": "kvs", "Value": 3}), (16, {"Key": "acl-token-bootstrap", "Value": 14}))
    assert (legacy.policies, bootstrap) == ((Link(MANAGEMENT_POLICY),), Bootstrap("", 14, 14))
    assert expired.is_expired(10**18)


@pytest.mark.parametrize(
    ("record", "says"),
    [
        (
            (0, {**NODE, "Check": {"Node": "n", "CheckID": "c", "Status": "unknown"}}),
            "Changed check n/c: its status unknown is changed to warning",
        ),
        ((17, {**TOKEN, "Type": "client", "Rules": "x"}), "Changed token a (old): its legacy rules are dropped"),
        ((17, {**TOKEN, "TemplatedPolicies": [{"TemplateName": "builtin/api-gateway"}]}), "Changed token a (old): it has no permissions"),
        ((19, {"ID": ID, "Name": "p", "Rules": 'kye_prefix "" {}'}), "Changed policy p: its tokens have no permissions"),
        ((27, {"Name": "m", "Type": "aws-iam", "Config": {"Key": SECRET}}), "Changed auth method m: it cannot be used to log in"),
        (key("k", Flags=True), "Skipped key k: rostra cannot read its field Flags"),
        (key("k", LockIndex=-1), "Skipped key k: it contains a negative number"),
        (key("k", PeerName="p"), "Skipped key k: it belongs to the peer p"),
        (key("k", Session=ID), "Changed key k: its lock is released"),
        (
            (7, {"ID": ID, "Service": {"Failover": {"Targets": [{"Peer": "p"}]}}}),
            f"Changed query {ID}: failover targets other than datacenters are dropped",
        ),
        ((7, {"ID": ID, "Token": SECRET, "Service": {"Peer": "p"}}), f"Skipped query {ID}: it queries the peer p"),
        ((0, {**NODE, "PeerName": "p"}), "Skipped node n: it belongs to the peer p"),
        ((0, {**NODE, "Service": {"ID": "s", "PeerName": "p"}}), "Skipped service n/s: it belongs to the peer p"),
        ((0, {**NODE, "Service": {"ID": "s", "Service": "s", "Port": -1}}), "Skipped service n/s: it contains a number that is negative"),
        (
            (0, {**NODE, "Service": {"ID": "s", "Weights": {"Passing": "1"}}}),
            "Skipped service n/s: rostra cannot read its field Weights.Pass",
        ),
        ((0, {"Node": "gone", "Check": {"Node": "gone", "CheckID": "c"}}), "Skipped check gone/c: its node is missing"),
        ((0, {"Node": "a\0\n"}), "Skipped node a\\x00\\n: its name contains a NUL character"),
        ((17, {**TOKEN, "AccessorID": ""}), "Skipped token (old): its accessor ID or secret is missing"),
        ((12, {"SourceName": "a", "DestinationName": "b"}), "Skipped intention a => b"),
        ((22, ENTRY), "Skipped configuration entry service-defaults/web"),
        ((14, {"ID": "i", "PrivateKey": SECRET}), "Skipped mesh's key of the authority"),
        ((45, {"Policy": {}}), "Skipped feature gate state"),
        ((31, {"Key": "server-management-token", "Value": SECRET}), "Skipped system metadata server-management-token"),
        ((4, {"ID": SECRET, "Name": "older"}), "Skipped record of type 4 older"),
        ((200, {"Key": "virtual-ips"}), "Skipped record of type 200 virtual-ips"),
        ((2, {"Key": "k", "Value": [{}] * 70_000}), "Skipped record of type 2: it is too large"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_odd_record_is_named_and_does_not_fail_the_file(record: Any, says: str) -> None:
    records, (report,) = read((0, NODE), record, (29, {"ChunkMap": {}}), key("last"))
    assert report.startswith(says)
    assert SECRET not in report
    assert (len(records), records[-1].key) == (2 + says.startswith("Changed"), b"last")


def test_an_auth_method_that_consul_did_not_save_is_named() -> None:
    rules = [(25, {"ID": ID, "AuthMethod": name, "BindType": "role", "BindName": "r"}) for name in ("first", "second")]
    _, (report,) = read(*rules, (27, {"Name": "first", "Type": "jwt", "Config": {"JWKSURL": "u"}}))
    assert report.startswith("Skipped auth method second: it is not in the file")


@pytest.mark.parametrize(
    ("records", "options", "says"),
    [
        ([key("k", Namespace="team")], {}, "key k is in the namespace team"),
        ([(0, {**NODE, "Service": {"ID": "s", "Partition": "p"}})], {}, "service n/s is in the partition p"),
        ([], {"Size": 1}, "its state is 12 bytes, expected 1"),
        ([], {"order": (*MEMBERS, "more")}, "unexpected trailing entry more"),
        ([], {"order": ("meta.json", "state.bin", "state.bin")}, "found state.bin instead of SHA256SUMS"),
        ([], {"order": ("meta.json", "../state.bin")}, "instead of state.bin"),
        ([b"\x02"], {}, "ends in the middle of a record"),
        ([b"\x02\xc1"], {}, "not valid msgpack"),
        ([b"\x02" + b"\x91" * 5000], {}, "not valid msgpack"),
        ([bytes(1 << 20)], {}, "a record of type 0 is not a map"),
        ([b"\x02\xdd\xff\xff\xff\xff"], {}, "ends in the middle of a record"),
        ([b"\x02" + b"\xdd\x00\xff\xff\xff" * 500], {}, "ends in the middle of a record"),
        ([b"\x02\xdb\xff\xff\xff\xff", bytes(2 << 20)], {}, "a record in the snapshot exceeds the limit of 1048576 bytes"),
        ([b"\x63\x01" * 100], {}, "more than 20 records that rostra cannot restore"),
        ([key("k")] * 300, {}, "exceeds the limit of 200 records"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_file_is_refused_in_little_memory(monkeypatch: pytest.MonkeyPatch, records: Any, options: Any, says: str) -> None:
    monkeypatch.setattr(consul_state, "MAX_RECORD_BYTES", 1 << 20)
    for name, limit in (("MAX_LISTED", 10), ("MAX_UNLISTED", 20), ("MAX_RECORDS", 200)):
        monkeypatch.setattr(reader, name, limit)
    data = consuls_file(*records, **options)
    tracemalloc.start()
    try:
        with pytest.raises(BadSnapshot, match=says):
            list(SnapshotReader().read([data]))
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


def test_runs_of_keys_are_read_and_checked_like_single_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    odd = [None, True, 0, -1, 2**64 - 1, 0.0, "", ID, b"\xff", bytes(RUN_BYTES), msgpack.ExtType(1, b""), [], [1], {}, {1: 1}]
    _, usual = key("k", 3, 4, Value="v", Flags=5, LockIndex=6)
    unusual = [(2, {**usual, name: value}) for name in (*usual, "PeerName") for value in odd]
    unusual += [(5, usual), (99, usual), (2, {"Key": "short"})]
    data = consuls_file((0, NODE), session(ID), *(record for each in unusual for record in [*[(2, usual)] * 10, each]))

    def result() -> object:
        each = SnapshotReader()
        return [(repr(record), each.record_size) for record in each.read([data])], each.findings, each.summary

    assert sum(len(each.keys) for each in SnapshotReader().feed(data) if isinstance(each, KeyRun)) > 1000
    in_runs = result()
    monkeypatch.setattr(consul_state, "leading_keys", lambda state: KeyRun([], []))
    assert result() == in_runs


def test_no_value_of_any_field_is_more_than_a_finding() -> None:
    random_of = random.Random(1)
    names = sorted(
        {row if isinstance(row, str) else row[0] for rows in NAMES.values() for row in rows.values() if row} | {"Check", "Coord"}
    )
    plain = [None, True, -1, 2**64 - 1, 1.5, float("nan"), "", "n", ID, b"\xff", msgpack.ExtType(1, b""), msgpack.Timestamp(1), [], {}]

    def value(depth: int) -> Any:
        if not depth or random_of.random() < 0.6:
            return random_of.choice(plain)
        return [value(depth - 1)] if random_of.random() < 0.3 else fields(depth - 1)

    def fields(depth: int) -> dict[str, Any]:
        return {name: value(depth) for name in random_of.sample(names, 5)}

    usual = {"Node": "n", "ID": ID, "Key": "k", "Name": "m", "Type": "jwt", **TOKEN}
    records, report = read((0, NODE), *((number, {**usual, **fields(2)}) for number in [*consul_state.Type, 99] * 60))
    assert len(records) > 100 < len(report)
