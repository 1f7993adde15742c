"""Which cluster a member belongs to, and when it reports two."""

from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from rostra.common.model.members import Member, MemberStatus
from rostra.common.telemetry import troubles
from rostra.gossip.cluster_tracker import ClusterTracker, MemberProfile

ALIVE, FAILED = MemberStatus.ALIVE, MemberStatus.FAILED
CLIENT, SERVER = MemberProfile("dc1", is_server=False), MemberProfile("dc1", is_server=True)


@pytest.fixture(autouse=True)
def _no_troubles() -> Iterator[None]:
    troubles.forget_all()
    yield
    troubles.forget_all()


def server(name: str, cluster: str | None, status: MemberStatus = ALIVE, datacenter: str = "dc1") -> Member:
    tags = {"role": "rostra", "dc": datacenter, "port": "8300"} | ({} if cluster is None else {"cluster": cluster})
    return Member(name, "10.0.0.1", 8301, tags, status, incarnation=1)


def member(profile: MemberProfile = CLIENT, cluster: str = "", *, has_addresses: bool = True) -> ClusterTracker:
    return ClusterTracker("me", profile, cluster, has_addresses=has_addresses)


def notify(belonging: ClusterTracker, *members: Member) -> None:
    if sum(map(belonging.on_member_change, members)):
        belonging.reconcile()


def reported() -> list[tuple[str, str]]:
    return [(each.kind, each.about) for each in troubles.active()]


def test_a_new_client_takes_the_cluster_with_the_most_servers() -> None:
    client = member()
    assert (client.tags, client.lacks_servers) == ({}, True)
    notify(client, server("s1", "b"), server("s2", "b"), server("s3", "a"))
    assert (client.tags, reported()) == ({"cluster": "b"}, [("other_cluster", "s3")])
    notify(client, server("s3", "a", FAILED))
    assert not reported()


@pytest.mark.parametrize("tag", ["a", "", None])
def test_a_client_stays_while_a_server_may_be_its_own(tag: str | None) -> None:
    client = member(cluster="a")
    notify(client, server("s1", tag), server("x", "b"), server("y", "b"))
    client.reconcile(join_succeeded=True)
    assert (client.cluster, reported()) == ("a", [("other_cluster", "x")])


def test_without_a_server_of_its_own_a_client_follows_only_where_it_is_led(caplog: pytest.LogCaptureFixture) -> None:
    client = member(cluster="a")
    notify(client, server("x", "b"))
    assert (client.cluster, client.lacks_servers, reported()) == ("a", True, [])
    client.reconcile(join_succeeded=False)
    assert (client.cluster, reported()) == ("a", [("other_cluster", "x")])
    client.reconcile(join_succeeded=True)
    assert (client.cluster, client.lacks_servers, reported()) == ("b", False, [])
    assert "this node now belongs to another cluster" in caplog.text


def test_a_client_without_addresses_follows_a_server_that_has_replaced_its_own_and_no_other() -> None:
    client = member(has_addresses=False)
    notify(client, server("s1", "a"))
    notify(client, server("s1", ""))
    notify(client, server("s1", "b"))
    assert (client.cluster, reported()) == ("b", [])
    notify(client, server("s1", "b", FAILED), server("x", "c"))
    assert (client.cluster, reported()) == ("b", [("other_cluster", "x")])
    assert "rostra join" in troubles.active()[0].details


def test_a_server_is_of_the_cluster_that_its_catalog_names_and_never_follows() -> None:
    own = member(SERVER, "remembered")
    notify(own, server("me", ""), server("s2", "b"), server("old", None))
    assert (own.tags, reported()) == ({"cluster": ""}, [])
    notify(own, server("me", "a"), server("old", None, FAILED))
    own.reconcile(join_succeeded=True)
    assert (own.cluster, own.lacks_servers, reported()) == ("a", True, [("other_cluster", "s2")])


def test_clients_without_servers_follow_a_server_that_was_ordered_to_join_them() -> None:
    new, client = member(SERVER), member(cluster="a")
    orphan = Member("c", "10.0.0.2", 8301, {"role": "rostra-client", "dc": "dc1", "cluster": "a"}, ALIVE, incarnation=1)
    notify(new, server("me", "b"), server("old", "a"))
    new.take_over([orphan])
    assert new.tags == {"cluster": "b"}
    notify(new, server("old", "a", FAILED))
    new.take_over([orphan])
    shown = server("new", "b")
    notify(client, shown)
    assert client.cluster == "a"
    notify(client, replace(shown, tags={**shown.tags, **new.tags}))
    assert (client.cluster, reported()) == ("b", [])


def test_the_only_server_lacks_none_and_in_the_wan_pool_only_other_datacenters_count() -> None:
    assert not member(MemberProfile("dc1", is_server=True, is_sole_server=True)).lacks_servers
    wan = member(MemberProfile("dc1", is_server=True, is_wan=True))
    notify(wan, server("s2.dc1", None))
    assert wan.lacks_servers
    notify(wan, server("s1.dc2", "a", datacenter="dc2"), server("s1.dc3", "b", datacenter="dc3"))
    assert (wan.lacks_servers, wan.tags, reported()) == (False, {}, [])
