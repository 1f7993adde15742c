"""An agent at level trace gets marked secrets and values on every route and by every method of its gRPC port, in good and in malformed
requests. None of them comes back in its log, its audit log, its metrics, or an error."""

import base64
import importlib
import json
import pkgutil
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import grpc
import httpx
import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor, MethodDescriptor
from google.protobuf.message_factory import GetMessageClass

import rostra.v1
from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.deployment import HOST, Deployment, durable_agent
from ..harness.http import PLAIN

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

MARK: Final = "ca9a71e5"
"""Each secret and each value has it."""
ROOT: Final = f"{MARK}-0000-4000-8000-000000000001"
WEAK: Final = f"{MARK}-0000-4000-8000-000000000002"
UNKNOWN: Final = f"{MARK}-0000-4000-8000-000000000003"
VALUE: Final = f"{MARK} is the value"
ENCODED: Final = base64.b64encode(VALUE.encode()).decode()
GOSSIP_KEY: Final = base64.b64encode(f"{MARK} key of 24 bytes".encode()).decode()
FOUND: Final = re.compile(f"{MARK}|{ENCODED[:10]}|{MARK.encode().hex()}", re.IGNORECASE)
SETTINGS: Final = """
log_level = "trace"
encrypt = "{key}"
acl {{ enabled = true default_policy = "deny" }}
acl {{ tokens {{ initial_management = "{root}" agent = "{root}" dns = "{root}" agent_recovery = "{mark} recovers" }} }}
audit {{ enabled = true sink "file" {{ type = "file" format = "json" path = "{folder}/audit.json" }} }}
check {{ id = "defined" name = "defined" interval = "1s" status = "passing" http = "{url}" header {{ Cookie = ["{mark}"] }} }}
"""
ENDING: Final = frozenset({"/v1/agent/leave", "Leave", "Stop"})
"""Routes and methods that end the agent. They get only tokens without the right."""
SECRET_FIELDS: Final = frozenset({"token", "secret", "secret_id", "bearer_token", "body", "value", "payload", "data"})


class Marked:
    """The agent, and the errors that it has answered."""

    def __init__(self, node: Deployment, url: str) -> None:
        self.node = node
        self.url = url
        self.errors: list[str] = []
        self.http = httpx.Client(base_url=f"http://{node.http_address}", timeout=30.0, **PLAIN)

    def send(self, method: str, target: str, body: object = b"", token: str = ROOT, **headers: str) -> int:
        """Reads only the body of an error, or of a transaction: other answers may have values, or no end."""
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"X-Consul-Token": token, **headers}
        with self.http.stream(method, target, content=content, headers=headers) as response:
            text = response.read().decode(errors="replace") if response.status_code >= 400 else ""
            shown = {name: value for name, value in response.headers.items() if name != "location"}
        self.errors.append(f"{method} {FOUND.sub('', target)}: {response.status_code} {text} {shown}")
        return response.status_code

    def assert_clean(self) -> None:
        """Searches everything that the agent has output."""
        last = f"/v1/status/leader?last={len(self.errors)}"
        self.node.api.get(last)
        eventually(lambda: last in self.node.output, 20, "the log is complete")
        self.node.api.put(f"/v1/kv/last{len(self.errors)}")
        audit = self.node.directory / "audit.json"
        eventually(lambda: f"last{len(self.errors)}" in audit.read_text(), 20, "the audit log is complete")
        (port,) = self.node.metrics_ports.values()
        paths = ("agent/self", "agent/metrics", "agent/checks", "health/state/any", "console/now", "console/changes")
        texts = [
            self.node.output,
            audit.read_text(),
            httpx.get(f"http://{HOST}:{port}/metrics", timeout=stretched(5.0), **PLAIN).text,
            *self.errors,
        ]
        texts += [self.node.api.get(f"/v1/{path}").raise_for_status().text for path in paths]
        leaks = {
            line[max(found.start() - 200, 0) : found.end() + 50] for line in "\n".join(texts).split("\n") if (found := FOUND.search(line))
        }
        assert not leaks, "\n".join(sorted(leaks)[:40])
        assert "Traceback" not in self.node.output


@pytest.fixture(scope="module")
def marked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Marked]:
    directory: Path = tmp_path_factory.mktemp("canaries")
    url = f"http://user:{MARK}@{HOST}:{free_port(HOST)}/health?key={MARK}"
    (directory / "marked.hcl").write_text(SETTINGS.format(key=GOSSIP_KEY, root=ROOT, mark=MARK, folder=directory, url=url))
    node = durable_agent(directory, f"-config-file={directory}/marked.hcl")
    node.api.act_for(ROOT)
    marked = Marked(node, url)
    try:
        node.start(60)
        assert marked.send("PUT", "/v1/acl/token", {"SecretID": WEAK}) == 200
        assert marked.send("PUT", "/v1/kv/x", VALUE.encode()) == 200
        yield marked
    finally:
        marked.http.close()
        node.stop()


def test_checks_do_not_show_their_credentials(marked: Marked) -> None:
    own = marked.node.http_address
    urls = [
        f"http://user:{MARK}@{own}/v1/status/leader?token={ROOT}",
        f"http://{MARK}@{own}/v1/agent/self",
        f"http://user:{MARK}/{MARK}@{own}/",
        f"http://user:{MARK} {MARK * 40}@{own}/v1/agent/self",
        f"user:{MARK}@{own}/",
        marked.url,
    ]
    for number, url in enumerate(urls):
        check = {"Name": f"c{number}", "HTTP": url, "Interval": "1s", "Status": "warning", "Header": {"X-Key": [MARK]}, "Body": VALUE}
        assert marked.send("PUT", "/v1/agent/check/register", check) == 200
    eventually(lambda: marked.node.output.count("check is now") > len(urls), 30, "all checks have run")
    output = marked.node.api.get("/v1/agent/checks").json()["c0"]["Output"]
    assert output.startswith(f"HTTP GET http://<hidden>@{own}/v1/status/leader?token=<hidden>: 200 OK")
    marked.assert_clean()


def test_a_secret_in_place_of_an_accessor_id_is_not_repeated(marked: Marked) -> None:
    for path in ("token/{}", "token/{}/clone", "info/{}", "destroy/{}", "clone/{}"):
        for method in ("GET", "PUT", "DELETE"):
            for token in (ROOT, WEAK):
                marked.send(method, "/v1/acl/" + path.format(WEAK), {}, token)
    marked.send("PUT", "/v1/acl/token", {"AccessorID": WEAK})
    marked.send("PUT", "/v1/acl/token/00000000-0000-0000-0000-000000000002", {"AccessorID": WEAK})
    marked.send("PUT", "/v1/acl/explain", {"Token": WEAK, "Method": "GET", "Path": f"/v1/kv/x?token={WEAK}"})
    marked.send("GET", f'/v1/acl/tokens?filter=SecretID=="{WEAK}"')
    marked.assert_clean()


def bodies(url: str) -> list[object]:
    """Values and secrets in the fields that can have them, valid and not, and bodies that no decoder takes."""
    wrong: list[object] = [VALUE, f"{ENCODED}!", [VALUE], {"a": VALUE}, f"{UNKNOWN}\n"]
    found: list[object] = [
        VALUE.encode(),
        b"\xff" + VALUE.encode(),
        f'{{"Value": "{VALUE}'.encode(),
        f'{{"Token": {MARK}}}'.encode(),
        VALUE,
    ]
    for each in (ENCODED, UNKNOWN, *wrong):
        found += [{field: each} for field in ("Token", "SecretID", "BootstrapSecret", "Key")]
        found.append({"AuthMethod": "x", "BearerToken": each})
        found.append({"Name": "x", "Service": {"Service": "x"}, "Token": each})
        found.append({"Name": "x", "HTTP": url, "Interval": "1h", "Header": {"Cookie": each}})
        found.append({"Name": "x", "Type": "kubernetes", "Config": {"Host": url, "CACert": "x", "ServiceAccountJWT": each}})
        found += [[{"KV": {"Verb": verb, "Key": "x", "Value": each, "Index": 1}}] for verb in ("cas", "lock", "other")]
    return [
        *found,
        {"Name": "x", "Type": "jwt", "Config": {"JWKSURL": url}},
        {"Name": "x", "Type": "jwt", "Config": {"OIDCDiscoveryURL": url}},
    ]


def test_no_route_repeats_a_secret_or_a_value(marked: Marked) -> None:
    paths = marked.node.api.get("/v1/openapi.json").json()["paths"]
    routes = [(method.upper(), re.sub(r"\{.*\}", "x", path), about) for path, methods in paths.items() for method, about in methods.items()]
    assert len(routes) > 100
    for method, path, about in routes:
        for token in (WEAK, UNKNOWN) if path in ENDING else (ROOT, WEAK, UNKNOWN):
            marked.send(method, path, VALUE.encode() if method != "GET" else b"", token)
            marked.send(method, f"{path}?token={token}", token="")
        marked.send(method, path, token="", Authorization=f"Bearer {UNKNOWN}")
        marked.send(method, f"{path}?%74oken={UNKNOWN}%0A&Token={ROOT}&a=1;token={ROOT}&X-Consul-Token={ROOT}", token="")
        for body in bodies(marked.url) if "requestBody" in about and path not in ENDING else ():
            marked.send(method, path, body)
    marked.assert_clean()


def methods() -> Iterator[MethodDescriptor]:
    for module in pkgutil.iter_modules(rostra.v1.__path__):
        if module.name.endswith("_pb2"):
            for service in importlib.import_module(f"rostra.v1.{module.name}").DESCRIPTOR.services_by_name.values():
                yield from service.methods


def filled(message: Descriptor, text: str, depth: int = 0) -> dict[str, Any]:
    """The fields of a message with ``text`` wherever a secret or a value can be."""
    fields: dict[str, Any] = {}
    for field in message.fields:
        if field.message_type is not None and not field.message_type.GetOptions().map_entry and depth < 4:
            value: Any = filled(field.message_type, text, depth + 1)
        elif field.type in (FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_BYTES) and field.name in {*SECRET_FIELDS, "key", "name"}:
            value = text if field.name in SECRET_FIELDS else "x"
            value = value.encode() if field.type == FieldDescriptor.TYPE_BYTES else value
        else:
            continue
        if value:
            fields[field.name] = [value] if field.is_repeated else value
    return fields


def test_no_method_repeats_a_secret_or_a_value(marked: Marked) -> None:
    codes = set()
    with grpc.insecure_channel(marked.node.grpc_address) as channel:
        for method in methods():
            call = channel.stream_stream(f"/{method.containing_service.full_name}/{method.name}")
            good = [
                GetMessageClass(method.input_type)(**filled(method.input_type, text)).SerializeToString()
                for text in (UNKNOWN, f"{VALUE}\n")
            ]
            for token in (WEAK, UNKNOWN) if method.name in ENDING else (ROOT, WEAK, UNKNOWN):
                for request in (*good, good[0][:-3], b"\x0a\x7f" + VALUE.encode(), good[0].replace(b"-4000", b"\xff4000")):
                    responses = call(iter([request]), metadata=[("x-consul-token", token)], timeout=1.0)
                    try:
                        next(responses, None)
                    except grpc.RpcError:
                        codes.add(responses.code())
                        marked.errors.append(f"{method.name}: {responses.details()} {responses.trailing_metadata()}")
                    responses.cancel()
    assert codes >= {grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.PERMISSION_DENIED}
    marked.assert_clean()
