"""Produces the verdicts of ``rostra status`` about *troubles*: persistent problems that a role reports about itself. Does no I/O.

The troubles of this node come from its processes, and those of other nodes from their gossip tags. Each kind of trouble belongs to a
subject, such as network or clock. Each subject gets one verdict: a state with a description and advice.
"""

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.processes import NodeProcess
from rostra.common.model.troubles import KINDS, LOST_CLUSTER, NO_SERVER, Trouble, TroubleKind, troubles_in
from rostra.common.text.durations import parse_duration
from rostra.gateway.status.verdicts import MAX_NAMES, State, Verdict, merged, sentences_of

HEALTHY_TEXTS: Final = {
    "sync": "This node has no uncommitted changes, and its copy of the catalog is up to date.",
    "identity": "No node reports a name conflict or a second cluster.",
    "network": "No node reports a closed port, a lost IP address or blocked UDP.",
    "clock": "No node reports clock skew.",
    "progress": "No server reports a stalled disk or catalog.",
}
"""By subject, the text if there is no trouble. Other subjects have a verdict only while there is one."""
REJECTION_KINDS: Final = ("new_cluster", "no_member", "log_lost", "log_diverged", "wrong_service")
"""The kinds of trouble that mean that the servers reject this node."""
APPLICATION_KINDS: Final = ("token_gone", "watch_refused", "left_out", "shared_name", "route_clash")
"""The kinds of trouble that are mistakes in the setup of a node's applications. They make only that node unhealthy."""
ELSEWHERE: Final = "elsewhere"
"""The subject that mentions such troubles of other nodes."""
UNKNOWN_KIND: Final = TroubleKind(
    "progress", False, "The node reports a problem that this version does not recognize.", "Run rostra status on that node."
)
NO_LEADER_ADVICE: Final = "This node sees no cluster leader either: fix the servers row first."
"""Replaces the advice for ``NO_SERVER``. Without a leader every node reports that trouble, even the last running server."""
_SUBJECTS: Final = tuple(dict.fromkeys(kind.subject for kind in KINDS.values()))
_DURATION: Final = re.compile(r"(?<= )(?:[0-9]{1,4}[hms]){1,3}(?=[ .,;]|$)")
"""A duration in whole seconds, such as ``1m5s``."""


class Observations(Struct, frozen=True):
    """What is known at the node ``node``. ``members`` are those that the token may see, and ``may_see`` checks that for any node name. If
    some information was unavailable, ``incomplete`` is the verdict for the subjects in which no trouble is found."""

    node: str
    processes: Sequence[NodeProcess]
    members: Sequence[Member]
    may_see: Callable[[str], bool]
    incomplete: Verdict | None
    has_leader: bool = True
    """Whether this node knows of a cluster leader."""


def trouble_verdicts(observed: Observations) -> dict[str, Verdict]:
    """Returns one verdict for each subject. A trouble of another node is at most a warning here; it is critical only in that node's own
    status. One of ``APPLICATION_KINDS`` is only mentioned."""
    alive = [each for each in observed.members if each.status is MemberStatus.ALIVE]
    own = sorted({each for process in observed.processes for each in process.troubles})
    has_own = bool(observed.processes)  # if so, this node's tag says nothing new, and is a second behind
    others = sorted(
        (each, member.name) for member in alive if not (has_own and member.name == observed.node) for each in troubles_in(member.tags)
    )
    verdicts = {subject: observed.incomplete or Verdict(State.PASSING, text) for subject, text in HEALTHY_TEXTS.items()}
    remote = {(each, node) for each, node in others if each.kind in APPLICATION_KINDS and node != observed.node}
    others = [report for report in others if report not in remote]
    verdicts |= {subject: found for subject in _SUBJECTS if (found := _subject_verdict(observed, subject, own, others))}
    if remote:
        verdicts[ELSEWHERE] = _elsewhere_verdict(remote)
    return verdicts


def _elsewhere_verdict(reports: Collection[tuple[Trouble, str]]) -> Verdict:
    """Returns the passing verdict that names the other nodes with a problem in their applications."""
    sentences = [
        f"{nodes}: {sentences_of(KINDS[kind].text)[0]}"
        for kind in APPLICATION_KINDS
        if (nodes := some_names(node for each, node in reports if each.kind == kind))
    ]
    return Verdict(State.PASSING, f"Problems of applications on other nodes; run rostra status there. {' '.join(sentences)}")


def rejection_verdict(processes: Sequence[NodeProcess]) -> Verdict | None:
    """Returns the ``identity`` verdict for a caller without permissions, if the servers reject this node. No token can be checked at such a
    node, so every caller gets this verdict. It has only the fixed text of the trouble's kind, without names and paths."""
    own = {each.kind for process in processes for each in process.troubles}
    refusals = [Verdict(State.CRITICAL, KINDS[kind].text, KINDS[kind].advice) for kind in REJECTION_KINDS if kind in own]
    return merged(*refusals) if refusals else None


def has_lost_cluster(members: Iterable[Member]) -> bool:
    """Whether a live member reports that the cluster's data is lost (``LOST_CLUSTER``). If so, the responses of every node lack the
    cluster's data."""
    return any(each.kind == LOST_CLUSTER for member in members if member.status is MemberStatus.ALIVE for each in troubles_in(member.tags))


def _subject_verdict(observed: Observations, subject: str, own: Sequence[Trouble], others: Sequence[tuple[Trouble, str]]) -> Verdict | None:
    """Returns the verdict for a subject, or None if it has no trouble. Each kind is described once, with all nodes that report it."""
    reports = [*((each, observed.node) for each in own), *others]
    kinds = {each.kind: kind for each, _ in reports if (kind := KINDS.get(each.kind, UNKNOWN_KIND)).subject == subject}
    if not kinds:
        return None
    sentences = []
    for name, kind in kinds.items():
        nodes = some_names(node for each, node in reports if each.kind == name)
        about = some_names(each.about for each, _ in reports if each.kind == name and each.about and _is_visible(observed, each))
        sentences.append(f"{nodes}: {kind.text.removesuffix('.')} (affected: {about})." if about else f"{nodes}: {kind.text}")
        sentences += _details(each for each in own if each.kind == name and _is_visible(observed, each))
    is_critical = any(kinds[each.kind].is_critical for each in own if each.kind in kinds)
    steps = (NO_LEADER_ADVICE if name == NO_SERVER and not observed.has_leader else kind.advice for name, kind in kinds.items())
    advice = " ".join(dict.fromkeys(steps))
    return Verdict(State.CRITICAL if is_critical else State.WARNING, " ".join(sentences), advice)


def _details(troubles: Iterable[Trouble]) -> list[str]:
    """Returns the sentences in the details of troubles of one kind. Each process measures for itself how long a trouble has lasted, so of
    sentences that differ only in a duration, the one with the longest is kept."""
    variants: dict[tuple[str, str], list[str]] = {}
    for trouble in troubles:
        for sentence in sentences_of(trouble.details):
            variants.setdefault((trouble.about, _DURATION.sub("", sentence)), []).append(sentence)
    return [max(each, key=lambda sentence: sum(map(parse_duration, _DURATION.findall(sentence)))) for each in variants.values()]


def _is_visible(observed: Observations, trouble: Trouble) -> bool:
    """Whether the token may see what a trouble is ``about``: another node, or a datacenter, which every token may see."""
    return not trouble.about or not KINDS.get(trouble.kind, UNKNOWN_KIND).concerns_nodes or observed.may_see(trouble.about)


def some_names(nodes: Iterable[str]) -> str:
    """Joins the first few names, followed by the number of the others."""
    names = sorted(set(nodes))
    return ", ".join(names[:MAX_NAMES]) + (f" and {len(names) - MAX_NAMES:,} more" if len(names) > MAX_NAMES else "")
