"""Calls between services name the cluster (docs/design/processes.md#identity-checks)."""

import pytest
from grpc import aio

from rostra.agent.compose.gossip import pool_configs
from rostra.agent.layout.wrong_flags import WrongFlag
from rostra.common.listener.addressee import Addressee, Recipient
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.model.identity import Identity
from rostra.common.model.known_peers import KnownPeers
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import is_serving
from rostra.common.telemetry import troubles
from rostra.config import load
from rostra.errors import RostraError
from rostra.gossip.pool import Pool
from rostra.gossip.storage import PoolStorage
from tests.support.builders import context_for
from tests.support.ports import free_port

NODE = Identity("n1", "id", "dc1", server=True)


@pytest.fixture
def clusters():
    return {"caller": "ours", "catalog": "ours"}


@pytest.fixture
async def wiring(clusters):
    address = f"127.0.0.1:{free_port()}"
    listener = GrpcListener("port", [address], Handlers(), {}, recipient=Recipient(NODE, ("catalog",), cluster=lambda: clusters["catalog"]))
    wiring = context_for(load(["-gossip=127.0.0.1:1", f"-catalog={address}"], {}, role="dns"), NODE).wiring
    wiring.follow_cluster(lambda: clusters["caller"])
    await listener.start()
    await wiring.channel("catalog").channel_ready()
    yield wiring
    await wiring.close()
    await listener.stop()
    troubles.forget_all()


@pytest.fixture
def check(wiring, monkeypatch):
    monkeypatch.setattr("rostra.agent.layout.wrong_flags.RESPONSE_TIMEOUT_S", 60)
    return WrongFlag(wiring, NODE, Addressee("catalog"))


async def test_a_running_process_reports_a_stranger_while_it_has_the_address(wiring, clusters, check):
    await check.start()
    clusters["catalog"] = "theirs"
    with pytest.raises(aio.AioRpcError, match="in cluster theirs"):
        await is_serving(wiring.channel("catalog"), timeout_s=60)
    for cluster in ("theirs", "", "ours"):
        clusters["catalog"] = cluster
        await check._probe()
        assert any(each.kind == "wrong_service" for each in troubles.active()) == (cluster == "theirs")


async def test_a_process_exits_if_it_reached_a_stranger_before_it_knew_its_cluster(clusters, check):
    clusters.update(caller="", catalog="theirs")
    await check.start()
    clusters["caller"] = "ours"
    with pytest.raises(RostraError, match=r"in cluster theirs, but .* in cluster ours"):
        await check._probe()


@pytest.mark.parametrize(("has_left", "keeps_cluster", "pinned"), [(False, False, "ours"), (True, False, ""), (True, True, "ours")])
def test_gossip_forgets_its_cluster_only_if_the_server_has_left_raft_too(has_left, keeps_cluster, pinned, tmp_path):
    PoolStorage(tmp_path / "gossip", "lan").save_peers(KnownPeers(has_left=has_left, cluster="ours", keeps_cluster=keeps_cluster))
    loaded = load(["-server", "-gossip=gossip", "-bind=127.0.0.1", f"-data-dir={tmp_path}"], {}, role="gossip")
    assert Pool(pool_configs(loaded.settings, NODE, tmp_path)[0]).pinned_cluster == pinned
