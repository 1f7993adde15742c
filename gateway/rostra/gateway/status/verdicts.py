"""Turns facts about a node and its cluster into *verdicts*. Does no I/O.

A verdict is the result for one subject: a state, a description, and advice on what to do. ``rostra status`` and the console show these
texts unchanged.

The texts are in English only. A server that returns incorrect data is not detected.
"""

import enum
import re
import time
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct

from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions
from rostra.common.model.autopilot import REJOINED
from rostra.common.model.members import MemberStatus
from rostra.common.model.processes import LOST_LOCAL, NodeProcess, ProcessState
from rostra.errors import FOR_CLIENTS
from rostra.gateway.api.base.messages import Fields
from rostra.gateway.status.cluster import absent_servers

MB: Final = 1_000_000
DISK_CRITICAL_BYTES: Final = 100 * MB
DISK_WARNING_BYTES: Final = 300 * MB
"""The minimum free space that a server needs, and the space that it uses without any data
(docs/guides/operate/requirements.md#hardware-recommendations)."""
DISK_LOW_SHARE: Final = 0.1
DISK_PLENTY_BYTES: Final = 3000 * MB
"""With this much free space, a low free share is no problem."""
MIN_FREE_INODES: Final = 100
MAX_NAMES: Final = 3
"""Maximum number of nodes named in one verdict."""
FORBIDDEN: Final = "The token lacks permission to read this."
ON_ETCD: Final = "The log is stored in etcd."
CHECK_ETCD: Final = (
    "Check that etcd is healthy, has free space, and accepts the servers' credentials: etcdctl endpoint status. "
    "The server logs show the cause."
)
WITHOUT_LOCAL: Final = "To register services and run health checks on this node, also start rostra local, or use -full-gateway."
BOOTSTRAP: Final = (
    "Start gossip with -server. For a new cluster, gossip and consensus also need -bootstrap or -bootstrap-expect; "
    "for an existing one, gossip needs -retry-join."
)
QUORUM_RECOVERY: Final = "docs/guides/operate/recovery.md#recover-from-quorum-loss"
FULL_RECOVERY: Final = "docs/guides/operate/recovery.md#if-all-servers-are-lost"
SET_MIN_QUORUM: Final = "rostra operator autopilot set-config -min-quorum"
_SILENT_REASONS: Final = ("it has not answered the leader", "no answer to the leader")
"""The leader sends these texts, and agents of every version match them."""
_NOT_READY: Final = "not ready: "
_SENTENCE_BREAK: Final = re.compile(r"(?<=\.) +")


class State(enum.StrEnum):
    """The state of a verdict, from best to worst."""

    PASSING = "passing"
    UNKNOWN = "unknown"
    WARNING = "warning"
    CRITICAL = "critical"


class Verdict(Struct, frozen=True):
    """The result for one subject. ``text`` describes the situation, and ``advice`` says what to do, both in whole sentences. Only a passing
    verdict has no advice."""

    state: State
    text: str
    advice: str = ""


def worst(states: Iterable[State]) -> State:
    return max(states, key=list(State).index)


def merged(first: Verdict, *others: Verdict) -> Verdict:
    """Combines several verdicts about the same subject. Passing ones are dropped if any other is not passing."""
    problems = [each for each in (first, *others) if each.state is not State.PASSING]
    if not problems:
        return first
    text = " ".join(each.text for each in problems)
    return Verdict(worst(each.state for each in problems), text, " ".join(dict.fromkeys(each.advice for each in problems)))


def sentences_of(text: str) -> list[str]:
    """Splits a text after each period that a space follows. A sentence may start in lower case, as with the name of a node."""
    return [each for each in _SENTENCE_BREAK.split(text.strip()) if each]


def without_repeats(verdict: Verdict) -> Verdict:
    """Returns the verdict with each sentence only once. Several processes or ports often report the same cause, and several problems share
    a step of their advice. A sentence that is in both the text and the advice stays in the advice, unless the text has no other."""
    advice = dict.fromkeys(sentences_of(verdict.advice))
    text = dict.fromkeys(sentences_of(verdict.text))
    return Verdict(verdict.state, " ".join([each for each in text if each not in advice] or text), " ".join(advice))


def forbidden(permission: str) -> Verdict:
    return Verdict(State.UNKNOWN, FORBIDDEN, f"Use a token with {permission}.")


def with_unchecked_token(verdict: Verdict) -> Verdict:
    """Rewords a ``forbidden`` verdict for a caller that lacks permissions only because no server could check its token."""
    return query_failed("no server could verify the token") if verdict.text == FORBIDDEN else verdict


def query_failed(reason: str, advice: str = "Fix any other problems first, then try again.") -> Verdict:
    return Verdict(State.UNKNOWN, f"The query failed: {reason}.", advice)


def servers_verdict(cluster: Fields, unreachable_reason: str, *, is_secure: bool = False, has_consensus: bool = False) -> Verdict:
    """Returns the verdict on the servers.

    ``cluster`` has the JSON fields from the module ``cluster``: ``needed`` is the quorum, ``reasons`` has a line for each unhealthy server,
    ``from_leader`` is whether the leader supplied the data, and ``hidden`` lists the resources that the token may not read. ``election`` is
    present if there is no leader and the servers have reported their voters. ``unreachable_reason`` says why this node cannot reach a
    server, and is empty if it can. ``has_consensus`` is whether this node runs consensus in another process than gossip.
    """
    state = State(cluster["state"])
    text = " ".join([cluster["text"], *(f"{_with_role(reason)}." for reason in cluster["reasons"])])
    if "election" in cluster:
        return Verdict(state, text, _election_advice(cluster))
    if state is State.CRITICAL and unreachable_reason:
        if cluster["members_known"] and not cluster["voters"]:
            advice = (
                "Join the cluster: rostra join ADDRESS. If that fails, the agent log shows whether the address or the gossip key is wrong."
            )
            advice = BOOTSTRAP if has_consensus else advice
        else:
            advice = "Check that a server and its catalog are running, and that its port is reachable."
            advice += " With TLS, check that this node's certificate is valid."
            advice += f" {CHECK_ETCD}" if cluster["on_etcd"] else f" If all servers are permanently lost, see {FULL_RECOVERY}."
        return Verdict(state, f"This node cannot reach any server: {unreachable_reason.removeprefix(FOR_CLIENTS)}.", advice)
    if state is State.CRITICAL:
        if cluster["from_leader"]:
            return Verdict(
                state, text, "Fix the problem listed for each server; if a disk is full, free up space. Run rostra status on each server."
            )
        if cluster["on_etcd"]:
            return Verdict(state, f"{text} {ON_ETCD}", CHECK_ETCD)
        if sum(each["serf_status"] == MemberStatus.ALIVE.value for each in cluster["servers"]) >= cluster["needed"]:
            advice = (
                "Start any server that is down: after a restart, gossip may not list all voters. Run rostra status on each server, and "
                "check that they can reach each other's server port."
            )
            return Verdict(state, text, advice)
        return Verdict(state, text, f"Start the servers that are down. If most are permanently lost, see {QUORUM_RECOVERY}.")
    if state is State.WARNING:
        return Verdict(state, text, _degraded_advice(cluster, is_secure=is_secure))
    if state is State.UNKNOWN:
        if "operator" in cluster["hidden"]:
            return forbidden("operator:read")
        if cluster["on_etcd"]:
            return Verdict(state, f"{text} {ON_ETCD}", CHECK_ETCD)
        return query_failed("the leader does not respond", "Try again in a few seconds: an election may be in progress.")
    return Verdict(state, text)


def _degraded_advice(cluster: Fields, *, is_secure: bool) -> str:
    """Returns the advice for a cluster that has a quorum, but unhealthy or too few servers. It suggests a removal only for a server that
    is gone, because the command removes by name, and would hit a server that has just rejoined."""
    absent, steps = absent_servers(cluster), []
    names = Counter(row["name"] for row in cluster["servers"])
    unhealthy = [row for row in cluster["servers"] if row["reason"] and row["name"] not in absent]
    rejoining = {row["name"] for row in unhealthy if names[row["name"]] > 1 or row["reason"].startswith(REJOINED)}
    is_short = cluster["voters"] < cluster["expected_voters"]
    if rejoining:
        steps.append(f"Wait while {', '.join(sorted(rejoining))} rejoins: autopilot removes the old entry, unless its cleanup is disabled.")
    if any(row["name"] not in rejoining for row in unhealthy) or not (rejoining or absent or is_short):
        steps.append("Run rostra status on each unhealthy server.")
    if absent:
        remove = "node remove" if is_secure else "force-leave"
        steps.append(f"Start {', '.join(absent)}, or check the gossip port. To remove a permanently lost server: rostra {remove} NAME.")
    if is_short and not rejoining:
        steps.append(f"Start or add the missing servers. If the smaller cluster is intended: {SET_MIN_QUORUM}={cluster['voters']}.")
    return " ".join(steps)


def _election_advice(cluster: Fields) -> str:
    """Returns the advice for a cluster without a leader. ``has_cluster`` is false before the bootstrap; ``needed`` is then the number of
    servers that the bootstrap waits for. Otherwise it is the quorum, and ``missing`` names the absent voters."""
    missing, absent = cluster["election"]["missing"], cluster["needed"] - cluster["voters"]
    if not cluster["election"]["has_cluster"]:
        if absent > 0:
            return (
                f"For a new cluster, start {absent} more server{'' if absent == 1 else 's'}. If a cluster exists, start those of its "
                "servers that are down. If all are running, check -retry-join and the gossip port on each."
            )
        if not cluster["needed"]:
            return (
                "For a new cluster, restart the servers with -bootstrap-expect set to the number of servers. Otherwise, check -retry-join."
            )
        return (
            "Fix the problem listed for each server."
            if cluster["reasons"]
            else "Check each server's log for the reason why it has not bootstrapped."
        )
    if cluster["voters"] - len(missing) < cluster["needed"]:
        return (
            f"Start {', '.join(missing)} with the existing data directory. If a missing server is running, check its server port and "
            f"certificate. If too many are permanently lost, see {QUORUM_RECOVERY}."
        )
    advice = (
        "Enough servers are running. Check that they can reach each other's server port, and read their logs. After rostra leave, a "
        "server rejoins only with rostra join or -rejoin."
    )
    return f"{advice} Also start {', '.join(missing)}." if missing else advice


def with_own_outage(servers: Verdict, processes: Sequence[NodeProcess]) -> Verdict:
    """Prepends the likeliest fix to the verdict on the servers: restarting a process that this node needs to reach the servers, or to be
    one."""
    missing = {"gossip", "consensus", "catalog"} - _running_roles(processes)
    names = [each.name for each in _down_processes(processes) if missing.intersection(each.roles)]
    if not names or servers.state is State.PASSING or servers.text == FORBIDDEN:
        return servers
    return Verdict(servers.state, servers.text, f"Restart {', '.join(names)} on this node. If that does not help: {servers.advice}")


def without_shared_error(sync: Verdict, servers: Verdict, unreachable_reason: str) -> Verdict:
    """Replaces the last error in the ``sync`` verdict with a reference, if the ``servers`` verdict already shows that error."""
    if not unreachable_reason or unreachable_reason.removeprefix(FOR_CLIENTS) not in servers.text:
        return sync
    return Verdict(sync.state, sync.text.replace(f"Last error: {unreachable_reason}.", "Last error: see the servers row."), sync.advice)


def _with_role(reason: str) -> str:
    """Adds a hint about the consensus role to a reason that only says that a server does not respond to the leader."""
    is_silent = reason.partition(": ")[2].startswith(_SILENT_REASONS)
    return f"{reason} (its consensus role is down or partitioned)" if is_silent else reason


def first_sync_verdict(processes: Sequence[NodeProcess], *, is_caught_up: bool) -> Verdict | None:
    """Returns the ``sync`` verdict if this node has never synced with a cluster, and otherwise None. ``is_caught_up`` is whether its server
    has ever caught up with the leader. This check is needed because a node reports a lag only after a while, so the absence of a report
    proves nothing."""
    # the reason of a waiting process lists, after a colon, the parts that it waits for
    waiting = (each.reason.partition(": ")[2].split(", ") for each in processes if each.state is ProcessState.WAITING)
    if is_caught_up and not any("local" in parts for parts in waiting):
        return None
    return Verdict(State.UNKNOWN, "This node has not synced with a cluster yet.", "Fix the other problems first, then try again.")


def services_verdict(processes: Sequence[NodeProcess]) -> Verdict:
    """Returns the verdict on the processes of this node."""
    if not processes:
        return query_failed("the process list is not available yet")
    served = _running_roles(processes)
    problems = []
    if gone := _down_processes(processes):
        state = State.WARNING if all(served.issuperset(each.roles) for each in gone) else State.CRITICAL
        advice = f"Restart {', '.join(each.name for each in gone)}. The agent log shows why a process exited."
        if any(each.state is ProcessState.DOWN for each in gone):
            advice += " If it hangs, kill it first."
        if any(each.roles == ("local",) for each in gone):
            advice += f" {LOST_LOCAL}"
        problems.append(Verdict(state, _states(gone), advice))
    if waiting := [each for each in processes if each.state is ProcessState.WAITING]:
        advice = "If a process keeps waiting, fix the servers first, then check the agent log for what is missing."
        problems.append(Verdict(State.WARNING, _states(waiting), advice))
    if problems:
        return merged(*problems)
    if unknown := [each for each in processes if each.state is not ProcessState.RUNNING]:
        return Verdict(State.UNKNOWN, _states(unknown), "Try again in a few seconds.")
    count = f"{len(processes)} processes" if len(processes) > 1 else "one process"
    lacks_local = "gossip" in served and "local" not in served
    return Verdict(State.PASSING, f"All roles are running, in {count}." + (f" {WITHOUT_LOCAL}" if lacks_local else ""))


def _running_roles(processes: Sequence[NodeProcess]) -> set[str]:
    return {role for each in processes if each.state.is_up for role in each.roles}


def _down_processes(processes: Sequence[NodeProcess]) -> list[NodeProcess]:
    return [each for each in processes if each.state in (ProcessState.DOWN, ProcessState.STOPPED)]


def _states(processes: Sequence[NodeProcess]) -> str:
    reasons = (
        (each, f": {_reworded(each.reason)}" if each.reason and each.state is not ProcessState.STOPPED else "") for each in processes
    )
    return " ".join(f"{each.name} is {each.state.value}{reason}." for each, reason in reasons)


def _reworded(reason: str) -> str:
    """Rewords a process's reason ``not ready: consensus, local``. The process cannot do that itself, because programs parse that form."""
    if not reason.startswith(_NOT_READY):
        return reason
    listed, *details = reason.removeprefix(_NOT_READY).split("; ", 1)
    parts = listed.split(", ")
    causes = ["no cluster leader is known"] if "consensus" in parts else []  # consensus is ready whenever it knows a leader
    if others := [each for each in parts if each != "consensus"]:
        causes.append(f"{', '.join(others)} {'is' if len(others) == 1 else 'are'} not ready")
    return "; ".join([*causes, *details])


_RENEW_MANUALLY: Final = "Replace the files, then run rostra reload on each of these nodes."
_RENEWED_AUTOMATICALLY: Final = (
    "Cluster-issued certificates are renewed automatically. The agent log on that node shows why renewal failed."
)


def certificates_verdict(found: Fields, *, sees_all: bool) -> Verdict:
    """Returns the verdict on expiring certificates. ``found`` has a row for each certificate that expires soon or has expired (from the
    module ``certificates``), and ``sees_all`` is whether the token may read all nodes."""
    if rows := found["rows"][:MAX_NAMES]:
        texts = [f"{row['node']}: the certificate for {row['use']} {_expiry_text(row)}." for row in rows]
        if more := found["count"] - len(rows):
            texts.append(f"Other affected nodes: {more:,}.")
        advice = dict.fromkeys(_RENEWED_AUTOMATICALLY if row.get("renews") else _RENEW_MANUALLY for row in rows)
        return Verdict(State(rows[0]["state"]), " ".join(texts), " ".join(advice))
    if not sees_all:
        return forbidden("node:read on all nodes")
    return Verdict(State.PASSING, "No node has a certificate that expires soon.")


def _expiry_text(row: Fields) -> str:
    when = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(row["ends_ms"] // 1000))
    return f"expired on {when}" if row["state"] == State.CRITICAL else f"expires on {when}"


class OwnToken(Struct, frozen=True):
    """One of the agent's own tokens. If it is not set, ``permissions`` are those of the anonymous token. They are None if the token does
    not exist."""

    is_set: bool
    permissions: Permissions | None

    def describe_problem(self, name: str, permits: str) -> str:
        if not self.is_set:
            return f"No {name} token is set"
        return f"The {name} token no longer exists" if self.permissions is None else f"The {name} token lacks permission to {permits}"


ACCESS_OFF: Final = Verdict(State.PASSING, "Disabled: every client has full access.")
ACCESS_WITHOUT_BLOCK: Final = Verdict(
    State.WARNING,
    "The servers enforce ACLs, but this gateway's configuration has no acl block, so it has no tokens of its own.",
    "Configure the same acl block for every process of the node, and restart them.",
)


def access_verdict(
    node: str, datacenter: str, agent: OwnToken | None, dns: OwnToken | None, *, report_only: bool, denies: bool | None
) -> Verdict:
    """Returns the verdict on the agent's own tokens, for a node with access control. ``dns`` is None if the node has no DNS port. ``agent``
    is None at a *replica* (a DNS or gateway process without a node), which has no node to write. ``report_only`` is whether requests
    without permission are only logged. ``denies`` is whether the servers' default policy is ``deny``, if that is known."""
    texts, steps = [], []
    if agent is not None and (agent.permissions is None or not agent.permissions.allows(Resource.NODE, Level.WRITE, node)):
        texts.append(f"{agent.describe_problem('agent', 'write this node')}, so the node cannot update its own entries.")
        steps.append(_new_token_advice(f"-node-identity {node}:{datacenter}", "agent"))
    if dns is not None and not _finds_instances(dns.permissions):
        texts.append(f"{dns.describe_problem('DNS', 'read nodes and services')}, so DNS cannot resolve any service.")
        steps.append(_new_token_advice("-templated-policy builtin/dns", "dns", is_replica=agent is None))
    if report_only:
        text = "Report-only mode: requests without permission are logged, but not denied." + (
            f" Once ACLs are enforced: {' '.join(texts)}" if texts else ""
        )
        return Verdict(State.WARNING, text, " ".join([*steps, 'When "would be refused" no longer appears in any log, remove report_only.']))
    if texts:
        return Verdict(State.CRITICAL, " ".join(texts), " ".join(steps))
    policy = "" if denies is None else f", with default policy {'deny' if denies else 'allow'}"
    return Verdict(State.PASSING, f"Enabled{policy}. The node has the required permissions.")


def _finds_instances(permissions: Permissions | None) -> bool:
    """Whether a token may read at least some nodes and services. A restriction to some names may be intended."""
    return permissions is not None and all(permissions[each].highest().level >= Level.READ for each in (Resource.NODE, Resource.SERVICE))


def _new_token_advice(flags: str, slot: str, *, is_replica: bool = False) -> str:
    step = f"start the replica with it as acl.tokens.{slot}" if is_replica else f"rostra acl set-agent-token {slot} SECRET"
    return f"Run rostra acl token create {flags}, then {step}."


def disk_verdict(disk: Mapping[str, Any] | None) -> Verdict:
    """Returns the verdict on free disk space. ``disk`` comes from ``/v1/agent/host``. Its path is the data directory, or ``/`` if there is
    none."""
    if not disk:
        return Verdict(State.UNKNOWN, "Cannot read the disk usage of the data directory.", "Check that the directory exists.")
    path, free, total = disk["path"], disk["free"], disk["total"]
    if path == "/":
        return Verdict(State.PASSING, "No data directory is configured, so nothing is stored on disk.")
    if not total:
        return Verdict(State.UNKNOWN, f"The file system of {path} does not report its size.", "Put the data directory on a local disk.")
    text, advice = f"{_size(free)} of {_size(total)} are free for {path}.", "Free up disk space, or expand the volume."
    space = Verdict(State.PASSING, text)
    if free < max(DISK_WARNING_BYTES, min(total * DISK_LOW_SHARE, DISK_PLENTY_BYTES)):
        space = Verdict(State.CRITICAL if free < DISK_CRITICAL_BYTES else State.WARNING, f"Only {text}", advice)
    if disk["inodesTotal"] and disk["inodesFree"] < MIN_FREE_INODES:
        files = Verdict(
            State.CRITICAL, f"The file system of {path} has only {disk['inodesFree']} free inodes.", "Delete files from that file system."
        )
        return merged(files, space)
    return space


def _size(count: int) -> str:
    return f"{count / (1000 * MB):,.1f} GB" if count >= 1000 * MB else f"{count // MB} MB"
