"""When the leader and the peers of a gateway without consensus in its process may be reused."""

from types import SimpleNamespace

from rostra.agent.upstream.members import RaftByConsensus, RaftByGossip
from rostra.common.model.consistency import Contact


def hub():
    health, failover = SimpleNamespace(is_on_fallback=False, is_connected=False), SimpleNamespace(connection="own")
    return SimpleNamespace(contact=Contact(known_leader=True, leader="s1"), health=health, failover=failover)


def test_a_client_agent_follows_the_heartbeat_and_the_servers():
    views, servers = hub(), []
    raft = RaftByGossip(None, "dc1", views, SimpleNamespace(known=servers.copy))
    assert raft.version() is None
    versions = []
    for change in (lambda: servers.append("a"), lambda: servers.append("b"), lambda: setattr(views, "contact", Contact())):
        change()
        assert raft.version() not in (None, *versions)
        versions.append(raft.version())


def test_a_server_follows_the_count_of_consensus_while_that_responds():
    views, counts = hub(), [1]
    raft = RaftByConsensus(None, views, None, RaftByGossip(None, "dc1", views), lambda: counts[-1])
    before = raft.version()
    assert before == raft.version() is not None
    counts.append(2)
    assert raft.version() not in (None, before)
    views.health.is_on_fallback = True
    assert raft.version() is None
    views.health.is_on_fallback = False
    counts.append(None)
    assert raft.version() is None
