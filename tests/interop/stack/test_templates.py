"""consul-template's engine renders the same text with rostra and with Consul, and follows changes."""

import shutil
from base64 import b64encode
from contextlib import suppress

import pytest

from tests.support.waiting import eventually

from ...process.harness.http import Api
from .agent import running_agent
from .isolation import isolated
from .programs import LIMIT_S, Templates, Vault

pytestmark = pytest.mark.process

TEMPLATE = """\
key: {{ key "app/colour" }}
keyExists: {{ keyExists "app/late" }}
keyOrDefault: {{ keyOrDefault "app/late" "none" }}
ls:{{ range ls "app" }} {{ .Key }}={{ .Value }}{{ end }}
safeLs:{{ range safeLs "app/db" }} {{ .Key }}{{ end }}
tree:{{ range tree "app" }} {{ .Key }}{{ end }}
datacenters: {{ datacenters }}
nodes:{{ range nodes }} {{ .Node }}={{ .Address }}{{ end }}
node:{{ with node "a" }} {{ .Node.Meta.rack }}{{ range .Services }} {{ .ID }}:{{ .Port }}{{ end }}{{ end }}
own node: {{ with node }}{{ .Node.Node }}{{ end }}
services:{{ range services }} {{ .Name }}{{ .Tags }}{{ end }}
service:{{ range service "web" }} {{ .Address }}:{{ .Port }}/{{ .ServiceMeta.on }}/{{ .Weights.Passing }}{{ end }}
any state:{{ range service "web|any" }} {{ .Node }}={{ .Status }}{{ end }}
tag:{{ range service "blue.web@dc1" }} {{ .Node }}{{ end }}
"""
BEFORE = """\
key: red
keyExists: false
keyOrDefault: none
ls: colour=red
safeLs: host port
tree: colour db/host db/port
datacenters: [dc1]
nodes: a=127.0.1.1 b=127.0.1.2 n1=127.0.0.1
node: r1 web:80
own node: n1
services: consul[] web[blue green]
service: 127.0.1.1:80/a/1 127.0.1.2:80/b/1
any state: a=passing b=passing
tag: a
"""
AFTER = """\
key: grün
keyExists: true
keyOrDefault: here
ls: colour=grün late=here
safeLs: host
tree: colour db/host late
datacenters: [dc1]
nodes: a=127.0.1.1 c=127.0.1.3 n1=127.0.0.1
node: r1 web:81
own node: n1
services: consul[] web[blue]
service: 127.0.1.3:80/c/1
any state: a=critical c=passing
tag: c
"""


@pytest.mark.parametrize("program", ["rostra", "consul"])
@isolated
def test_keys_nodes_and_services_are_rendered_and_followed(program: str) -> None:
    if program == "consul" and shutil.which("consul") is None:
        pytest.skip("needs consul")
    with running_agent(is_consul=program == "consul") as api, Vault() as vault, Templates() as templates:
        write(api, {"colour": "red", "db/host": "db", "db/port": "5432"})
        register(api, "a", "127.0.1.1", "blue")
        register(api, "b", "127.0.1.2", "green")
        vault.start_in_memory()
        templates.start(vault, TEMPLATE)
        wait_for(templates, BEFORE)

        write(api, {"colour": "grün", "late": "here"})
        templates.call("DELETE", "/v1/kv/app/db/port")
        register(api, "a", "127.0.1.1", "blue", port=81, status="critical")
        register(api, "c", "127.0.1.3", "blue")
        api.put("/v1/catalog/deregister", {"Node": "b"}).raise_for_status()
        wait_for(templates, AFTER)


def write(api: Api, values: dict[str, str]) -> None:
    pairs = [{"KV": {"Verb": "set", "Key": f"app/{key}", "Value": b64encode(value.encode()).decode()}} for key, value in values.items()]
    api.put("/v1/txn", pairs).raise_for_status()


def register(api: Api, node: str, address: str, tag: str, port: int = 80, status: str = "passing") -> None:
    service = {"Service": "web", "ID": "web", "Port": port, "Tags": [tag], "Meta": {"on": node}}
    check = {"CheckID": "web", "Name": "web", "ServiceID": "web", "Status": status}
    body = {"Node": node, "Address": address, "NodeMeta": {"rack": "r1"}, "Service": service, "Check": check}
    api.put("/v1/catalog/register", body).raise_for_status()


def wait_for(templates: Templates, expected: str) -> None:
    with suppress(AssertionError):  # the assertion below shows the difference
        eventually(lambda: templates.rendered.exists() and templates.rendered.read_text() == expected, LIMIT_S, "it is rendered")
    assert templates.rendered.read_text() == expected
