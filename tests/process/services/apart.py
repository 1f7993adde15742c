"""A node whose processes have a directory each."""

from tests.support.ports import Ports, free_port

from ..harness.defaults import STABLE_LEADER
from ..harness.deployment import ROLES, Deployment

SECRET = "d1c1a4f0-7d0e-4d8c-9a55-0d6a2c9b7e11"
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{SECRET}" agent = "{SECRET}" }} }}'


def apart(site, directory, name, *flags, roles=ROLES, spans_hosts=True):
    """Only gossip has the node's name. In a configuration that spans hosts, each process is also given its own address."""
    ports = Ports.free()
    listeners = {role: f"127.0.0.1:{free_port()}" for role in roles if role not in ("dns", "gateway")}

    def command(role):
        own = [f"-data-dir={directory / name / role}", *([f"-grpc-addr={listeners[role]}"] if role in listeners else [])]
        others = [f"-{other}={listener}" for other, listener in listeners.items() if spans_hosts or (role != "gossip" and other != role)]
        named = [f"-node={name}"] if role == "gossip" else []
        return [role, *named, *own, *others, "-bind=127.0.0.1", STABLE_LEADER, *ports.flags(), *flags]

    return site.keep(Deployment(directory / name, name, ports, {role: command(role) for role in roles}))
