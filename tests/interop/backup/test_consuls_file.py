"""Snapshots between a real Consul and rostra, in both directions, with Consul's own commands."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from rostra.common.backup.consul_fields import EXTRA_PREFIX, to_consul
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.records import ServiceOnNode, identify
from rostra.common.model.access import MANAGEMENT_POLICY, AuthMethod, Link, Policy, SetAccess, Token
from rostra.common.model.catalog import CoordinateUpdate, Weights
from rostra.common.model.key_history import HistoryChange, HistoryPrefix, PastChange
from rostra.common.model.links import ClusterLink
from rostra.v1.keys_pb2 import HISTORY_VERB_ENABLE
from tests.support.consul import Agent, running_consul
from tests.support.waiting import eventually

from ...process.harness.deployment import Deployment, durable_agent
from ...process.harness.http import index_of
from ...unit.catalog.backup.every_field import every_field
from ...unit.catalog.backup.restoring import file_of
from ...unit.catalog.helpers import ID_1, ID_2, Book, check, op, service, session, set_query
from ..access.agents import ACL, ROOT
from .snapshots import ask, consul_snapshot

pytestmark = pytest.mark.interop("consul")

NODE = "willow"
LISTS = (
    "/v1/kv/?recurse", "/v1/session/list", "/v1/catalog/service/web", "/v1/health/checks/web", "/v1/query", "/v1/acl/policy/name/reads",
    "/v1/acl/roles",
)  # fmt: skip


@pytest.fixture
def consul(tmp_path: Path) -> Iterator[Agent]:
    with running_consul("-dev", ACL, f"-node-id={ID_1}", node=NODE, token=ROOT) as agent:
        yield agent


def filled(value: Any) -> Any:
    """Without empty fields, in which versions differ."""
    if isinstance(value, dict):
        return {name: kept for name, each in value.items() if (kept := filled(each))}
    return [filled(each) for each in value] if isinstance(value, list) else value


def lists(agent: Agent | Deployment) -> dict[str, Any]:
    return {path: filled(ask(agent, path, method="GET")) for path in LISTS}


def test_a_cluster_moves_to_rostra_and_back(consul: Agent, tmp_path: Path) -> None:
    web = {"ID": "web-1", "Service": "web", "Port": 80, "Tags": ["a"], "Meta": {"k": "v"}, "Weights": {"Passing": 3}}
    healthy = {"Name": "up", "Status": "passing", "ServiceID": "web-1"}
    ask(
        consul, "/v1/catalog/register", {"Node": "n", "Address": "10.0.0.1", "NodeMeta": {"a": "x" * 600}, "Service": web, "Check": healthy}
    )
    holder, other, ended = (ask(consul, "/v1/session/create", {"TTL": "1h", "LockDelay": "60s"})["ID"] for _ in range(3))
    assert ask(consul, f"/v1/kv/held?acquire={holder}&flags={2**64 - 1}", b"\xff\0")
    assert ask(consul, f"/v1/kv/delayed?acquire={ended}")
    ask(consul, f"/v1/session/destroy/{ended}")
    policy = ask(consul, "/v1/acl/policy", {"Name": "reads", "Rules": 'key_prefix "" { policy = "read" }'})
    role = ask(consul, "/v1/acl/role", {"Name": "reader", "Policies": [{"ID": policy["ID"]}]})
    secret = ask(consul, "/v1/acl/token", {"Roles": [{"ID": role["ID"]}], "ExpirationTTL": "20h"})["SecretID"]
    ask(consul, "/v1/query", {"Name": "q", "Token": secret, "Service": {"Service": "web"}, "DNS": {"TTL": "3s"}}, "POST")
    ask(consul, "/v1/config", {"Kind": "service-defaults", "Name": "web"})
    before, file = lists(consul), tmp_path / "moved.snap"
    consul_snapshot(consul, "save", file)

    rostra = durable_agent(tmp_path, ACL, f"-node-id={ID_1}", "-hcl=raft_first_index = 1000000000", node=NODE)
    rostra.api.act_for(ROOT)
    try:
        rostra.start_one("agent")
        eventually(lambda: ask(rostra, f"/v1/health/node/{NODE}", method="GET"), 60, "the leader has seen its own agent")
        missing = rostra.api.get("/v1/kv/held?index=1")  # the agent has a view of the key from now on
        consul_snapshot(rostra, "restore", file)
        watched = rostra.api.get(f"/v1/kv/held?index={index_of(missing)}&wait=5s")
        assert (missing.status_code, watched.status_code, index_of(watched) > index_of(missing)) == (404, 200, True)
        assert lists(rostra) == before
        eventually(lambda: 'kind="configuration entry" record=service-defaults/web' in rostra.output, 20)
        assert ask(rostra, "/v1/kv/held", method="GET", token=secret)
        assert [ask(rostra, f"/v1/kv/{key}?acquire={other}") for key in ("held", "delayed", "new")] == [False, False, True]
        assert ask(rostra, f"/v1/kv/delayed?cas={before['/v1/kv/?recurse'][0]['ModifyIndex']}", b"changed")
        moved = lists(rostra)
        consul_snapshot(rostra, "save", file)
    finally:
        rostra.stop()

    consul_snapshot(consul, "restore", file)
    assert lists(consul) == moved
    assert ask(consul, "/v1/kv/held", method="GET", token=secret)
    with pytest.raises(AssertionError, match="bootstrap no longer allowed"):
        ask(consul, "/v1/acl/bootstrap")
    assert ask(consul, "/v1/kv/later")
    assert ask(consul, "/v1/kv/later", method="GET")[0]["ModifyIndex"] > 10**9


def in_consul_1_8(record: Any) -> Any:
    """The fields of a record that Consul 1.8.7 stores."""
    newer = {
        "Locality", "Ports", "SocketPath", "TCPUseTLS", "UDP", "H2PING", "OSService", "TLSServerName", "DisableRedirects", "Targets",
        "TemplatedPolicies", "TokenNameFormat", "BindVars", *(["Name"] if isinstance(record, Token) else []),
    }  # fmt: skip

    def stored(value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        return {name: stored(each) for name, each in value.items() if name not in newer and not name.startswith(EXTRA_PREFIX)}

    return stored(to_consul(record.service if isinstance(record, ServiceOnNode) else record))


def test_consul_restores_every_field_and_what_only_rostra_accepts(consul: Agent) -> None:
    """A record that Consul cannot restore would end the server."""
    book = Book(every_field())
    book.register("Upper", node_id=ID_2.upper(), meta={"a b/c": "é"}, service=service("a b", weights=Weights(0, 0), tags=("",)))
    book.register("upper", skip=True, checks=(check("spelt"),))
    for kind in ("connect-proxy", "terminating-gateway", "ingress-gateway", "mesh-gateway", "other"):
        book.register("Upper", skip=True, service=service(kind, kind=kind))
    book.ok(session(ID_1, "upper", node_checks=("spelt", "SPELT")))
    book.ok(HistoryChange(HISTORY_VERB_ENABLE, b"\0", 5))
    book.ok(op("set", b"\0/\xff", b"old" * 100_000))
    book.ok(op("set", b"\0/\xff", bytes(500_000)))
    book.ok(set_query(ID_1, "", template=True, service="${name.full}"))
    book.ok(SetAccess(Policy(ID_1, "a/b"), create=True))
    book.ok(SetAccess(Token(ID_1, ROOT, policies=(Link(MANAGEMENT_POLICY),)), create=True))
    book.ok(SetAccess(AuthMethod("without-config", "jwt")))
    written = file_of(book.state, in_consuls_format=True)
    ask(consul, "/v1/snapshot", written)

    back = {identify(record): record for record in SnapshotReader().read([ask(consul, "/v1/snapshot", method="GET")])}
    for record in SnapshotReader().read([written]):
        if isinstance(record, Policy) and record.id == MANAGEMENT_POLICY:
            continue  # the leader writes its own rules
        if isinstance(record, AuthMethod) and record.name == "without-config":
            assert ask(consul, f"/v1/acl/auth-method/{record.name}", method="GET")  # 1.8.7 saves only its first auth method
            continue
        if isinstance(record, HistoryPrefix | PastChange | ClusterLink):
            assert identify(record) not in back  # Consul keeps no history and no links
            continue
        found = back[identify(record)]
        if isinstance(record, CoordinateUpdate):
            assert found == record
        else:
            assert in_consul_1_8(found) == in_consul_1_8(record)
