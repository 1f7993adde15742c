"""Bodies as clients of any version send them: every field, empty or not, in any spelling, and what reads have shown."""

import contextlib
import json
import re
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.common.model.catalog import CheckDefinition, Registration, Weights
from rostra.common.model.check_kinds import CHECK_KINDS, CheckKind
from rostra.gateway.api.discovery.payloads import AgentCheckBody, AgentServiceBody, DeregisterBody, RegisterBody, TtlBody
from rostra.gateway.api.discovery.records import definition_record
from rostra.gateway.api.discovery.registrations import local_check, registration
from rostra.gateway.api.kv.transaction_requests import OperationBody
from rostra.gateway.http import bodies
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.encoding import encode_json
from rostra.gateway.http.response import HttpError

from ...conftest import World

KINDS = [RegisterBody, DeregisterBody, AgentServiceBody, AgentCheckBody, TtlBody]

GO_SERVICE = {
    "Kind": "", "ID": "w", "Service": "w", "Tags": None, "Meta": None, "Port": 1, "Address": "", "SocketPath": "", "TaggedAddresses": None,
    "Weights": {"Passing": 0, "Warning": 0}, "EnableTagOverride": False, "CreateIndex": 0, "ModifyIndex": 2**64 - 1, "ContentHash": "",
    "Proxy": None, "Connect": None, "PeerName": "", "Namespace": "", "Partition": "", "Datacenter": "", "Ports": None, "Locality": None,
}  # fmt: skip
GO_CHECK = {
    "Node": "n1", "CheckID": "c", "Name": "c", "Status": "passing", "Notes": "", "Output": "", "ServiceID": "w", "ServiceName": "w",
    "Type": "", "ExposedPort": 0, "Interval": "", "Timeout": "", "PeerName": "", "Namespace": "", "Partition": "",
    "Definition": {"HTTP": "", "Header": None, "Interval": "0s", "Timeout": "0s", "DeregisterCriticalServiceAfter": "0s"},
}  # fmt: skip


def snake_case(name: str) -> str:
    return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()


@pytest.mark.parametrize("kind", KINDS)
def test_every_field_may_be_null_or_have_its_empty_value_in_any_spelling(kind: type[Body]) -> None:
    for spelled in (str, str.lower, str.upper, snake_case):
        empty = {spelled(name): value for name, value in msgspec.to_builtins(kind()).items()}
        assert decode_body(msgspec.json.encode(empty), kind) == kind()
        assert decode_body(msgspec.json.encode(dict.fromkeys(empty)), kind) == kind()


async def test_every_field_that_a_go_program_sends_to_the_catalog_is_taken(world: World) -> None:
    body = {
        "ID": "", "Node": "n1", "Address": "1.1.1.1", "TaggedAddresses": None, "NodeMeta": None, "Datacenter": "", "Service": GO_SERVICE,
        "Check": GO_CHECK, "Checks": None, "SkipNodeUpdate": False, "Partition": "", "Locality": {"Region": "", "Zone": ""},
        "WriteRequest": {"Token": ""},
    }  # fmt: skip
    response = await world.put("/v1/catalog/register", msgspec.json.encode(body))
    assert (response.status, response.text) == (200, "true")
    command = world.hub.commands[0]
    assert isinstance(command, Registration)
    assert command.service is not None
    assert command.service.weights == Weights()
    response = await world.put(
        "/v1/catalog/deregister", '{"Node":"n1","Address":"","ServiceID":"","Namespace":"default","Partition":"default"}'
    )
    assert response.status == 200


@pytest.mark.parametrize(
    ("kind", "field", "value", "text"),
    [
        (RegisterBody, "Partition", "a", '"Partition" is not supported: only the "default" partition exists'),
        (DeregisterBody, "PeerName", "dc2", '"PeerName" is not supported: rostra has no cluster peering'),
        (AgentServiceBody, "Namespace", "a", '"Namespace" is not supported: only the "default" namespace exists'),
        (AgentCheckBody, "exposed_port", 1, '"exposed_port" is not supported: rostra has no proxy that could expose checks'),
        (AgentCheckBody, "Script", "true", '"Script" is not supported: specify the command as a list in "Args"'),
        (AgentCheckBody, "Scirpt", "", 'json: unknown field "Scirpt"'),
    ],
)
def test_a_field_that_asks_for_what_is_not_served_is_refused_by_name(kind: type[Body], field: str, value: Any, text: str) -> None:
    with pytest.raises(HttpError) as refusal:
        decode_body(msgspec.json.encode({field: value}), kind)
    assert (refusal.value.status, str(refusal.value)) == (400, f"Request decode failed: {text}")


def test_a_deeply_nested_field_of_another_version_is_taken_or_refused_but_never_a_failure() -> None:
    for depth in range(100, 1100, 50):
        with contextlib.suppress(HttpError):
            assert decode_body(b'{"Name":"web","Ports":' + b"[" * depth + b"]" * depth + b"}", AgentServiceBody).name == "web"


async def test_interval_and_timeout_beside_the_definition_of_a_check_are_kept(world: World) -> None:
    check = '{"Name":"c","Interval":"10s","Timeout":"2s","Definition":{"HTTP":"http://x","Timeout":"3s"}}'
    await world.put("/v1/catalog/register", '{"Node":"n1","Address":"1.1.1.1","Check":' + check + "}")
    command = world.hub.commands[0]
    assert isinstance(command, Registration)
    assert command.checks[0].definition == CheckDefinition(http="http://x", interval_s=10.0, timeout_s=3.0)


async def test_what_the_agent_shows_can_be_sent_back(world: World) -> None:
    await world.put(
        "/v1/agent/service/register", '{"ID":"w1","Name":"web","Port":80,"Tags":["a"],"Meta":{"k":"v"},"Weights":{"Passing":3}}'
    )
    registered = world.agent.calls[-1][1]
    for shown in ((await world.get("/v1/agent/services")).json["w1"], (await world.get("/v1/agent/service/w1")).json):
        assert (await world.put("/v1/agent/service/register", msgspec.json.encode(shown))).status == 200
        assert world.agent.calls[-1][1] == registered


async def test_what_the_catalog_shows_can_be_sent_back(world: World) -> None:
    definition = '{"HTTP":"http://x","Interval":"10s","Timeout":"2s","Header":{"A":["b"]}}'
    await world.put(
        "/v1/catalog/register",
        '{"Node":"n1","Address":"1.1.1.1","NodeMeta":{"k":"v"},"Service":{"Service":"web","Port":80,"Meta":{"a":"b"}},'
        '"Check":{"Name":"c","ServiceID":"web","Status":"passing","Definition":' + definition + "}}",
    )
    shown: Any = (await world.get("/v1/health/service/web")).json
    entry = shown[0]
    body = entry["Node"] | {"Service": entry["Service"], "Checks": entry["Checks"]}
    assert (await world.put("/v1/catalog/register", msgspec.json.encode(body))).status == 200
    assert (await world.get("/v1/health/service/web")).json[0]["Checks"][0]["Definition"] == entry["Checks"][0]["Definition"]
    assert (await world.get("/v1/catalog/nodes")).json[0]["Meta"] == {"k": "v"}
    await world.put("/v1/agent/service/register", '{"Name":"web"}')
    assert (await world.put("/v1/agent/check/register", msgspec.json.encode(entry["Checks"][0]))).status == 200
    sent: Any = world.agent.calls[-1][1]
    assert sent.definition == CheckDefinition(http="http://x", interval_s=10.0, timeout_s=2.0, header={"A": ("b",)})


def test_another_name_of_a_field_does_not_hide_the_fields_own() -> None:
    for body in (
        '{"Name":"web","Service":""}',
        '{"Name":"web","Service":null}',
        '{"Service":"other","Name":"web"}',
        '{"Service":"web","Name":""}',
    ):
        assert decode_body(body.encode(), AgentServiceBody).name == "web"
    assert decode_body(b'{"Name":"web","ServiceWeights":{"Passing":3}}', AgentServiceBody).weights is not None


@pytest.mark.parametrize("kind", [kind for kind in CHECK_KINDS if kind.api_name], ids=lambda kind: kind.field)
def test_each_kind_of_check_is_read_and_shown_under_its_name_in_the_api(kind: CheckKind) -> None:
    body = json.dumps({"Name": "c", kind.api_name: "x", "Interval": "10s"}).encode()
    definition = local_check(decode_body(body, AgentCheckBody)).definition
    assert definition == CheckDefinition(interval_s=10.0, **{kind.field: "x"})
    shown = encode_json(definition_record(definition))
    assert json.loads(shown) == {"Interval": "10s", kind.api_name: "x"}
    registered = decode_body(b'{"Node": "n", "Check": {"Name": "c", "Definition": ' + shown + b"}}", RegisterBody)
    assert registration(registered).checks[0].definition == definition


NAMES = st.sampled_from(["ID", "Id", "Node", "node", "Address", "NodeMeta", "node_meta", "Meta", "Tags", "Port", "Service", "Definition",
                         "definition", "HTTP", "http", "Name", "Checks", "CreateIndex", "Other", "Interval"])  # fmt: skip
SCALARS = st.none() | st.booleans() | st.sampled_from([0, 1, 65536, 1.5, "", "a", "\ud800", "ü", "\\"])
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner, max_size=2) | st.dictionaries(NAMES, inner, max_size=4), max_leaves=12)


@given(st.dictionaries(NAMES, VALUES, max_size=5), st.sampled_from(KINDS), st.booleans())
def test_the_quick_way_to_decode_a_body_gives_what_the_thorough_one_gives(value, kind, ascii_only) -> None:
    body = json.dumps(value, ensure_ascii=ascii_only).encode(errors="surrogatepass")
    quick = bodies._decode_fast(body, kind)
    assert quick is None or quick == bodies._decode_leniently(body, kind)


@given(
    st.sampled_from(["KV", "Node", "Service", "Check"]),
    st.dictionaries(NAMES | st.sampled_from(["Verb", "Key", "Value", "Check"]), VALUES, max_size=3),
)
def test_the_quick_way_gives_the_same_for_a_list_of_bodies(kind, value) -> None:
    body = json.dumps([{kind: value}]).encode()
    quick = bodies._decode_fast(body, list[OperationBody])
    assert quick is None or quick == bodies._decode_leniently(body, list[OperationBody])


def test_a_usual_body_is_decoded_in_one_go() -> None:
    assert bodies._decode_fast(b'{"Node":"a","Address":"b","Service":{"Service":"c","Tags":["d"]}}', RegisterBody) is not None
    assert bodies._decode_fast(b'[{"KV":{"Verb":"set","Key":"a","Value":"YQ=="}}]', list[OperationBody]) is not None
