"""The decisions of ``rostra rotate all`` (docs/design/admission.md#compromised-servers). Pure.

``seen`` is always a response of ``GET /v1/operator/secrets/holders``.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Generator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from rostra.errors import BadRequest, Conflict

Holder = Mapping[str, Any]
Seen = Mapping[str, Any]

NODES: Final = ("server", "client")
MAX_ROUNDS: Final = 5
"""Each round may change the CA, and a client that is off survives six changes."""
MAX_SWEEPS: Final = 3
"""Removals before the token is replaced in any case: the thief may be using that very token."""
_REMOVAL_ORDER: Final = ("token", "rights", "auth method", "invitation", "server", "client")


class Step(enum.Enum):
    """The value is the line that announces the step."""

    REMOVE = "Revoking access for the compromised secrets"
    BACKUP_KEY = "Changing the backup key"
    TOKEN = "Changing the management token"  # noqa: S105 (no secret)
    AUTHORITY = "Changing the CA"
    GOSSIP_KEY = "Changing the gossip key"


@dataclass
class Progress:
    """All that the command needs to continue."""

    kept: dict[str, int]
    """The index of each node and auth method that stays, by ``key_of``. Another index shows another machine, or a change."""
    stolen: list[str]
    """The names that the operator has given."""
    backup_key: str | None = None
    """The new public key, which the caller sets in the step ``BACKUP_KEY``; empty until then. None: the key stays."""
    closed_index: int = 0
    """The log index at which the token got a secret that nobody else could read; 0: not yet."""
    leaked_authority: str = ""
    """The fingerprint of the CA at that index."""
    has_gossip_key: bool = False
    """Whether the gossip key was changed since."""
    removed: list[str] = field(default_factory=list)
    """The nodes that the caller has removed."""
    is_done: bool = False
    """Whether only the files and the backup are left."""
    has_replicas: bool = False
    """Whether the cluster had replicas or an invitation for them, and so needs a new one."""


def key_of(holder: Holder) -> str:
    return f"{holder['Kind']} {holder['Name'].lower()}"


def plan(seen: Seen, stolen: Collection[str], keep: Collection[str] | None, earlier: Progress | None = None) -> Progress:
    """Decides what stays. Without ``keep``, these are all nodes that are not stolen, or those of an ``earlier`` run. That run continues
    unless it has kept something else, or a further name is stolen: that node may know its secrets."""
    nodes = [each for each in seen["Holders"] if each["Kind"] in NODES and each["Index"]]
    names = {each["Name"].lower() for each in nodes}
    if seen["Open"]:
        raise Conflict("Anybody may read the gossip key: first set acl.default_policy to deny, and disable report mode")
    if keep is not None:
        if both := sorted(set(keep) & set(stolen)):
            raise BadRequest(f"-keep: {both[0]} is named with -stolen too", field="keep")
        if unknown := sorted(set(keep) - names):
            raise BadRequest(f"-keep: {unknown[0]} is no member; rostra node list shows the names", field="keep")
    elif earlier is not None and not earlier.is_done:
        nodes = [each for each in nodes if earlier.kept.get(key_of(each)) == each["Index"]]
    staying = [each for each in nodes if each["Name"].lower() in (names - set(stolen) if keep is None else keep)]
    kept = {key_of(each): each["Index"] for each in (*staying, *(each for each in seen["Holders"] if each["Kind"] == "auth method"))}
    if (
        earlier is not None
        and set(stolen) <= set(earlier.stolen)
        and (len(staying) == len(names) if earlier.is_done else kept == earlier.kept)
    ):
        return earlier
    progress = Progress(kept, sorted(stolen), "" if seen["BackupKey"] else None)
    has_replicas = any(each.get("Edge") and not each.get("Link") for each in seen["Holders"])
    progress.has_replicas = has_replicas or (earlier is not None and earlier.has_replicas)
    _require_servers(progress, seen)
    return progress


def unwanted(progress: Progress, seen: Seen) -> list[Holder]:
    """What must go, in order: first what can admit a node, and servers that are off before the others, whose votes are needed."""
    found = (each for each in seen["Holders"] if progress.kept.get(key_of(each)) != each["Index"])
    return sorted(found, key=lambda each: (_REMOVAL_ORDER.index(each["Kind"]), each["Alive"]))


def steps(progress: Progress, seen: Seen) -> Generator[Step, Seen, None]:
    """The caller stores ``progress``, takes the step, and sends what it sees afterwards."""
    rounds = 0
    while not progress.is_done:
        _require_servers(progress, seen)
        if not (_is_clean(progress, seen) and seen["WriteIndexes"][-1] == progress.closed_index):
            if (rounds := rounds + 1) > MAX_ROUNDS:
                raise Conflict(
                    "Nodes or tokens keep appearing. Block the compromised machine in the firewall, remove acl.tokens.initial_management "
                    "from the servers, and repeat the command"
                )
            seen = yield from _close(progress, seen)
        elif seen["Fingerprints"][0] == progress.leaked_authority:
            seen = yield Step.AUTHORITY
        elif not progress.has_gossip_key:
            seen = yield Step.GOSSIP_KEY
            progress.has_gossip_key = True
        else:
            progress.is_done = True


def _close(progress: Progress, seen: Seen) -> Generator[Step, Seen, Seen]:
    """The backup key comes first, because a backup has the new token. The token is safe only if nothing else could read it, and nothing
    was granted between that look and its change."""
    progress.closed_index, progress.has_gossip_key = 0, False
    for _ in range(MAX_SWEEPS):
        if unwanted(progress, seen):
            seen = yield Step.REMOVE
    if not _has_backup_key(progress, seen):
        seen = yield Step.BACKUP_KEY
    before, seen = seen, (yield Step.TOKEN)
    if _is_clean(progress, before) and seen["WriteIndexes"] == [before["WriteIndexes"][-1], seen["TokenIndex"]]:
        progress.closed_index, progress.leaked_authority = seen["TokenIndex"], seen["Fingerprints"][0]
    return seen


def _is_clean(progress: Progress, seen: Seen) -> bool:
    return not unwanted(progress, seen) and _has_backup_key(progress, seen)


def _has_backup_key(progress: Progress, seen: Seen) -> bool:
    return progress.backup_key is None or "" != progress.backup_key == seen["BackupKey"]


def _require_servers(progress: Progress, seen: Seen) -> None:
    """With the stolen CA, a machine can enter Raft under the name of a server that is off."""
    for each in seen["Holders"]:
        if each["Kind"] == "server" and progress.kept.get(key_of(each)) == each["Index"] and not each["Alive"] and not seen["Engine"]:
            name = each["Name"]
            raise Conflict(f"The server {name} does not run, or another machine has its name: start it, or remove it with -stolen {name}")
