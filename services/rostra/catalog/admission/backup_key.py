"""Changes the key with which servers encrypt ("seal") backups, and reports whose backups have the current secrets. No I/O.

Each server announces its last backup in a gossip tag. The *recovery mark* in it identifies the members and secrets that it contains.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from rostra.common.backup.schedule import SEAL_TAG, report_in, short_key
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.members import Member
from rostra.common.model.processes import down_roles
from rostra.common.role_clients.secrets import SavingServer
from rostra.errors import BadRequest, Conflict
lazy from rostra.common.backup.seal import public_key


def saving_servers(live_servers: Iterable[Member], mark: str) -> list[SavingServer]:
    """Returns the backup status that each server announces, sorted by name. ``mark`` is the current recovery mark."""
    found = []
    for server in sorted(live_servers, key=lambda each: each.name):
        report = report_in(server.tags)
        can_save = {"catalog", "consensus"}.isdisjoint(down_roles(server.tags))  # otherwise a rotation would wait for it
        found.append(
            SavingServer(
                name=server.name,
                saves=report is not None and can_save,
                is_current=report is not None and report.mark == mark,
                is_failing=report is not None and report.is_failing,
                own_key=server.tags.get(SEAL_TAG, ""),
                saved_ns=min((report.last_s or 0) * 10**9, 2**63 - 1) if report else 0,
                sealed_to=report.sealed_to if report else "",
            )
        )
    return found


def with_backup_key(secrets: ClusterSecrets, key: str, servers: Sequence[SavingServer]) -> ClusterSecrets:
    """Returns the secrets with a new backup key. Raises ``Conflict`` if a server's own setting would keep another key in use."""
    try:
        public_key(key)
    except ValueError as error:
        raise BadRequest(f"key: {error}", field="key") from None
    if others := [each.name for each in servers if each.own_key not in ("", short_key(key))]:
        raise Conflict(f"the setting backup.seal_to overrides the cluster's backup key: remove it on {', '.join(others)}, and restart")
    return replace(secrets, seal_to=key.lower())
