"""Produces the ``disk`` verdict of ``rostra status``, also for *split servers*, whose roles run as processes with their own hosts or
directories. A verdict is a state with a description and advice. Does no I/O."""

from collections.abc import Mapping, Sequence
from typing import Any

from rostra.common.model.processes import NodeProcess
from rostra.gateway.status.verdicts import Verdict, disk_verdict, merged, query_failed


def disks_verdict(local_disk: Mapping[str, Any] | None, processes: Sequence[NodeProcess]) -> Verdict:
    """Returns the verdict on the disk of the log and on ``local_disk``. The latter comes from ``/v1/agent/host``, and is the disk of the
    local role, or else of the gateway."""
    consensus = next((each for each in processes if "consensus" in each.roles), None)
    if consensus is None or (disk := consensus.disk) is None:
        return disk_verdict(local_disk)
    hosts = {each.host for each in processes if "local" in each.roles} or {each.host for each in processes if "gateway" in each.roles}
    if local_disk and (local_disk["path"], local_disk["total"], hosts) == (disk.path, disk.total_bytes, {consensus.host}):
        return disk_verdict(local_disk)
    if not consensus.state.is_up:
        return merged(query_failed("consensus does not report disk usage for the Raft log"), disk_verdict(local_disk))
    sizes = {"total": disk.total_bytes, "free": disk.free_bytes, "inodesTotal": disk.total_inodes, "inodesFree": disk.free_inodes}
    return merged(disk_verdict({"path": f"the Raft log in {disk.path} on {consensus.host}", **sizes}), disk_verdict(local_disk))
