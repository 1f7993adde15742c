"""Every operator on every level of every selector of ``?filter=``, in a real Consul 1.8.7 and in rostra."""

import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

import pytest

from rostra.common.filters.selectors import CHECK, SERVICE, FieldKind, Schema, schemas_of

from .conftest import Gateway, Server
from .operators import comparisons

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(300)]

SCHEMAS = schemas_of("dc1")
TARGETS = {
    "/v1/catalog/nodes": SCHEMAS.node,
    "/v1/catalog/service/web": SCHEMAS.catalog_service,
    "/v1/catalog/node-services/full": SERVICE,
    "/v1/health/service/web": SCHEMAS.instance,
    "/v1/health/checks/web": CHECK,
}
NEWER = ("SocketPath", "ServiceSocketPath", "Ports", "ServicePorts", "Locality", "ServiceLocality", "TransparentProxy", "Proxy.Mode")
"""Fields that Consul 1.8.7 does not have."""
MAPS = {"Meta": {"k": "1"}, "TaggedAddresses": {"k": {"Address": "1", "Port": 1}}}
FULL = {
    "Node": "full", "Address": "1.1.1.1", "NodeMeta": {"k": "1"}, "TaggedAddresses": {"k": "1"},
    "Service": {"Service": "web", "Tags": ["k"], "Port": 1, "EnableTagOverride": True, **MAPS}, "Check": {"Name": "k", "ServiceID": "web"},
}  # fmt: skip
BARE = {"Node": "bare", "Address": "2.2.2.2", "Service": {"Service": "web"}}


def selectors(schema: Schema, above: str = "") -> Iterator[tuple[str, FieldKind]]:
    """All levels, with the key "k" for each map."""
    for name, field in schema.fields.items():
        if name in NEWER or (above + name).endswith(NEWER[-1]):
            continue
        path = above + name
        yield path, field.kind
        if field.kind is FieldKind.MAP:
            path += ".k"
            yield path, FieldKind.TEXT if field.inner is None else FieldKind.RECORD
        if field.inner is not None:
            yield from selectors(field.inner, f"{path}.")


def selected(server: Server, target: str, text: str) -> Any:
    """The nodes or services that are left."""
    response = server.ask("GET", f"{target}?{urlencode({'filter': text})}")
    if response.status != 200:
        return "refused"
    found = json.loads(response.body)
    if isinstance(found, dict):
        return [service["ID"] for service in found["Services"] or ()]
    return sorted(each["Node"]["Node"] if isinstance(each["Node"], dict) else each["Node"] for each in found)


@pytest.mark.parametrize("target", TARGETS)
def test_every_operator_on_every_level_selects_the_same(consul: Server, gateway: Gateway, target: str) -> None:
    for server in (consul, gateway.server):
        for body in (FULL, BARE):
            assert server.ask("PUT", "/v1/catalog/register", json.dumps(body)).status == 200
    different = []
    for selector, kind in selectors(TARGETS[target]):
        for text in comparisons(selector, ("1", "k", "0") if kind in (FieldKind.NUMBER, FieldKind.TRUTH) else ("1", "k", "")):
            if ".k" in selector and " matches " in text:
                continue  # for a key that is absent, Consul finds every pattern
            ours, theirs = selected(gateway.server, target, text), selected(consul, target, text)
            if ours != theirs:
                different.append(f"{text}: rostra {ours}, consul {theirs}")
    assert not different, "\n".join(different)
