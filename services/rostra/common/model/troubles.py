"""The registry of troubles: persistent problems that make responses wrong or put them at risk, although every process is running.

A role reports a trouble with ``rostra.common.telemetry.troubles``. A node announces its troubles to the others in a gossip tag. ``rostra
status``, the console and the alert rules describe them with the texts in ``KINDS``.

In these texts, a "service" of a node is one of its role processes, unless it is a registered service. A "runner" is an agent that runs the
checks of external nodes, and a "link" a connection through which one cluster reads another.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import quote, unquote

from msgspec import Struct

TROUBLE_TAG: Final = "trouble"
"""The gossip tag, for example ``trouble=clock_off,namesake:web-1``. A node without troubles has no such tag."""
MAX_TAG_CHARACTERS: Final = 160
"""The maximum length of the tag's value. All tags of a member share 512 bytes."""
NO_SERVER: Final = "no_server"
"""A kind that appears only in the tag: a node announces it in place of ``stale_views``, which is not gossiped
(``rostra.agent.node.isolation``)."""
LOST_CLUSTER: Final = "lost_cluster"
"""A kind that only one server reports, but that is critical at every node of the datacenter."""
DIVERGED: Final = "log_diverged"
"""A server with this trouble refuses requests, and returns the trouble's text and advice as the error."""
OWN_DIRECTORY: Final = "Check that each service has its own node's data directory"
FORGET_CLUSTER: Final = "stop the server's services, delete gossip/lan.peers from gossip's data directory, and start them again"
"""The steps that make a server with separate role processes accept the cluster of its Raft log, or a new one. They need neither a token nor
a leader."""
_SECOND_MACHINE: Final = (
    "Give the second machine its own -node name. If its data directory is a copy, keep it, and start that machine as a new node in a new "
    "directory. Then register its services again."
)
_VERSIONS_WITHOUT_TAG: Final = ("0.1.", "0.2.", "0.3.")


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
        "Changes of this node's services or checks do not reach the log, so other nodes return stale data for them.",
        "Fix the cause shown in the last error or another status line. If an entry is refused, run rostra explain SERVICE on this node.",
        is_gossiped=False,
    ),
    "unstored": TroubleKind(
        "sync",
        False,
        "The node cannot store its registrations. It refuses new ones, and a restart would undo recent deregistrations and maintenance.",
        "Free at least 1 MiB in its data directory. After any other disk error, restart the agent and repeat those changes.",
    ),
    "stale_views": TroubleKind(
        "sync",
        True,
        "No server confirms that this node's copy of the catalog is up to date, so DNS and stale reads may return outdated results.",
        "Fix the cause shown in the error or another status line. Otherwise, check connectivity to the servers and the agent log.",
        is_gossiped=False,
    ),
    "catalog_fallback": TroubleKind(
        "sync",
        False,
        "A service uses another server, because this server's catalog is unreachable or behind.",
        "Restart catalog or consensus if one is down or hangs. Otherwise, check -catalog of that service, and its agent log.",
        is_gossiped=False,
    ),
    "stale_remote_views": TroubleKind(
        "sync",
        False,
        "No server of another datacenter confirms that this node's copy of its catalog is up to date, so results for it may be stale.",
        "Run rostra status in that datacenter, and check that the servers of both reach each other.",
        is_gossiped=False,
    ),
    "datacenter_unreachable": TroubleKind(
        "network",
        False,
        "The server cannot use another datacenter, so queries for it fail or return cached results.",
        "Run rostra status on that server for the error, and in that datacenter. Check port 8300, and 8303 (link) or 8302 (WAN). Renew a "
        "refused link with rostra link invite and add. Remove a retired datacenter with rostra link remove, or rostra force-leave -wan.",
        concerns_nodes=False,
    ),
    "port_closed": TroubleKind(
        "network",
        True,
        "A port of the node cannot be reached.",
        "Free a port that is in use. Otherwise, restart that process: if it shares another container's network, after that container.",
    ),
    "port_full": TroubleKind(
        "network",
        False,
        "A port of the node is at its connection limit, and refuses new clients.",
        "Find the clients with ss -tn, and limit them in the firewall. If they are legitimate, raise ulimit -n or systemd's LimitNOFILE=.",
    ),
    "unreachable": TroubleKind(
        "network",
        True,
        "A read through the port that the server announces fails, so other nodes cannot use this server.",
        "Check -advertise and -catalog of the consensus process. Its log, and rostra status on that server, show the error.",
    ),
    "consensus_link": TroubleKind(
        "network",
        True,
        "The gossip process of the server cannot connect to its consensus process, although that is running.",
        "Check -consensus of the gossip process, and the firewall between the two hosts.",
    ),
    "catalog_link": TroubleKind(
        "network",
        True,
        "The gossip process of the server cannot connect to its catalog process, although that is running.",
        "Check -catalog of the gossip process, and the firewall between the two hosts.",
    ),
    NO_SERVER: TroubleKind(
        "network",
        False,
        "The node gossips, but reaches no server that has a leader. As a result, its checks keep a stale status, and dead instances may "
        "stay in DNS.",
        "Open the server port (by default 8300) for that node, or stop its agent. Run rostra status on that node to see the last error.",
    ),
    "name_taken": TroubleKind(
        "identity",
        True,
        "Another live machine has this node's name or ID, so this node writes nothing to the catalog.",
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
        "A member of gossip is no admitted node, and has the gossip key.",
        "Rotate the key with rostra rotate gossip-key. If the machine belongs to this cluster, admit it again.",
    ),
    "other_cluster": TroubleKind(
        "identity",
        True,
        "The gossip pool, or the log in etcd, has servers of two clusters.",
        "Stop the server that does not belong here, and keep its data directory: it may have the only copy of its cluster's data. To let "
        "it join, start it with a new directory and without -bootstrap; in a secure cluster, with cluster.json or an invitation. On etcd, "
        "give each cluster its own etcd.prefix, and the servers of one cluster the same gossip key and -retry-join.",
    ),
    "wrong_service": TroubleKind(
        "identity",
        True,
        "The address of one of the node's services leads to another node or cluster, which refuses the calls.",
        f"Correct that name or address: names must be unique on a shared network. {OWN_DIRECTORY}. If the address is right and "
        "the server was rebuilt, stop the refused service, delete *.identity from its data directory, and start it again.",
    ),
    "doubled": TroubleKind(
        "identity",
        False,
        "A second process waits for a role that a node can have only once. It takes over with its own data when the first one stops.",
        "Stop one of the two. To scale the gateway, add replicas: rostra gateway -servers ADDRESS.",
    ),
    "log_lost": TroubleKind(
        "identity",
        True,
        "The server remembers a cluster, but consensus has no Raft log. It does not start an empty cluster.",
        "Give consensus its data directory back, or start the other servers. If no server has the log, first save the catalog's copy "
        f"with rostra snapshot save -stale FILE. To start afresh, {FORGET_CLUSTER}, on all servers together (rostra leave also works "
        "without ACLs). Then run rostra snapshot restore FILE. In a secure cluster, copy the backups elsewhere instead: by default, "
        "they are only in the catalog's data directory. Then start all services with new directories, with -init-from BACKUP and "
        "-backup-key-file, and without -bootstrap-expect.",
    ),
    DIVERGED: TroubleKind(
        "identity",
        True,
        "The server has Raft log entries that the cluster has lost, as after a recovery with peers.json, so it serves no data.",
        "Stop that server, move its data away, and start it with an empty data directory.",
    ),
    "no_member": TroubleKind(
        "identity",
        True,
        "The servers refuse this node: it was removed, or its credential has expired.",
        "If the node belongs to this cluster, stop the agent, move the directory admission out of its data directory (on a server, "
        "consensus too), and start it with a new invitation.",
    ),
    LOST_CLUSTER: TroubleKind(
        "identity",
        True,
        "This cluster has begun empty beside the backups of another one, which may be lost. It does not have that cluster's data or "
        "members.",
        "Run rostra snapshot restore FILE with the last backup of the lost cluster, and -key-file if it is encrypted. If the new cluster "
        "is intended, delete the file that ends in began-empty.txt next to the backups. rostra status on a server names both files.",
    ),
    "new_cluster": TroubleKind(
        "identity",
        True,
        "The servers have begun a new cluster, which does not know this node. Nobody has removed it.",
        "Keep this node's data directory unchanged. On a server, run rostra snapshot restore FILE with the last backup of the lost "
        "cluster: the node then rejoins automatically. If the new cluster is intended, admit the node again, as the recovery guide "
        "describes.",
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
        "Script checks run in the sandbox of the agent, where they can return incorrect results.",
        "Install the drop-in deploy/systemd/scripts.conf for the unit, and restart it.",
    ),
    "address_lost": TroubleKind(
        "network",
        True,
        "The machine no longer has the address that the node advertises.",
        "Restart the agent, with the new address if -bind or -advertise names the old one.",
    ),
    "udp_blocked": TroubleKind(
        "network",
        False,
        "Gossip works only over TCP: UDP packets do not arrive.",
        "Open the gossip port (by default 8301) for UDP, in both directions.",
    ),
    "clock_off": TroubleKind(
        "clock", False, "The clock differs from that of the servers.", "Correct the clock, and keep it synchronized with NTP."
    ),
    "log_ahead": TroubleKind(
        "clock",
        False,
        "The newest Raft log entry is dated ahead of the clock.",
        "Compare the clocks of all servers, and correct the one that is wrong.",
    ),
    "not_applying": TroubleKind(
        "progress",
        True,
        "The server does not store or apply Raft log entries.",
        "Check its disk and its catalog process. The agent log shows which of them hangs.",
    ),
    "copies_stale": TroubleKind(
        "progress",
        True,
        "The copies of tokens and policies from the primary datacenter are stale, so a deleted token may still work here.",
        "Check the replication token, the link to the primary datacenter, and its leader. GET /v1/acl/replication shows the last error.",
    ),
    "etcd_full": TroubleKind(
        "progress",
        True,
        "The database of etcd is full, so nothing can be written.",
        "Compact and defragment etcd, or raise its quota. Then run etcdctl alarm disarm.",
    ),
    "etcd_refuses": TroubleKind(
        "progress",
        True,
        "etcd refuses the login of the server, or its access to the prefix.",
        "Correct etcd.user and its password, then run rostra reload on that server. The user's role needs readwrite permission on the "
        "prefix.",
    ),
    "etcd_restored": TroubleKind(
        "progress",
        True,
        "etcd has lost entries that the server has seen: it was restored from an older backup, or emptied. The server has stopped.",
        "First save the server's newer copy with rostra snapshot save -stale FILE. To continue with the data in etcd, delete the key "
        "cluster below the prefix. If etcd is empty, restore it, or restart one server. To get the newer data back, then run rostra "
        "snapshot restore FILE.",
    ),
    "etcd_silent": TroubleKind(
        "progress",
        True,
        "etcd does not answer the server.",
        "Check that a majority of etcd members are running, that the server can reach etcd.endpoints, and that the certificates of both "
        "are valid.",
    ),
    "etcd_member_down": TroubleKind(
        "progress",
        False,
        "A member of etcd does not answer the server.",
        "Repair that member, or the connection to it. If it is permanently lost, remove it from etcd.endpoints.",
    ),
    "cut_off": TroubleKind(
        "network",
        True,
        "The server reaches etcd, but too few of the other servers that use it, so it cannot become the leader.",
        "Open the server port and the gossip port between the servers, and check -retry-join. Each cluster needs its own etcd.prefix.",
    ),
    "watch_refused": TroubleKind(
        "access",
        False,
        "A watch may not read what it watches, so its handler does not run.",
        "Give the watch a token with read permission on the watched data, and run rostra reload.",
    ),
    "token_gone": TroubleKind(
        "access",
        False,
        "The token that registered some services of the node no longer exists. They are lost when the node next leaves, as at a reboot.",
        "Register them again with a valid token; for a file, change its token and run rostra reload. rostra status on that node "
        "lists them.",
    ),
    "source_silent": TroubleKind(
        "sources",
        False,
        "A source of services does not answer, so its instances may be out of date.",
        "Check that the container engine or the Kubernetes API is running, and that the agent has permission to use it.",
    ),
    "left_out": TroubleKind(
        "sources",
        False,
        "A container or Kubernetes Service is not registered as configured.",
        "Correct its labels, annotations or ports. The agent's log lists all the reasons.",
    ),
    "shared_name": TroubleKind(
        "sources",
        False,
        "Containers of several Compose projects have the same name, so DNS mixes them.",
        "Give each its own SERVICE_NAME, or the same name if they are replicas. PROJECT.NAME.service.consul finds one project.",
    ),
    "route_clash": TroubleKind(
        "sources",
        False,
        "A router, service or middleware of containers has two definitions or none, so Traefik may drop a route.",
        "Rename one of the two, or register the container that defines it. Replicas need identical labels, the same project or "
        "SERVICE_NAME, and the same published port for checks.",
    ),
    "runner_full": TroubleKind(
        "external",
        False,
        "A runner has more checks of external nodes than it may run, so some are not run.",
        "Add a runner to its group.",
    ),
    "runner_refused": TroubleKind(
        "external",
        False,
        "The servers refuse reads or writes of a runner, so external nodes may keep a stale status.",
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


def reports_troubles(tags: Mapping[str, str]) -> bool:
    """Whether the agent's version sets the tag. If it does not, a missing tag means nothing."""
    return not tags.get("build", "").startswith(_VERSIONS_WITHOUT_TAG)
