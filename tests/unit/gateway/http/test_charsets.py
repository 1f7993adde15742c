"""A health report counts whatever its encoding. Names must be Unicode."""

import json

import pytest

from rostra.common.model.catalog import HealthStatus
from rostra.gateway.api.discovery.payloads import AgentCheckBody, AgentServiceBody, RegisterBody, TtlBody
from rostra.gateway.api.kv.transaction_requests import OperationBody
from rostra.gateway.http.bodies import decode_body
from rostra.gateway.http.response import HttpError

from ..conftest import World


def refusal(body: bytes, kind: type) -> str:
    with pytest.raises(HttpError) as caught:
        decode_body(body, kind)
    assert caught.value.status == 400
    return str(caught.value).removeprefix("Request decode failed: ")


@pytest.mark.parametrize(
    ("written", "output"),
    [
        (b"caf\xe9", "caf�"),
        (b'caf\xe9\\n\xe9\\"', 'caf�\n�"'),
        ("主库".encode()[:-1], "主�"),
        (rb"\ud800", "�"),
        (rb"\uDC00\uD83D\uDE00\ud83d\ud83d\ude00\ude00", "�😀�😀�"),
        (rb"\\ud800\udc00\\\ud800", "\\ud800�\\�"),
        ("主库".encode("gbk"), "����"),
    ],
)
def test_what_is_not_unicode_is_replaced_in_an_output(written: bytes, output: str) -> None:
    for body in (b'{"Status":"critical","Output":"%b"}', b'{"output":"%b","status":"critical"}'):
        assert decode_body(body % written, TtlBody) == TtlBody("critical", output)


def test_outputs_and_notes_are_free_text_in_every_write_of_a_check() -> None:
    check = b'{"Name":"\xe4\xb8\xbb","Notes":"\xe9","Output":"\\udce9"}'
    (registered,) = decode_body(b'{"Node":"n","Checks":[%b]}' % check, RegisterBody).checks
    (operation,) = decode_body(b'[{"Check":{"Verb":"set","Check":%b}}]' % check, list[OperationBody])
    for each in (registered, operation.check.check):
        assert (each.name, each.notes, each.output) == ("主", "�", "�")
    assert decode_body(check, AgentCheckBody).notes == "�"


@pytest.mark.parametrize("invalid", [b"\xe9", rb"\ud800"])
@pytest.mark.parametrize(
    ("body", "field"),
    [
        (b'{"Name":"%b"}', "Name"),
        (b'{"Tags":["a","%b"]}', "Tags[1]"),
        (b'{"Meta":{"output":"%b"}}', "Meta"),
        (b'{"Meta":{"%b":"a"}}', "Meta"),
        (b'{"Proxy":{"a":[{"Output":"%b"}]}}', "Proxy[0]"),
        (b'{"Check":{"Notes":"\xe9","CheckID":"%b"}}', "Check.CheckID"),
    ],
)
def test_other_fields_are_refused_by_name(body: bytes, field: str, invalid: bytes) -> None:
    assert refusal(body % invalid, AgentServiceBody) == f"invalid UTF-8 or unpaired surrogate at `{field}`"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_a_body_is_read_in_the_encodings_of_files(encoding: str) -> None:
    assert decode_body('{"Name": "主库"}\r\n'.encode(encoding), AgentServiceBody).name == "主库"


def test_the_limit_of_items_holds_in_every_encoding() -> None:
    with pytest.raises(HttpError) as caught:
        decode_body(json.dumps({"Checks": [{}] * 20_000}).encode("utf-16"), AgentServiceBody)
    assert caught.value.status == 413


def test_a_syntax_error_keeps_its_position() -> None:
    assert refusal(rb'{"Output":"\\\ud800" x}', TtlBody).endswith("(byte 21); the body is not valid UTF-8")
    assert refusal(b'{"Output":"a', TtlBody) == "unexpected EOF"


@pytest.mark.parametrize("written", ["disk 表示".encode("shift_jis"), "乗".encode("gbk")])
def test_a_character_whose_second_byte_is_a_backslash_is_refused_with_the_cause(written: bytes) -> None:
    assert refusal(b'{"Output":"%b"}' % written, TtlBody).endswith("; the body is not valid UTF-8")


@pytest.mark.parametrize(
    ("body", "kind"),
    [
        (b'{"service":{"name":"web"}}', AgentServiceBody),
        (b'{"services":[{"name":"web"}]}', AgentServiceBody),
        (b'{"check":{"name":"web"}}', AgentCheckBody),
    ],
)
def test_the_wrapper_of_a_configuration_file_is_named(body: bytes, kind: type) -> None:
    assert refusal(body, kind).startswith(
        f'json: unknown field "{next(iter(json.loads(body)))}": this wrapper is valid only in configuration files'
    )


def test_service_is_still_another_word_for_name() -> None:
    assert decode_body(b'{"Service":"web"}', AgentServiceBody).name == "web"
    assert decode_body(b'{"Service":{},"Name":"web"}', AgentServiceBody).name == "web"


async def test_a_failure_reaches_the_agent_by_each_way(world: World) -> None:
    world.agent.ttl.add("job")
    await world.put("/v1/agent/check/update/job", b'{"Status":"critical","Output":"caf\xe9"}')
    await world.put("/v1/agent/check/fail/job?note=caf%E9")
    await world.put("/v1/agent/check/fail/job?pretty&note=disk+95%+full")
    assert [call[2:] for call in world.agent.calls] == [(HealthStatus.CRITICAL, each) for each in ("caf�", "caf�", "disk 95% full")]
    assert (await world.put("/v1/agent/check/fail/job?note=%&token=%")).status == 400
