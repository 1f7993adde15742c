"""Predicts for ``rostra move check`` what a migration from Consul would lose, which settings it needs, and its downtime ("pause").

It reads a Consul agent's configuration (as a ``Review``), its data directory, and a snapshot. ``shown`` makes text from these files safe to
print.
"""

import math
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from msgspec import Struct

from rostra.agent.consul.files import live_members
from rostra.agent.consul.registrations import Registrations
from rostra.cli.migration.differences import has_ttl
from rostra.cli.migration.sources import Source
from rostra.common.agent_api.rules import is_script
from rostra.common.backup.records import advised_first_index, shown
from rostra.common.files.shared_directory import is_inside_consul_directory
from rostra.common.model.catalog import Check
from rostra.common.model.keys import MAX_VALUE_BYTES, SMALL_VALUE_BYTES, KeyValue
from rostra.common.model.queries import PreparedQuery
from rostra.common.model.sessions import Session
from rostra.config import Review

FIXED_PAUSE_S: Final = 30
"""The fixed part of the downtime: starting all agents twice, including the elections."""
RECORDS_PER_S: Final = 2_000
BYTES_PER_S: Final = 5 << 20
"""The throughput of a save, a restore and a comparison together, on one core."""
MIB: Final = 1 << 20
TRANSACTION_OVERHEAD_BYTES: Final = 4096
"""The size of a transaction in addition to its base64 value."""


class Forecast(Struct, rename="pascal"):
    """The findings, as readable lines without secrets.

    ``refused`` has what rostra would reject, and ``lost`` what would not be migrated; both need a decision before the migration.
    ``no_effect`` has the settings that rostra ignores, ``stricter`` the defaults that are stricter than Consul's, and ``settings`` the
    recommended values.
    """

    refused: list[str] = []
    lost: list[str] = []
    no_effect: list[str] = []
    warnings: list[str] = []
    stricter: list[str] = []
    not_checked: list[str] = []
    settings: dict[str, int] = {}
    other_datacenters: set[str] = set()
    pause_seconds: int | None = None
    lock_delay_seconds: int | None = None
    """The longest lock delay of any session. A rollback to Consul must take at least this long."""

    def add_configuration(self, review: Review) -> None:
        values: Mapping[str, Any] = review.values
        self.refused += review.problems
        self.no_effect += review.no_effect
        self.warnings += [warning for warning in review.warnings if warning not in review.no_effect]
        self.stricter += review.notes
        self.other_datacenters |= {values["primary_datacenter"].lower()} - {"", values["datacenter"]}
        if values["retry_join_wan"] or values["start_join_wan"]:
            self.warnings.append(
                "this agent joins other datacenters, and rostra's servers cannot communicate with Consul's: migrate all datacenters at "
                "the same time"
            )
        if values["server"] and "skip_leave_on_interrupt" not in review.given:
            self.warnings.append(
                "on SIGINT (Ctrl-C, or KillSignal=SIGINT in a unit), this server would leave the cluster, whereas a Consul server only "
                "stops: set skip_leave_on_interrupt = true"
            )
        # Inside a data directory of Consul, rostra uses a subdirectory. Consul's own files are then in its parent.
        own = Path(values["data_dir"])
        if is_inside_consul_directory(own):
            self._add_directory(own.parent, values)
        else:
            self.not_checked.append("services and checks that were registered over HTTP: data_dir is not a readable Consul data directory")

    def add_snapshot(self, source: Source, values: Mapping[str, Any]) -> None:
        """Adds the findings from a snapshot. ``values`` holds the settings of the configuration, if one was given."""
        records = largest = with_ttl = 0
        delay_ns = Session("", "").lock_delay_ns
        for record in source.records():
            records += 1
            if isinstance(record, KeyValue):
                largest = max(largest, len(record.value))
            elif isinstance(record, Session):
                with_ttl += has_ttl(record)
                delay_ns = max(delay_ns, record.lock_delay_ns)
            elif isinstance(record, PreparedQuery):
                failover = record.service.failover
                self.other_datacenters |= {shown(name.lower()) for name in (*failover.datacenters, *failover.targets)}
        reader = source.reader
        self.lost += [str(finding) for finding in reader.findings if not finding.is_internal]
        if reader.unlisted:
            self.lost.append(f"{reader.unlisted} more records")
        in_snapshot, configured = reader.meta.datacenter, values.get("datacenter")
        self.other_datacenters.discard(in_snapshot)
        if in_snapshot and configured and in_snapshot != configured:
            self.refused.append(f"the snapshot is from the datacenter {shown(in_snapshot)}, but the configuration is for {configured}")
        if with_ttl:
            self.warnings.append(f"{with_ttl} sessions have a TTL: each expires and releases its locks if the downtime exceeds its TTL")
        self._advise(reader.meta.index, largest, values)
        self.pause_seconds = FIXED_PAUSE_S + math.ceil(records / RECORDS_PER_S + reader.summary.size / BYTES_PER_S)
        self.lock_delay_seconds = math.ceil(delay_ns / 10**9)

    def _advise(self, index: int, largest: int, values: Mapping[str, Any]) -> None:
        """Recommends the first log index and the size limits.

        The new cluster's log must start above Consul's last index, so that the records can keep their indexes. A configured first index is
        accepted only if it leaves room for Consul's writes until the migration.
        """
        key = "etcd.first_index" if values.get("etcd.endpoints") else "raft_first_index"
        if values.get(key, 0) <= (index + advised_first_index(index)) // 2:
            self.settings[key] = advised_first_index(index)
        if "raft_first_index" in self.settings:
            self.settings["bootstrap_expect"] = 1
        if largest > SMALL_VALUE_BYTES:
            needs = {"limits.kv_max_value_size": largest, "limits.txn_max_req_len": largest * 4 // 3 + TRANSACTION_OVERHEAD_BYTES}
            for key, size in needs.items():
                if values.get(key, 0) < min(size, MAX_VALUE_BYTES):
                    self.settings[key] = min(math.ceil(size / MIB) * MIB, MAX_VALUE_BYTES)

    def _add_directory(self, directory: Path, values: Mapping[str, Any]) -> None:
        try:
            found = Registrations(directory)
            servers = live_members(directory / "serf" / "remote.snapshot")
        except OSError as error:
            self.not_checked.append(f"services and checks that were registered over HTTP: {error.filename}: {error.strerror}")
            return
        self.lost += [f"{path}: {shown(reason)}" for path, reason in found.skipped.items()]
        self.other_datacenters |= {shown(name.rpartition(".")[2]) for name in servers} - {values["datacenter"]}
        for record in found.checks.values() if not values["enable_script_checks"] else ():
            if isinstance(record.entry, Check) and is_script(record.entry):
                self.lost.append(f"check {shown(record.entry.check_id)}: it is a script, and enable_script_checks is not set")
