"""Detects that this cluster has started empty next to the backups of a lost cluster. Pure.

Only file names are used, because a server cannot decrypt backups. Before a cluster saves its first backup to a destination that holds
another cluster's backups, it writes a *note* there: a text file that marks it as having started empty. The note stays until a restore, or
until the operator deletes it.

Refusing to start is no alternative, because a restore needs a running cluster. Nor does the log show an empty start: agents and
applications start writing within the first second. A new cluster reports another cluster in the same destination as lost, even if that
cluster is still saving backups.
"""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from rostra.catalog.backup.retention import newest_first
from rostra.common.backup.destinations import StoredFile
from rostra.common.backup.newest import SHORT_ID
from rostra.common.backup.schedule import prefix_and_time
from rostra.common.model.cluster_ids import is_renamed

NOTE_SUFFIX: Final = "began-empty.txt"
NOTE: Final = b"""\
The cluster whose ID is in the name of this file started with no data, but this location contains backups of another cluster.
rostra status is critical until you do one of these:

- Restore the other cluster: rostra snapshot restore FILE, with its latest backup.
- If the new cluster is intended, delete this file.
"""


class Ancestry(NamedTuple):
    """The IDs of the earlier clusters that this cluster knows about."""

    restored: Sequence[str] = ()
    """Clusters whose backup this log is known to have restored, directly or through a successor."""
    in_secrets: Sequence[str] = ()
    """Clusters named in the cluster secrets. That does not prove a restore: a server that lost only its log brings its secrets into the new
    one."""


def lost_backup(files: Sequence[StoredFile], datacenter: str, cluster: str, ancestry: Ancestry, now_s: float) -> StoredFile | None:
    """Returns the newest backup of another cluster of this datacenter among ``files``.

    Returns None if there is none, or if ``cluster`` already continues an earlier cluster. A cluster that has a note started empty itself.
    It counts as the lost or the restored cluster only if there is no other.
    """
    of_cluster = re.compile(rf"{re.escape(datacenter)}-([0-9a-f]{{{SHORT_ID}}})-(.+)")
    backups: dict[StoredFile, str] = {}
    started_empty = set()
    for file in files:
        if (found := of_cluster.fullmatch(file.name)) is None or found[1] == cluster[:SHORT_ID]:
            continue
        if found[2] == NOTE_SUFFIX:
            started_empty.add(found[1])
        elif named := prefix_and_time(file.name):
            backups[file._replace(time_s=named[1])] = found[1]
    if not backups or is_renamed(cluster):
        return None
    if started_empty.issuperset(backups.values()):
        started_empty.clear()
    if any(each[:SHORT_ID] not in started_empty for each in ancestry.restored):
        return None
    last = newest_first((file for file, owner in backups.items() if owner not in started_empty), now_s)[0]
    return None if any(each.startswith(backups[last]) for each in ancestry.in_secrets) else last
