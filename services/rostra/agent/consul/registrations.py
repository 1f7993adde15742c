"""Reads the services, checks and TTL heartbeats in a Consul agent's data directory, and decides which of them rostra can import."""

from collections.abc import Callable, Iterator
from pathlib import Path

from rostra.agent.consul import files
from rostra.common.agent_api.rules import validated
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.rules import check_service_and_checks
from rostra.errors import BadRequest
from rostra.local.core import MAINTENANCE, LocalState
from rostra.local.records import Registered
from rostra.local.ttl_states import TtlState

_NODE = Node("node", "")


class Registrations:
    """The importable ``services``, ``checks`` and ``heartbeats``, by ID. The constructor reads the files, and may raise ``OSError``.

    ``skipped`` gives the reason for each file that is skipped. If a check is skipped, so is its service, which would otherwise look
    healthy.
    """

    def __init__(self, directory: Path) -> None:
        self.services: dict[str, Registered] = {}
        self.checks: dict[str, Registered] = {}
        self.heartbeats: dict[str, TtlState] = {}
        self.skipped: dict[Path, str] = {}
        self._directory = directory
        checks = list(self._read(files.CHECKS, files.read_check))
        unchecked = self._skip_invalid_checks(checks)
        skipped_services = self._import_services(unchecked)
        for path, record in checks:
            if path not in self.skipped:
                self._import_check(path, record, skipped_services)
        self.heartbeats |= {state.check_id: state for _, state in self._read(files.HEARTBEATS, files.read_heartbeat)}

    def _read[Found](self, part: str, read: Callable[[bytes], Found]) -> Iterator[tuple[Path, Found]]:
        for path in files.files_in(self._directory, part):
            try:
                yield path, read(path.read_bytes())
            except ValueError as error:
                self.skipped[path] = str(error)

    def _skip_invalid_checks(self, checks: list[tuple[Path, Registered]]) -> set[str]:
        """Skips the invalid checks, and returns the IDs of their services."""
        unchecked = set()
        for path, record in checks:
            check = record.entry
            assert isinstance(check, Check)
            try:
                check_service_and_checks(_NODE.name, None, [check if check.type == MAINTENANCE else validated(check)])
            except BadRequest as error:
                self.skipped[path] = f"check {check.check_id!r}: {error}"
                unchecked.add(check.service_id)
        return unchecked

    def _import_services(self, unchecked: set[str]) -> set[str]:
        """Imports the valid services that are not in ``unchecked``, and returns the IDs of the skipped ones."""
        skipped_services = set()
        for path, record in self._read(files.SERVICES, files.read_service):
            service = record.entry
            assert isinstance(service, Service)
            if (
                problem := "one of its checks cannot be imported, so it could wrongly appear healthy"
                if service.id in unchecked
                else _validation_error(service)
            ):
                self.skipped[path] = f"service {service.id!r}: {problem}"
                skipped_services.add(service.id)
            else:
                self.services[service.id] = record
        return skipped_services

    def _import_check(self, path: Path, record: Registered, skipped_services: set[str]) -> None:
        """Imports a check unless its service was skipped. The service need not have a file here, because it may be in the configuration.

        For a TTL check, the status at registration counts as the first heartbeat.
        """
        check = record.entry
        assert isinstance(check, Check)
        if check.service_id in skipped_services:
            self.skipped[path] = f"check {check.check_id!r}: its service was not imported"
            return
        self.checks[check.check_id] = record
        if ttl_s := check.definition.ttl_s:
            self.heartbeats[check.check_id] = TtlState(check.check_id, check.status.value, "", path.stat().st_mtime + ttl_s)


def _validation_error(service: Service) -> str:
    try:
        LocalState(_NODE).register_service(service, now=0.0)
    except BadRequest as error:
        return str(error)
    return ""
