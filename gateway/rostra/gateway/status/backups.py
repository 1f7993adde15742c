"""Produces the ``backups`` verdict of ``rostra status``: whether the newest backup could restore this cluster. Does no I/O.

A verdict is a state with a description and advice. Each server reports its last backup in its gossip tags. The report includes a *recovery
mark*, a digest of the members and secrets that the backup contains; it is compared with the current mark from the log. A report's mark is
``OUTDATED`` if the backup lacks a change, and empty outside a secure cluster.

To *seal* a backup is to encrypt it. ``epoch_of`` returns the generation number of a server's cluster secrets, or 0 if it announces none.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from rostra.common.backup.schedule import NOT_SEALED, OUTDATED, SEAL_TAG, BackupReport, report_in, short_key
from rostra.common.model.admission import epoch_of
from rostra.common.model.members import Member, MemberStatus
from rostra.common.role_clients.secrets import RecoveryMark
from rostra.common.text.durations import format_duration
from rostra.gateway.status.verdicts import MAX_NAMES, State, Verdict, merged, query_failed

GRACE_S: Final = 60
"""A backup is overdue after two intervals plus this time, which allows for clock skew."""


def needs_mark(servers: Sequence[Member]) -> bool:
    """Whether the verdict needs the current recovery mark from the log. It does in a secure cluster whose servers save backups."""
    reports = [(each, report) for each in servers if each.status is MemberStatus.ALIVE and (report := report_in(each.tags))]
    return any(report.mark and (report.mark != OUTDATED or epoch_of(server)) for server, report in reports)


def backups_verdict(servers: Sequence[Member], now_s: float, current_mark: RecoveryMark | None) -> Verdict:
    """Returns the verdict on the scheduled backups of the datacenter's live ``servers``. ``current_mark`` must come from a fresh read,
    because gossip lags behind the log. It is None if no server responded, and empty unless ``needs_mark``."""
    alive = [each for each in servers if each.status is MemberStatus.ALIVE]
    reports = {each.name: report for each in alive if (report := report_in(each.tags))}
    if not reports:
        if not alive or any(report_in(each.tags) for each in servers if each.status is MemberStatus.FAILED):
            return query_failed("no live server in gossip reports its backup status")
        return Verdict(State.PASSING, "Disabled: -backup-to is not set on any server.")
    ages = {name: now_s - each.last_s for name, each in reports.items() if each.last_s is not None}
    recent = {name for name, age_s in ages.items() if abs(age_s) <= 2 * reports[name].interval_s + GRACE_S}
    text = _describe_latest(reports, ages)
    problems: list[Verdict | None] = []
    if overdue := [name for name, each in reports.items() if each.is_failing or (name in ages and name not in recent)]:
        advice = 'Look for "scheduled backup failed" in the logs of those servers.'
        problems.append(
            Verdict(State.WARNING if recent else State.CRITICAL, f"Backups are failing or overdue on {_names(overdue)}.", advice)
        )
    elif not ages:
        return Verdict(State.UNKNOWN, text, "Try again when the cluster has a leader.")
    if cannot_delete := [name for name, each in reports.items() if each.cannot_delete]:
        advice = 'Look for "old backups cannot be deleted" in the logs of those servers.'
        problems.append(Verdict(State.WARNING, f"Old backups cannot be deleted on {_names(cannot_delete)}.", advice))
    if saving := {name: each for name, each in reports.items() if name not in overdue}:
        problems.append(_content_problem(saving, current_mark))
    if current_mark is not None:
        problems.append(_key_mismatch(alive, current_mark))
    if any(problems):
        found = merged(*filter(None, problems))
        return Verdict(found.state, f"{text} {found.text}", found.advice)
    return Verdict(State.PASSING, f"{text} Servers with a recent backup: {len(recent)} of {len(alive)}.")


def _content_problem(reports: Mapping[str, BackupReport], current_mark: RecoveryMark | None) -> Verdict | None:
    """Returns a verdict if the newest backups may lack the current members and secrets, and otherwise None."""
    if current_mark is None:
        text = "No server has confirmed that it contains the current members and secrets."
        return Verdict(State.UNKNOWN, text, "Try again when the cluster has a leader.")
    if outdated := [name for name, each in reports.items() if each.mark != current_mark.mark]:
        lacks = "the current members and secrets" if current_mark.mark else "the current backup key or the restored data"
        advice = "Try again in a few seconds: the servers save a backup automatically. A large catalog takes longer."
        return Verdict(State.WARNING, f"No backup with {lacks} is known yet on {_names(outdated)}.", advice)
    return None


def _key_mismatch(alive: Sequence[Member], current_mark: RecoveryMark) -> Verdict | None:
    """Returns a warning if the servers encrypt their backups to different keys."""
    by_key: dict[str, list[str]] = {}
    for server in alive:
        by_key.setdefault(server.tags.get(SEAL_TAG) or short_key(current_mark.backup_key), []).append(server.name)
    if len(by_key) > 1:
        keys = "; ".join(f"{'none' if key == NOT_SEALED else f'age1…{key}'} on {_names(names)}" for key, names in sorted(by_key.items()))
        advice = "Set the same backup.seal_to on all servers. In a secure cluster, remove it, and use rostra rotate backup-key."
        return Verdict(State.WARNING, f"The servers encrypt backups with different keys: {keys}.", advice)
    return None


def _describe_latest(reports: Mapping[str, BackupReport], ages: Mapping[str, float]) -> str:
    if not ages:
        return "No backup has been reported."
    age_s, name = min((age_s, name) for name, age_s in ages.items())
    age = format_duration(max(0, int(age_s)) if age_s < 60 else age_s // 60 * 60)
    return f"The last backup is {age} old." + (f" It is encrypted to {reports[name].sealed_to}." if reports[name].sealed_to else "")


def _names(names: Iterable[str]) -> str:
    return ", ".join(sorted(names)[:MAX_NAMES])
