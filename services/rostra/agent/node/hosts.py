"""Tracks the hosts of a split server's consensus and catalog processes, which gossip announces as tags (docs/design/processes.md).

Other nodes need these addresses if the processes do not run on gossip's host. The module performs no I/O.

A member's tags are limited to 512 bytes in total, and two IPv6 hosts use up to 104. If space runs out, gossip omits troubles, critical ones
last, and may omit certificate expiry warnings. These still appear in the node's agent log.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from rostra.common.model.addresses import reachable_ip, same_host
from rostra.common.model.admission import ADMISSION_HOST_TAG
from rostra.common.model.identity import Identity
from rostra.common.model.processes import ProcessState
from rostra.common.model.servers import SERVER_HOST_TAG
from rostra.common.role_clients.gossip import LAN
from rostra.v1.processes_pb2 import NodeProcess

HOST_TAGS: Final = {"consensus": SERVER_HOST_TAG, "catalog": ADMISSION_HOST_TAG}
"""Maps each role that has a port for other nodes to the gossip tag for its host."""


class Host(Struct, frozen=True):
    """The addresses of a process, for its own datacenter and for the others."""

    lan: str
    wan: str


class Hosts:
    """The hosts of ``roles``, which run in other processes and have a port to announce. ``stored`` is ``by_role`` from the last run."""

    def __init__(self, identity: Identity, roles: Iterable[str], stored: Mapping[str, Host]) -> None:
        self._identity = identity
        self._roles = tuple(roles)
        self.by_role = {role: host for role, host in stored.items() if role in self._roles and self._is_elsewhere(host)}

    def follow(self, processes: Iterable[NodeProcess]) -> None:
        """Updates each role's host from the first running process with that role. A role that is down keeps its last host."""
        running = [each for each in processes if ProcessState(each.state).is_up]
        for role in self._roles:
            if (process := next((each for each in running if role in each.roles), None)) is None:
                continue
            lan = reachable_ip(process.advertise_address)
            host = Host(lan, reachable_ip(process.advertise_wan_address) or lan)
            if self._is_elsewhere(host):
                self.by_role[role] = host
            else:
                self.by_role.pop(role, None)

    def tags(self, pool: str) -> dict[str, str]:
        """Returns a tag for each host that differs from the address of the node in this pool."""
        own = self._identity.address if pool == LAN else self._identity.wan_address
        addresses = {HOST_TAGS[role]: host.lan if pool == LAN else host.wan for role, host in self.by_role.items()}
        return {tag: address for tag, address in addresses.items() if not same_host(address, own)}

    def _is_elsewhere(self, host: Host) -> bool:
        return bool(reachable_ip(host.lan) and reachable_ip(host.wan)) and not same_host(host.lan, self._identity.address)
