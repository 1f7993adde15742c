"""Starts replicas of a secure cluster."""

from tests.process.harness.defaults import SOON_S
from tests.support.waiting import eventually


def start_replica(site, name, server, invitation, *flags):
    """``invitation`` is a flag."""
    replica = site.machine(name)
    replica.data.mkdir()
    replica.api.act_for(site.token)
    return replica.start("-roles=dns,gateway", f"-servers={server.host}:{site.ports.server}", invitation, *flags)


def serves(replica, server):
    """Waits until it writes, and answers DNS with its own token. Returns its name."""

    def works():
        return replica.api.put("/v1/kv/serves").is_success and replica.dns.addresses(f"{server.name}.node.consul") == [server.host]

    try:
        eventually(works, SOON_S)
    except AssertionError as error:
        raise AssertionError(f"{error}\n{replica.output}") from None
    return replica.api.get("/v1/agent/self").json()["Config"]["NodeName"]


def exits_as_removed(replica):
    process = replica.processes[-1]
    assert process.wait(SOON_S) == 1
    assert "is not a member of the cluster" in process.output
    assert "Traceback" not in process.output
