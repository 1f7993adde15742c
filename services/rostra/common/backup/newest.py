"""Chooses the backup to restore when the operator names a directory or bucket instead of a file (docs/design/catalog.md#the-newest-backup).
No I/O.

The newest backup is chosen. If the choice is ambiguous, for example because backups of unrelated clusters are there, the operator must name
a file. A cluster's *lineage* lists the clusters from which it descends through restores, and then itself. Backups of a cluster are not
considered if a descendant has replaced it.

A corrupt backup must not cause an older one to be restored unnoticed. An unreadable file therefore stops the selection, unless it is known
to be older or to belong to another program.
"""

from collections import defaultdict
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from rostra.common.backup.archive import CONSUL, Meta
from rostra.common.backup.records import shown

SHORT_ID: Final = 8
"""The number of characters of the cluster ID in the name of a scheduled backup."""
MAX_NOTES: Final = 5


class Candidate(NamedTuple):
    """A file that may be a backup."""

    source: str
    """Its path or URL."""
    size: int
    time_s: int
    """The time of the backup, from its name or else its metadata. Without either, it is the file's modification time, which is an upper
    bound."""
    is_sealed: bool
    """Whether the file is encrypted."""
    named_cluster: str = ""
    """The start of the cluster's ID, if the name has it."""
    meta: Meta | None = None
    """The backup's metadata, or None if it cannot be read."""
    problem: str = ""
    """The reason why the metadata cannot be read."""
    is_other: bool = False
    """Whether the file has turned out to belong to another program."""

    @property
    def cluster(self) -> str:
        """The cluster ID or its start, or an empty string if it is unknown."""
        return self.named_cluster if self.meta is None else self.meta.cluster or CONSUL


class Choice(NamedTuple):
    """The chosen file. ``notes`` say which files were skipped, and why."""

    file: Candidate
    notes: Sequence[str]


def choose(files: Sequence[Candidate], now_s: float, *, has_key: bool, needs_secrets: bool = False) -> Choice:
    """Returns the newest of the files, of which at least one must be a possible backup. With ``needs_secrets``, a backup that has the
    cluster secrets (with the CA) is preferred. ``has_key`` says whether a key for encrypted files is available. Raises ``ValueError`` if
    only the operator can decide."""
    clusters = _by_cluster([each for each in files if not each.is_other])
    # The files whose cluster is unknown.
    unattributed = clusters.pop("", [])
    not_superseded = [
        cluster_files
        for cluster_files in clusters.values()
        if not any(_supersedes(other, cluster_files) for other in clusters.values() if other is not cluster_files)
    ]
    if len(not_superseded or clusters) > 1:
        newest = [_newest(cluster_files) for cluster_files in not_superseded or clusters.values()]
        raise ValueError(f"found backups of {len(newest)} unrelated clusters. Specify one of these files:{_table(newest)}")
    cluster_files = next(iter(not_superseded), unattributed)
    chosen = _newest(cluster_files)
    if chosen.meta is None:
        raise ValueError(_may_be_newest(chosen))  # a second attempt might read it, but nothing shows that it is the newest
    notes = _check_unreadable(
        chosen, [each for each in (*cluster_files, *unattributed) if each.meta is None], cluster_files, now_s, has_key=has_key
    )
    for rival in cluster_files:
        if saved_s(rival.meta) > saved_s(chosen.meta) and _index(rival) < _index(chosen):
            if saved_s(rival.meta) <= now_s:
                raise ValueError(
                    "the newer backup has the lower index, because a Raft log or a clock was set back. "
                    f"Specify one:{_table([chosen, rival])}"
                )
            notes.append(f"skipped {rival.source}: its timestamp is in the future, and its index is lower")
    if (
        needs_secrets
        and not chosen.meta.cluster_secrets
        and (usable := [each for each in cluster_files if each.meta and each.meta.cluster_secrets])
    ):
        notes.insert(0, f"skipped {chosen.source}: it is newer, but does not contain the CA key, so a cluster cannot be restored from it")
        chosen = _newest(usable)
    notes += [f"skipped {each.source}: not a backup" for each in files if each.is_other]
    further = [f"skipped {len(notes) - MAX_NOTES} more files"] if len(notes) > MAX_NOTES else []
    return Choice(chosen, [*notes[:MAX_NOTES], *further])


def saved_s(meta: Meta | None) -> float:
    """Returns the Unix time of the state in a backup, or 0 if it is unknown. Consul records it only at the end of the ID, in
    milliseconds."""
    try:
        time_s = 0.0 if meta is None else datetime.fromisoformat(meta.time).timestamp() if meta.time else int(meta.id.split("-")[2]) / 1000
        datetime.fromtimestamp(time_s, UTC)
    except ValueError, IndexError, OverflowError, OSError:
        return 0.0
    return time_s


def shown_time(time_s: int) -> str:
    """Formats a Unix time as in RFC 3339."""
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def _by_cluster(files: Sequence[Candidate]) -> dict[str, list[Candidate]]:
    """Groups the files by cluster ID. An unreadable file is grouped by the start of the ID in its name."""
    whole_ids = {each.cluster[:SHORT_ID]: each.cluster for each in files if each.meta is not None}
    clusters = defaultdict(list)
    for each in files:
        clusters[each.cluster if each.meta is not None else whole_ids.get(each.cluster, each.cluster)].append(each)
    return clusters


def _newest(files: Sequence[Candidate]) -> Candidate:
    """Returns the newest file of one cluster. The log index decides, because it does not depend on a clock."""
    return max(files, key=lambda each: (_index(each), bool(each.meta and each.meta.cluster_secrets), each.time_s, each.source))


def _index(file: Candidate) -> int:
    return -1 if file.meta is None else file.meta.index


def _supersedes(later: Sequence[Candidate], earlier: Sequence[Candidate]) -> bool:
    """Whether the cluster of ``later`` was restored from that of ``earlier``, in the same datacenter, and replaced it. A cluster that kept
    saving backups was only copied."""
    successor, last = _newest(later), _newest(earlier)
    if successor.meta is None:
        return False
    if last.meta is None:
        return any(each.startswith(last.cluster) for each in successor.meta.lineage[:-1]) and last.time_s <= successor.time_s
    is_same_datacenter = last.meta.datacenter in ("", successor.meta.datacenter)
    return is_same_datacenter and last.cluster in successor.meta.lineage[:-1] and saved_s(last.meta) <= saved_s(successor.meta)


def _check_unreadable(
    chosen: Candidate, unreadable: Sequence[Candidate], cluster_files: Sequence[Candidate], now_s: float, *, has_key: bool
) -> list[str]:
    """Raises ``ValueError`` if an unreadable file may be the newest backup. Returns notes about the other unreadable files, except those
    that are certainly older."""
    known_s = max((each.time_s for each in cluster_files if each.meta is not None and each.time_s <= now_s), default=0)
    notes = []
    for each in sorted(unreadable, key=lambda file: -file.time_s):
        is_ambiguous = not each.cluster and (each.time_s == known_s or (each.is_sealed and not has_key))
        if each.time_s > known_s or is_ambiguous:
            raise ValueError(f"{_may_be_newest(each)}. To use the newest readable backup, specify it explicitly:{_table([chosen])}")
        if not each.cluster or each.time_s >= known_s:
            notes.append(f"skipped {each.source}: it is not newer, and cannot be read: {each.problem}")
    return notes


def _may_be_newest(file: Candidate) -> str:
    return f"{file.source} may be the newest backup, but cannot be read: {file.problem}"


def _table(files: Sequence[Candidate]) -> str:
    """Formats one line for each file, the oldest first. Each line ends with the file's name, which can be passed to a command."""
    lines = []
    for each in sorted(files, key=lambda file: file.time_s):
        facts = each.problem if each.meta is None else f"datacenter {shown(each.meta.datacenter) or 'unknown'}, index {each.meta.index}"
        lines.append(f"\n  {shown_time(each.time_s)}  cluster {shown(each.cluster[:SHORT_ID])} ({facts}, {each.size} bytes)  {each.source}")
    return "".join(lines)
