"""The ``versions`` verdict of ``rostra status``."""

import pytest

from rostra.common.model.members import MemberStatus
from rostra.gateway.status.versions import versions_verdict
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.version import VERSION
from tests.unit.gateway.console.servers import with_tags


def test_old_servers_clients_and_replicas_are_named_with_their_versions():
    members = [with_tags("s1", build="0.11.0"), with_tags("c1", build="0.2.0", role="rostra-client"), with_tags("s2", build=VERSION)]
    verdict = versions_verdict(members, [ConnectedReplica(name="r1", version="0.9.0")])
    assert verdict.state == "critical"
    assert verdict.text == f"rostra {VERSION} works only with 0.12 or later, and refuses c1 (0.2.0), r1 (0.9.0), s1 (0.11.0)."


@pytest.mark.parametrize(
    "member",
    [
        with_tags("last release", build="0.12.0"),
        with_tags("stopped before the upgrade", MemberStatus.FAILED, build="0.11.0"),
        with_tags("gone", MemberStatus.LEFT, build="0.11.0"),
        with_tags("Consul", build="0.9.4:40f243a", role="node"),
    ],
    ids=lambda member: member.name,
)
def test_only_a_running_old_rostra_counts(member):
    assert versions_verdict([member], [ConnectedReplica(name="r1", version="0.12.0")]) is None


async def test_the_status_has_the_row_only_for_old_peers_and_names_each_once(world):
    async def rows():
        return [each for each in (await world.get("/v1/console/status")).json["verdicts"] if each["subject"] == "versions"]

    assert await rows() == []
    world.gossip.pools["lan"].append(with_tags("s2", build="0.11.0"))
    world.gossip.pools["wan"] += [with_tags("s2.dc1", build="0.11.0"), with_tags("s1.dc2", build="0.10.0", dc="dc2")]
    (row,) = await rows()
    assert row["text"].endswith("refuses s1.dc2 (0.10.0), s2 (0.11.0).")
