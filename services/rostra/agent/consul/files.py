"""Reads and writes the registrations in the data directory of a Consul agent. Each is a JSON file:

``services/*``      ``{Service, Token}``
``checks/*``        ``{Check, ChkType, Token}``; ``ChkType`` is the definition, and null for maintenance
``checks/state/*``  ``{CheckID, Status, Output, Expires}``: the last heartbeat of a TTL check

Unknown fields are ignored. The read functions raise ``ValueError``, whose message never quotes a value from the file.
"""

import hashlib
from pathlib import Path
from typing import Any, Final

import msgpack
import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from rostra.common.backup.consul_fields import EXTRA_PREFIX, InvalidField, from_consul, to_consul
from rostra.common.model.catalog import NODE_MAINTENANCE, SERVICE_MAINTENANCE, Check, CheckDefinition, HealthStatus, Service
from rostra.local.core import MAINTENANCE
from rostra.local.records import Registered
from rostra.local.ttl_states import TtlState

SERVICES: Final = "services"
CHECKS: Final = "checks"
HEARTBEATS: Final = "checks/state"

_THRESHOLDS: Final = {
    "success_before_passing": "SuccessBeforePassing",
    "failures_before_warning": "FailuresBeforeWarning",
    "failures_before_critical": "FailuresBeforeCritical",
}
"""Maps rostra's names to Consul's. Like ``H2PingUseTLS``, these fields are in ``ChkType``, but not in a snapshot's check definition."""
_FIELDS_AFTER_1_8: Final = frozenset(
    {"H2PING", "UDP", "OSService", "TCPUseTLS", "TLSServerName", "DisableRedirects", "FailuresBeforeWarning"}
)
_CORRUPT: Final = "the file is corrupt, or has an unknown format"


class _ServiceFile(Struct, rename="pascal"):
    service: dict[str, Any]
    token: str = ""
    source: str = "remote"


class _Check(Struct, rename="pascal"):
    check_id: str = field(name="CheckID")
    name: str = ""
    status: str = "critical"
    notes: str = ""
    service_id: str = field(name="ServiceID", default="")
    service_name: str = ""
    type: str = ""


class _CheckFile(Struct, rename="pascal"):
    check: _Check
    chk_type: dict[str, Any] | None = None
    token: str = ""
    source: str = "remote"


class _HeartbeatFile(Struct, rename="pascal"):
    check_id: str = field(name="CheckID")
    status: HealthStatus
    expires: int
    output: str = ""


def files_in(directory: Path, part: str) -> list[Path]:
    """Returns the files in the subdirectory ``part``, except those that Consul had not finished writing."""
    if not (directory / part).is_dir():
        return []
    return sorted(path for path in (directory / part).iterdir() if path.is_file() and not path.name.endswith("tmp"))


def file_name(entry_id: str) -> str:
    """Returns the file name under which Consul stores, and later removes, a service, check or heartbeat."""
    return hashlib.md5(entry_id.encode(), usedforsecurity=False).hexdigest()


def read_service(content: bytes) -> Registered:
    found = _decoded(content, _ServiceFile)
    return Registered(_converted(Service, found.service), found.token)


def write_service(service: Service, token: str) -> bytes:
    return msgspec.json.encode(_ServiceFile(to_consul(service), token))


def read_check(content: bytes) -> Registered:
    """Parses a check file. The check has its initial status, and an empty definition if that cannot be parsed."""
    found = _decoded(content, _CheckFile)
    head = found.check
    status = next((each for each in HealthStatus if each.value == head.status), HealthStatus.CRITICAL)
    check = Check("", head.check_id, head.name, status, head.notes, service_id=head.service_id)
    if head.check_id == NODE_MAINTENANCE or head.check_id.startswith(SERVICE_MAINTENANCE):
        return Registered(replace(check, type=MAINTENANCE), found.token)
    return Registered(replace(check, definition=_definition(found.chk_type or {})), found.token)


def write_check(check: Check, token: str, service_name: str) -> bytes:
    head = _Check(check.check_id, check.name, HealthStatus.CRITICAL.value, check.notes, check.service_id, service_name, check.type)
    if check.type == MAINTENANCE:
        return msgspec.json.encode(_CheckFile(head, None, token, "local"))
    return msgspec.json.encode(_CheckFile(head, _written_definition(check.definition), token))


def newer_fields(check: Check) -> list[str]:
    """Returns the fields of the check's definition that Consul 1.8.7 does not know. Any of them makes it ignore the whole check."""
    return sorted(_written_definition(check.definition).keys() & _FIELDS_AFTER_1_8)


def read_heartbeat(content: bytes) -> TtlState:
    found = _decoded(content, _HeartbeatFile)
    return TtlState(found.check_id, found.status.value, found.output, found.expires)


def write_heartbeat(state: TtlState) -> bytes:
    return msgspec.json.encode(_HeartbeatFile(state.check_id, HealthStatus(state.status), int(state.expires), state.output))


def _written_definition(definition: CheckDefinition) -> dict[str, Any]:
    """Returns the definition as ``ChkType``. Unset fields are omitted, because Consul ignores a check with a field that it does not
    know."""
    fields = to_consul(definition) | {theirs: getattr(definition, ours) for ours, theirs in _THRESHOLDS.items()}
    written = {name: value for name, value in fields.items() if value and not name.startswith(EXTRA_PREFIX)}
    return written | {"H2PingUseTLS": not definition.h2ping_plaintext} if definition.h2ping else written


def _definition(written: dict[str, Any]) -> CheckDefinition:
    try:
        thresholds = msgspec.convert({ours: written.get(theirs) or 0 for ours, theirs in _THRESHOLDS.items()}, dict[str, int])
        definition = _converted(CheckDefinition, written)
    except ValueError, msgspec.ValidationError:
        return CheckDefinition()
    return replace(definition, h2ping_plaintext=bool(definition.h2ping) and not written.get("H2PingUseTLS"), **thresholds)


def _decoded[File](content: bytes, kind: type[File]) -> File:
    try:
        return msgspec.json.decode(content, type=kind)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        raise ValueError(_CORRUPT) from None


def _converted[Record: Struct](kind: type[Record], written: dict[str, Any]) -> Record:
    """Converts decoded JSON to a record, with the converter for Consul snapshots, whose records have the same fields."""
    try:
        return from_consul(kind, msgpack.unpackb(msgpack.packb(written), raw=True))
    except InvalidField as error:
        raise ValueError(f"cannot read field {error}") from None
    except ValueError, OverflowError:
        raise ValueError(_CORRUPT) from None


def live_members(journal: Path) -> dict[str, str]:
    """Returns the addresses of the members last seen alive, by name, from Serf's event journal. After a leave, there are none."""
    addresses: dict[str, str] = {}
    for line in journal.read_text(errors="replace").splitlines() if journal.exists() else ():
        event, _, member = line.partition(": ")
        if event == "alive":
            name, _, address = member.rpartition(" ")
            addresses[name] = address
        elif event == "not-alive":
            addresses.pop(member, None)
        elif event == "leave":
            addresses.clear()
    return addresses
