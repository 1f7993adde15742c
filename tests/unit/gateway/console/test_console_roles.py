"""What other nodes know of the roles of a server."""

import pytest

from rostra.common.model.members import Member, MemberStatus
from rostra.gateway.console.roles import with_roles


def roles(is_healthy, status, tags):
    members = [Member("s1", "10.0.0.1", 8301, tags, status, 0)] if status else []
    return with_roles([{"name": "s1", "healthy": is_healthy}], members)[0]["roles"]


@pytest.mark.parametrize(
    ("is_healthy", "status", "tags", "states"),
    [
        (True, MemberStatus.ALIVE, {}, "running running running unknown"),
        (True, MemberStatus.ALIVE, {"down": "catalog,local"}, "running running down down"),
        (True, MemberStatus.ALIVE, {"build": "0.2.0"}, "running running unknown unknown"),
        (False, MemberStatus.ALIVE, {}, "running unknown unknown unknown"),
        (False, MemberStatus.FAILED, {"down": "local"}, "down unknown unknown unknown"),
        (True, None, {}, "unknown running unknown unknown"),
    ],
)
def test_a_role_runs_only_if_that_is_known(is_healthy, status, tags, states):
    found = roles(is_healthy, status, tags)
    assert [found[role]["state"] for role in ("gossip", "consensus", "catalog", "local")] == states.split()


def test_a_server_on_several_hosts_names_them():
    found = roles(True, MemberStatus.ALIVE, {"rpc_host": "10.0.0.2"})
    assert [found[role]["host"] for role in ("gossip", "consensus", "catalog")] == ["10.0.0.1", "10.0.0.2", ""]
