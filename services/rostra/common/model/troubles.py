"""The registry of troubles: persistent problems that make responses wrong or put them at risk, although every process is running.

A role reports a trouble with ``rostra.common.telemetry.troubles``. A node announces its troubles to the others in a gossip tag. ``rostra
status``, the console, the alert rules and docs/reference/status.md#troubles describe them with the texts in ``KINDS``.

In these texts, a "service" of a node is one of its role processes, unless it is a registered service. A "runner" is an agent that runs the
checks of external nodes, and a "link" a connection through which one cluster reads another.
"""

from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import quote, unquote

from msgspec import Struct

TROUBLE_TAG: Final = "trouble"
"""The gossip tag, for example ``trouble=clock_off,namesake:web-1``. A node without troubles has no such tag. Any token that may read
the node sees the tag in ``/v1/agent/members``, including the name of another node in it."""
MAX_TAG_CHARACTERS: Final = 160
"""The maximum length of the tag's value. All tags of a member share 512 bytes."""
NO_SERVER: Final = "no_server"
"""A kind that appears only in the tag: a node announces it in place of ``stale_views``, which is not gossiped
(``rostra.agent.node.isolation``)."""
LOST_CLUSTER: Final = "lost_cluster"
"""A kind that only one server reports, but that is critical at every node of the datacenter."""
DIVERGED: Final = "log_diverged"
"""A server with this trouble refuses requests, and returns the trouble's text and advice as the error."""
OWN_DIRECTORY: Final = "Check that each process uses the data directory of its own node"
FORGET_CLUSTER: Final = "stop the server's processes, delete gossip/lan.peers from gossip's data directory, and start them again"
"""The steps that make a server with separate role processes accept the cluster of its Raft log, or a new one. They need neither a token nor
a leader."""
_SECOND_MACHINE: Final = (
    "Give the second machine a unique -node name. If its data directory is a copy, keep the copy, and start that machine as a new node "
    "with a new data directory. Then register its services again."
)


class TroubleKind(Struct, frozen=True):
    """A kind of trouble. ``subject`` is the line of ``rostra status`` that shows it. ``text`` says what is wrong, and ``advice`` what to
    do."""

    subject: str
    is_critical: bool
    text: str
    advice: str
    is_gossiped: bool = True
    """Whether the kind is announced in the gossip tag. It is not if a server outage causes it on every node simultaneously, because
    thousands of tag updates would only add to that outage."""
    concerns_nodes: bool = True
    """Whether ``Trouble.about`` names a node. Otherwise it names a datacenter, which every token may see."""


KINDS: Final[Mapping[str, TroubleKind]] = {
    "unsynced": TroubleKind(
        "sync",
        True,
        "Changes to this node's services or checks fail to sync to the catalog, so other nodes return stale data for them.",
        "Fix the cause shown in the last error or in another status row. If an entry is rejected, run rostra explain SERVICE on this node.",
        is_gossiped=False,
    ),
    "unstored": TroubleKind(
        "sync",
        False,
        "The node cannot store its registrations. "
        "It rejects new ones, and a restart would undo recent deregistrations and maintenance changes.",
        "Free at least 1 MiB in its data directory. After any other disk error, restart the agent and repeat those changes.",
    ),
    "stale_views": TroubleKind(
        "sync",
        True,
        "No server confirms that this node's copy of the catalog is up to date, so DNS and stale reads may return outdated results.",
        "Fix the cause shown in the last error or in another status row. "
        "If none is shown, check the connection to the servers, and the agent log.",
        is_gossiped=False,
    ),
    "catalog_fallback": TroubleKind(
        "sync",
        False,
        "A process has failed over to another server, because this server's catalog is unreachable or lagging.",
        "Restart catalog or consensus if one is down or unresponsive. Otherwise, check that process's -catalog flag and its log.",
        is_gossiped=False,
    ),
    "stale_remote_views": TroubleKind(
        "sync",
        False,
        "This node's copy of another datacenter's catalog may be stale, because no server there confirms that it is up to date.",
        "Run rostra status in that datacenter, and check that the servers of the two datacenters can reach each other.",
        is_gossiped=False,
    ),
    "datacenter_unreachable": TroubleKind(
        "network",
        False,
        "Requests from the server to another datacenter fail, so queries for that datacenter fail or return cached results.",
        "Run rostra status on that server to see the error, and also in that datacenter. Check port 8300, and 8303 (link) or 8302 (WAN). "
        "Renew a rejected link with rostra link invite and rostra link add. "
        "Remove a decommissioned datacenter with rostra link remove, or rostra force-leave -wan.",
        concerns_nodes=False,
    ),
    "port_closed": TroubleKind(
        "network",
        True,
        "One of the node's ports is unreachable.",
        "If the port is in use, free it: the agent opens it 10 s later. Otherwise, restart that process; "
        "if it shares another container's network, do so after that container has started.",
    ),
    "port_full": TroubleKind(
        "network",
        False,
        "One of the node's ports has reached its connection limit or its limit of open calls, and refuses new clients.",
        "Find the clients with ss -tn, and limit them in the firewall. If they are legitimate, spread them over more agents. "
        "For more connections, raise ulimit -n or systemd's LimitNOFILE=. The agent log names the limit.",
    ),
    "unreachable": TroubleKind(
        "network",
        True,
        "A read through the server's advertised port fails, so other nodes cannot use this server.",
        "Check the -advertise and -catalog flags of the consensus process. Its log, and rostra status on that server, show the error.",
    ),
    "consensus_link": TroubleKind(
        "network",
        True,
        "The server's gossip process cannot connect to its consensus process, although consensus is running.",
        "Check the -consensus flag of the gossip process, and the firewall between the two hosts.",
    ),
    "catalog_link": TroubleKind(
        "network",
        True,
        "The server's gossip process cannot connect to its catalog process, although the catalog is running.",
        "Check the -catalog flag of the gossip process, and the firewall between the two hosts.",
    ),
    NO_SERVER: TroubleKind(
        "network",
        False,
        "The node is alive in gossip, but cannot reach a server that has a leader. "
        "As a result, the status of its checks is stale, and all its services leave DNS if one fails.",
        "Open the server port (by default 8300) for that node, or stop its agent. Run rostra status on that node to see the last error.",
    ),
    "name_taken": TroubleKind(
        "identity",
        True,
        "Another live machine uses this node's name or ID, so this node does not write to the catalog.",
        _SECOND_MACHINE,
    ),
    "namesake": TroubleKind(
        "identity",
        False,
        "A second machine claims the name or the ID of a live node.",
        _SECOND_MACHINE,
    ),
    "stranger": TroubleKind(
        "identity",
        False,
        "A gossip member has the gossip key, but is not an admitted node.",
        "Rotate the key with rostra rotate gossip-key. If the machine belongs to this cluster, admit it again.",
    ),
    "other_cluster": TroubleKind(
        "identity",
        True,
        "The gossip pool, or the log in etcd, contains servers of two different clusters.",
        "Stop the server that does not belong to this cluster, and keep its data directory: it may contain the only copy of its cluster's "
        "data. To join it to this cluster, start it with a new data directory and without -bootstrap; in a secure cluster, also with "
        "cluster.json or an invitation. "
        "On etcd, give each cluster its own etcd.prefix, and give the servers of one cluster the same gossip key and -retry-join.",
    ),
    "wrong_service": TroubleKind(
        "identity",
        True,
        "The address configured for one of the node's roles points to another node or cluster, which rejects the requests.",
        f"Correct that name or address: names must be unique on a shared network. {OWN_DIRECTORY}. If the address is correct and the "
        "server was rebuilt, stop the rejected process, delete *.identity from its data directory, and start it again.",
    ),
    "doubled": TroubleKind(
        "identity",
        False,
        "A second process is waiting to run a role that can run only once per node. "
        "It will take over when the first one stops, unless its Raft log is older.",
        "Stop one of the two processes. To scale the gateway, add replicas: rostra gateway -servers ADDRESS.",
    ),
    "log_lost": TroubleKind(
        "identity",
        True,
        "The server belongs to an existing cluster, but consensus has no Raft log. The server will not bootstrap an empty cluster.",
        "Restore the data directory of consensus, or start the other servers. If no server has the Raft log, first save the catalog's copy "
        f"with rostra snapshot save -stale FILE. To start over, {FORGET_CLUSTER}, on all servers at the same time (rostra leave also works "
        "without ACLs). Then run rostra snapshot restore FILE. In a secure cluster, copy the backups elsewhere instead: by default, "
        "they are only in the catalog's data directory. Then start all processes with new data directories, with -init-from BACKUP and "
        "-backup-key-file, and without -bootstrap-expect.",
    ),
    DIVERGED: TroubleKind(
        "identity",
        True,
        "The server has Raft log entries that the cluster has lost, for example after a recovery with peers.json, so it does not "
        "serve data.",
        "Stop that server, move its data elsewhere, and start it with an empty data directory.",
    ),
    "no_member": TroubleKind(
        "identity",
        True,
        "The servers reject this node: it was removed, or its credential has expired.",
        "If the node belongs to this cluster, stop the agent, move the admission subdirectory out of its data directory (on a server, also "
        "the consensus subdirectory), and start it with a new invitation.",
    ),
    LOST_CLUSTER: TroubleKind(
        "identity",
        True,
        "This cluster was bootstrapped empty, but its backup destination contains backups of another cluster, which may have been lost. "
        "That cluster's data and members have not been restored.",
        "Run rostra snapshot restore FILE with the latest backup of the lost cluster, and -key-file if it is encrypted. If the new cluster "
        "is intended, delete the file that ends in began-empty.txt next to the backups. rostra status on a server shows both file names.",
    ),
    "new_cluster": TroubleKind(
        "identity",
        True,
        "The servers have bootstrapped a new cluster, which has no record of this node. The node was not removed.",
        "Keep this node's data directory unchanged. On a server, run rostra snapshot restore FILE with the latest backup of the lost "
        "cluster: the node then rejoins automatically. If the new cluster is intended, admit the node again: see "
        "docs/guides/operate/recovery.md#empty-cluster-after-data-loss.",
    ),
    "change_waits": TroubleKind(
        "progress",
        False,
        "A gossip key or CA rotation is stalled, so the old secret may still be valid.",
        "Run rostra rotate status. It lists the nodes that the rotation is waiting for.",
    ),
    "sandboxed": TroubleKind(
        "progress",
        False,
        "Script checks run inside the agent's sandbox, where they can return incorrect results.",
        "Install the drop-in deploy/systemd/scripts.conf for the unit, and restart it.",
    ),
    "address_lost": TroubleKind(
        "network",
        True,
        "The node's advertised address is no longer assigned to this machine.",
        "Restart the agent. If -bind or -advertise specifies the old address, change it to the new one first.",
    ),
    "udp_blocked": TroubleKind(
        "network",
        False,
        "Gossip works only over TCP: UDP packets do not arrive.",
        "Open the gossip port (by default 8301) for UDP, in both directions.",
    ),
    "clock_off": TroubleKind(
        "clock", False, "The node's clock is out of sync with the servers.", "Correct the clock, and keep it synchronized with NTP."
    ),
    "log_ahead": TroubleKind(
        "clock",
        False,
        "The newest Raft log entry has a timestamp in the future.",
        "Compare the clocks of all servers, and correct the one that is wrong.",
    ),
    "not_applying": TroubleKind(
        "progress",
        True,
        "The server is not storing or applying Raft log entries.",
        "Check its disk and its catalog process. The agent log shows which of them is stalled.",
    ),
    "overloaded": TroubleKind(
        "progress",
        False,
        "Calls to the server port wait for more than 3 s, so session renewals and the requests of other nodes can time out.",
        "Check the CPU usage of the consensus and catalog processes. "
        "Give them more CPU time, or limit the calls of their clients with limits.rpc_rate.",
    ),
    "copies_stale": TroubleKind(
        "progress",
        True,
        "The tokens and policies replicated from the primary datacenter are stale, so a deleted token may still work here.",
        "Check the replication token, the link to the primary datacenter, and its leader. GET /v1/acl/replication shows the last error.",
    ),
    "etcd_full": TroubleKind(
        "progress",
        True,
        "The etcd database is full, so writes fail.",
        "Compact and defragment etcd, or raise its quota. Then run etcdctl alarm disarm.",
    ),
    "etcd_refuses": TroubleKind(
        "progress",
        True,
        "etcd rejects the server's credentials, or denies it access to the prefix.",
        "Correct etcd.user and its password, then run rostra reload on that server. The user's role needs readwrite permission on the "
        "prefix.",
    ),
    "etcd_restored": TroubleKind(
        "progress",
        True,
        "etcd has lost entries that the server has already read: etcd was restored from an older backup, or wiped. The server has stopped.",
        "First save the server's newer copy with rostra snapshot save -stale FILE. To continue with the data in etcd, delete the key "
        '"cluster" under the prefix. If etcd is empty, restore it, or restart one server. '
        "Afterwards, to recover the newer data, run rostra snapshot restore FILE.",
    ),
    "etcd_silent": TroubleKind(
        "progress",
        True,
        "etcd does not respond to the server.",
        "Check that a majority of etcd members are running, that the server can reach etcd.endpoints, and that the server's and etcd's "
        "certificates are valid.",
    ),
    "etcd_member_down": TroubleKind(
        "progress",
        False,
        "An etcd member does not respond to the server.",
        "Repair that member, or the connection to it. If it is permanently lost, remove it from etcd.endpoints.",
    ),
    "cut_off": TroubleKind(
        "network",
        True,
        "The server can reach etcd, but too few of the other servers that use it, so it cannot become the leader.",
        "Open the server port and the gossip port between the servers, and check -retry-join. Each cluster needs its own etcd.prefix.",
    ),
    "watch_refused": TroubleKind(
        "access",
        False,
        "A watch lacks permission to read its data, so its handler does not run.",
        "Give the watch a token with read permission on the watched data, and run rostra reload.",
    ),
    "token_gone": TroubleKind(
        "access",
        False,
        "The token that registered some of the node's services no longer exists. "
        "These services will be lost the next time the node leaves, for example on a reboot.",
        "Register them again with a valid token; for a service defined in a file, change the token there and run rostra reload. "
        "rostra status on that node lists them.",
    ),
    "source_silent": TroubleKind(
        "sources",
        False,
        "A service source does not respond, so its instances may be out of date.",
        "Check that the container engine or the Kubernetes API is running, and that the agent has permission to use it.",
    ),
    "left_out": TroubleKind(
        "sources",
        False,
        "A container or Kubernetes Service is not registered as configured.",
        "Correct its labels, annotations or ports. The agent log lists all the reasons.",
    ),
    "shared_name": TroubleKind(
        "sources",
        False,
        "Containers in different Compose projects have the same service name, so DNS returns them together.",
        "Give each its own SERVICE_NAME, or the same name if they are replicas. PROJECT.NAME.service.consul resolves a single project.",
    ),
    "route_clash": TroubleKind(
        "sources",
        False,
        "A router, service or middleware in container labels is defined twice or not at all, so Traefik may drop a route.",
        "Rename one of the two, or register the container that defines it. Replicas need identical labels, the same project or "
        "SERVICE_NAME, and the same published port for checks.",
    ),
    "runner_full": TroubleKind(
        "external",
        False,
        "A runner is assigned more external checks than its limit allows, so some are not run.",
        "Add a runner to its group.",
    ),
    "runner_refused": TroubleKind(
        "external",
        False,
        "The servers deny a runner's reads or writes, so the status of external nodes may be stale.",
        "Give external_checks.token the permissions of rostra grant -program external-checks, for all external nodes of its group.",
    ),
}
_NOT_GOSSIPED: Final = frozenset(name for name, kind in KINDS.items() if not kind.is_gossiped)


class Trouble(Struct, frozen=True, order=True):
    """One reported trouble. ``kind`` is a key of ``KINDS``, or a kind from a newer version. ``about`` is the name of another node that it
    concerns. ``details`` has the figures and addresses, in whole sentences, and is not sent by gossip."""

    kind: str
    about: str = ""
    details: str = ""


def trouble_tag(troubles: Iterable[Trouble], room: int = MAX_TAG_CHARACTERS) -> str:
    """Returns the value of the tag. If it would be longer than ``room``, it lists only the kinds, as many as fit, the critical ones
    first."""
    found = sorted({(each.kind, each.about) for each in troubles if each.kind not in _NOT_GOSSIPED})
    value = ",".join(f"{kind}:{quote(about, safe='')}" if about else kind for kind, about in found)
    if len(value) <= room:
        return value
    kinds = sorted({kind for kind, _ in found}, key=lambda kind: (not (kind in KINDS and KINDS[kind].is_critical), kind))
    while len(",".join(kinds)) > room:
        kinds.pop()
    return ",".join(kinds)


def troubles_in(tags: Mapping[str, str]) -> list[Trouble]:
    """Returns the troubles that a member with these tags reports."""
    parts = (part.partition(":") for part in tags.get(TROUBLE_TAG, "").split(",") if part)
    return [Trouble(kind, unquote(about)) for kind, _, about in parts]


def awaits_restore(tags: Mapping[str, str]) -> bool:
    """Whether a server with these tags reports ``LOST_CLUSTER``."""
    return any(each.kind == LOST_CLUSTER for each in troubles_in(tags))


def reaches_no_server(tags: Mapping[str, str]) -> bool:
    """Whether a member with these tags reports ``NO_SERVER``."""
    return any(each.kind == NO_SERVER for each in troubles_in(tags))
