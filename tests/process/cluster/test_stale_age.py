"""``max_stale`` on a server that hears the leader, but does not apply its entries."""

import signal
from pathlib import Path

import grpc
import pytest

from rostra.v1.catalog_pb2 import ListNodesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.common_pb2 import CONSISTENCY_STALE, ReadOptions
from tests.support.waiting import eventually

from ..harness.fleet import AGENTS, Fleet, Node
from . import hanging

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

BLOCK = 153
LIMIT_S = 40.0
FLAGS = ('-hcl=discovery_max_stale = "3s"', '-hcl=dns_config { max_stale = "3s" }', '-hcl=performance { rpc_hold_timeout = "2s" }')
OLD, NEW = "10.0.0.1", "10.0.0.2"


def register(node: Node, address: str) -> None:
    body = {"Node": "primary", "Address": address, "Service": {"Service": "db"}}
    eventually(lambda: node.api.put("/v1/catalog/register", body).is_success, LIMIT_S, "the primary is registered")


def primaries(node: Node) -> list[str]:
    """The address according to each kind of bounded read. Empty for a read that fails."""
    responses = [node.api.get(f"/v1/catalog/service/db{query}", within_s=LIMIT_S) for query in ("?max_stale=3s", "")]
    found = ["".join(each["Address"] for each in response.json()) if response.is_success else "" for response in responses]
    return [*found, "".join(node.dig("db.service.consul"))]


def age_ms(node: Node) -> int:
    return int(node.api.get("/v1/catalog/service/db?stale", within_s=LIMIT_S).headers["X-Consul-LastContact"])


def catalog_age_ms(node: Node) -> int:
    """Asks the catalog process itself, because the gateway beside it may use another server."""
    with grpc.insecure_channel(f"unix:{node.data}/catalog.sock") as channel:
        request = ListNodesRequest(options=ReadOptions(consistency=CONSISTENCY_STALE))
        return int(CatalogServiceStub(channel).ListNodes(request, timeout=LIMIT_S).meta.last_contact_ms)


@pytest.mark.parametrize("apart", [False, True], ids=["one process", "a process for each role"])
def test_no_bounded_read_returns_what_a_stalled_follower_has(tmp_path: Path, *, apart: bool) -> None:
    fleet = Fleet(tmp_path, AGENTS, block=BLOCK, apart=["dc1-s1"] if apart else [], flags=FLAGS)
    odd, other, _ = fleet.servers
    odd.program = hanging.build()
    with fleet.running():
        node_id = other.api.get("/v1/agent/self").json()["Config"]["NodeID"]

        def lead() -> bool:
            other.api.ask("POST", f"/v1/operator/raft/transfer-leader?id={node_id}", within_s=LIMIT_S)
            return odd.leader() == other.server_address

        eventually(lead, LIMIT_S, "another server leads")
        register(other, OLD)
        eventually(lambda: primaries(odd) == [OLD] * 3 and age_ms(odd) < 3000, LIMIT_S, "the follower is current")
        hang = odd.data / "consensus" / "hang"
        hang.touch()
        register(other, NEW)
        eventually(lambda: OLD not in primaries(odd), LIMIT_S, "bounded reads fail, or use another server")
        eventually(lambda: (catalog_age_ms if apart else age_ms)(odd) > 5000, LIMIT_S, "the age grows")
        hang.unlink()
        eventually(lambda: primaries(odd) == [NEW] * 3 and age_ms(odd) < 3000, LIMIT_S, "the follower is current again")
        eventually(lambda: age_ms(other) == 0, LIMIT_S, "the leader's state has no age")
        if apart:
            odd.running["catalog"].send(signal.SIGSTOP)
            register(other, OLD)
            eventually(lambda: NEW not in primaries(odd), LIMIT_S, "bounded reads do not rely on a stopped catalog")
            odd.running["catalog"].send(signal.SIGCONT)
            eventually(lambda: primaries(odd) == [OLD] * 3 and age_ms(odd) < 3000, LIMIT_S, "the node is current again")
            eventually(lambda: catalog_age_ms(odd) < 3000, LIMIT_S, "so is its catalog")
