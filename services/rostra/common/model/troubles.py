"""Troubles: lasting conditions that make answers wrong or put them at risk, although every process runs.

A role reports a trouble with ``rostra.common.telemetry.troubles``. A node tells the others its troubles in a gossip tag. ``rostra status``,
the console and the alert rules name them in the words of ``KINDS``.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final
from urllib.parse import quote, unquote

from msgspec import Struct

TROUBLE_TAG: Final = "trouble"
"""``trouble=clock_off,namesake:web-1``. A node without troubles has no such tag."""
MAX_TAG_CHARACTERS: Final = 160
"""All tags of a member share 512 bytes."""
NO_SERVER: Final = "no_server"
"""Only in the tag: what the other nodes are told of ``stale_views`` (``rostra.agent.node.isolation``)."""
LOST_CLUSTER: Final = "lost_cluster"
"""One server reports it, but it is critical at every node of the datacenter."""
_WITHOUT_TAG: Final = ("0.1.", "0.2.", "0.3.")


class Kind(Struct, frozen=True):
    """``subject`` is the verdict of ``rostra status`` that shows it. ``text`` says what is wrong, and ``advice`` what to do."""

    subject: str
    is_critical: bool
    text: str
    advice: str
    is_gossiped: bool = True
    """False if an outage of the servers gives it to every node at once: thousands of new tags would only add to that outage."""


KINDS: Final[Mapping[str, Kind]] = {
    "unsynced": Kind(
        "sync",
        True,
        "Changes of this node's services or checks do not reach the log, so other nodes answer with an old state of them.",
        "Mend what the last error or another verdict names. If an entry is refused, rostra explain SERVICE at this node says what to do.",
        is_gossiped=False,
    ),
    "stale_views": Kind(
        "sync",
        True,
        "No server confirms that this node's copy of the catalog is up to date, so DNS and stale reads may give old answers.",
        "Mend what the error or another verdict names. Otherwise check the way to the servers, and read the log.",
        is_gossiped=False,
    ),
    "stale_remote_views": Kind(
        "sync",
        False,
        "No server of another datacenter confirms that this node's copy of its catalog is up to date, so answers about it may be old.",
        "Run rostra status in that datacenter, and check that the servers of both reach each other.",
        is_gossiped=False,
    ),
    "port_closed": Kind(
        "network",
        True,
        "A port that a process of the node has opened can no longer be reached.",
        "Restart that process. If it shares the network of another container, restart it after that one.",
    ),
    "unreachable": Kind(
        "network",
        True,
        "A read through the port that the server announces fails, so other nodes cannot use this server.",
        "Check -advertise and -catalog of the process with consensus. Its log, and rostra status on that server, have the error.",
    ),
    NO_SERVER: Kind(
        "network",
        False,
        "The node gossips, but reaches no server that has a leader. So its checks keep an old status, and dead instances may stay in DNS.",
        "Open the server port (by default 8300) for that node, or stop its agent. rostra status there has the last error.",
    ),
    "name_taken": Kind(
        "identity",
        True,
        "Another living machine has this node's name or ID, so this node writes nothing to the catalog.",
        "Give the second machine its own -node name. If its data folder is a copy, empty it.",
    ),
    "namesake": Kind(
        "identity",
        False,
        "A second machine claims the name or the ID of a living node.",
        "Give the second machine its own -node name. If its data folder is a copy, empty it.",
    ),
    "stranger": Kind(
        "identity",
        False,
        "A member of gossip is no admitted node, and has the gossip key.",
        "Change the key with rostra rotate gossip-key. If the machine belongs here, admit it again.",
    ),
    "other_cluster": Kind(
        "identity",
        True,
        "The gossip pool, or the log in etcd, has servers of two clusters.",
        "Stop the server that does not belong here. To let it join, empty its data folder and start it without -bootstrap. On etcd, give "
        "each cluster its own etcd.prefix, and the servers of one cluster the same gossip key and -retry-join.",
    ),
    "no_member": Kind(
        "identity",
        True,
        "The servers refuse this node: it was removed, or its credential has ended.",
        "If it belongs here, stop the agent, remove the folder admission in its data folder, and start it with a new invitation.",
    ),
    LOST_CLUSTER: Kind(
        "identity",
        True,
        "This cluster has begun empty beside the backups of another one, which may be lost. It has neither its data nor its members.",
        "Run rostra snapshot restore FILE with the last backup of the lost cluster, and -key-file if it is sealed. If the new cluster is "
        "meant, delete the note that ends in began-empty.txt beside the backups. rostra status on a server names both files.",
    ),
    "new_cluster": Kind(
        "identity",
        True,
        "The servers have begun a new cluster, which does not know this node. Nobody has removed it.",
        "Keep this node's data folder as it is. At a server, run rostra snapshot restore FILE with the last backup of the lost cluster: "
        "the node then returns by itself. If the new cluster is meant, admit the node again, as the guide to status says.",
    ),
    "change_waits": Kind(
        "progress",
        False,
        "A change of the gossip key or of the authority does not finish, so the old secret may still be valid.",
        "Run rostra rotate status. It names the nodes that the change waits for.",
    ),
    "sandboxed": Kind(
        "progress",
        False,
        "Script checks run in the sandbox of the agent, where they can give wrong results.",
        "Install the drop-in deploy/systemd/scripts.conf for the unit, and restart it.",
    ),
    "address_lost": Kind(
        "network",
        True,
        "The machine no longer has the address that the node advertises.",
        "Restart the agent, with the new address if -bind or -advertise names the old one.",
    ),
    "udp_blocked": Kind(
        "network",
        False,
        "Gossip works only over TCP: UDP packets do not arrive.",
        "Open the gossip port (by default 8301) for UDP, in both directions.",
    ),
    "clock_off": Kind("clock", False, "The clock differs from that of the servers.", "Set the clock right, and keep it so with NTP."),
    "log_ahead": Kind(
        "clock",
        False,
        "The newest entry of the log is dated ahead of the clock.",
        "Compare the clocks of all servers, and set the wrong one right.",
    ),
    "not_applying": Kind(
        "progress",
        True,
        "The server does not store or apply the entries of the log.",
        "Check its disk and its catalog process. The log says which of them hangs.",
    ),
    "copies_stale": Kind(
        "progress",
        True,
        "The copies of tokens and policies from the primary datacenter are not fresh, so a deleted token may still work here.",
        "Check the replication token, the link to the primary datacenter, and its leader. GET /v1/acl/replication has the last error.",
    ),
    "etcd_full": Kind(
        "progress",
        True,
        "The database of etcd is full, so nothing can be written.",
        "Compact and defragment etcd, or raise its quota. Then run etcdctl alarm disarm.",
    ),
    "etcd_refuses": Kind(
        "progress",
        True,
        "etcd refuses the login of the server, or its access to the prefix.",
        "Correct etcd.user and its password, then run rostra reload there. The role of that user needs readwrite on the prefix.",
    ),
    "etcd_restored": Kind(
        "progress",
        True,
        "etcd has lost entries that the server has seen: it was restored from an older backup, or emptied. The server has stopped.",
        "To go on with what etcd has, delete the key cluster below the prefix. If etcd is empty, restore it, or restart one server.",
    ),
    "etcd_silent": Kind(
        "progress",
        True,
        "etcd does not answer the server.",
        "Check that most members of etcd run, that the server reaches etcd.endpoints, and that the certificates of both are valid.",
    ),
    "etcd_member_down": Kind(
        "progress",
        False,
        "A member of etcd does not answer the server.",
        "Repair that member, or the way to it. If it is gone for good, take it out of etcd.endpoints.",
    ),
    "cut_off": Kind(
        "network",
        True,
        "The server reaches etcd, but too few of the other servers that use it. So it does not lead.",
        "Open the server port and the gossip port between the servers, and check -retry-join. Two clusters need two values of etcd.prefix.",
    ),
    "watch_refused": Kind(
        "access",
        False,
        "A watch may not read what it watches, so its handler does not run.",
        "Give the watch a token that may read it, and run rostra reload.",
    ),
    "token_gone": Kind(
        "access",
        False,
        "The token that registered some services of the node no longer exists. They are lost when the node next leaves, as at a reboot.",
        "Register them again with a token that exists; for a file, change its token and run rostra reload. rostra status on that node "
        "names them.",
    ),
    "source_silent": Kind(
        "sources",
        False,
        "A source of services does not answer, so its instances may be out of date.",
        "Check that the container engine or the API of Kubernetes runs, and that the agent may use it.",
    ),
    "left_out": Kind(
        "sources",
        False,
        "A container or a Service of Kubernetes is not registered as it asks.",
        "Correct its labels, annotations or ports. The agent's log has every reason.",
    ),
    "shared_name": Kind(
        "sources",
        False,
        "Containers of several Compose projects have got the same name, so DNS mixes them.",
        "Give each its own SERVICE_NAME, or the same one if they are replicas. PROJECT.NAME.service.consul finds one project.",
    ),
    "route_clash": Kind(
        "sources",
        False,
        "A router, service or middleware of containers has two definitions or none, so Traefik may drop a route.",
        "Rename one of the two, or register the container that defines it. Replicas need equal labels, the same project or SERVICE_NAME, "
        "and the same published port for checks.",
    ),
    "runner_full": Kind(
        "external",
        False,
        "A runner has more checks of external nodes than it may run, so some are not run.",
        "Add a runner to its group.",
    ),
    "runner_refused": Kind(
        "external",
        False,
        "The servers refuse reads or writes of a runner, so external nodes may keep an old status.",
        "Give external_checks.token the rights of rostra grant -program external-checks, for all external nodes of its group.",
    ),
}
_NOT_GOSSIPED: Final = frozenset(name for name, kind in KINDS.items() if not kind.is_gossiped)


class Trouble(Struct, frozen=True, order=True):
    """``kind`` is a key of ``KINDS``, or one of a newer version. ``about`` is the name of another node that it concerns. ``details`` has
    the figures and addresses, in whole sentences; it does not travel by gossip."""

    kind: str
    about: str = ""
    details: str = ""


def trouble_tag(troubles: Iterable[Trouble], room: int = MAX_TAG_CHARACTERS) -> str:
    """The value of the tag. If it would be longer than ``room``, it has only the kinds, as many as fit, the critical ones first."""
    found = sorted({(each.kind, each.about) for each in troubles if each.kind not in _NOT_GOSSIPED})
    value = ",".join(f"{kind}:{quote(about, safe='')}" if about else kind for kind, about in found)
    if len(value) <= room:
        return value
    kinds = sorted({kind for kind, _ in found}, key=lambda kind: (not (kind in KINDS and KINDS[kind].is_critical), kind))
    while len(",".join(kinds)) > room:
        kinds.pop()
    return ",".join(kinds)


def troubles_in(tags: Mapping[str, str]) -> list[Trouble]:
    """The troubles that a member with these tags reports."""
    parts = (part.partition(":") for part in tags.get(TROUBLE_TAG, "").split(",") if part)
    return [Trouble(kind, unquote(about)) for kind, _, about in parts]


def reaches_no_server(tags: Mapping[str, str]) -> bool:
    """Whether a member with these tags reports ``NO_SERVER``."""
    return any(each.kind == NO_SERVER for each in troubles_in(tags))


def reports_troubles(tags: Mapping[str, str]) -> bool:
    """Whether the version of an agent has the tag. If not, its absence means nothing."""
    return not tags.get("build", "").startswith(_WITHOUT_TAG)
