"""The frozen dataclasses that the client accepts and returns. Times are in seconds.

``from_json`` and ``to_json`` convert from and to the JSON of Consul's API. Instances and entries can be compared, and kept in sets.
"""

from binascii import a2b_base64
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from typing import Any, Final, Literal
lazy from urllib.parse import urlsplit

from rostra.client.arguments import check_fields

Status = Literal["passing", "warning", "critical"]  # not a type statement: applications pass it to get_args and to pydantic
PASSING: Final = "passing"
WARNING: Final = "warning"
CRITICAL: Final = "critical"
DURATION_MAX_S: Final = 9e9
"""The longest duration that agents can parse: almost 292 years."""


@dataclass(frozen=True, slots=True)
class Check:
    """A health check definition. Set one of these: ``ttl`` (the application reports its status at least that often), ``http`` (a URL),
    ``tcp`` or ``grpc`` (``host:port``); the agent probes the last three every ``interval``."""

    ttl: float = 0.0
    http: str = ""
    tcp: str = ""
    grpc: str = ""
    interval: float = 10.0
    timeout: float = 5.0
    id: str = ""
    """Default: ``service:`` followed by the service ID, with a number if the service has several checks."""
    name: str = ""
    status: Status = CRITICAL
    """The status until the first result."""
    deregister_after: float = 0.0
    """Removes the service after it has been critical for this long; 0 means never. Agents check every 30 s, and use at least one minute."""
    more: Mapping[str, Any] = field(default_factory=dict, hash=False)
    """Other fields, as Consul's API calls them: ``{"TLSSkipVerify": True}``."""

    def __post_init__(self) -> None:
        check_fields(self)

    def to_json(self) -> dict[str, Any]:
        targets = {"HTTP": self.http, "TCP": self.tcp, "GRPC": self.grpc}
        body: dict[str, Any] = {name: value for name, value in targets.items() if value}
        if body:
            body |= {"Interval": duration(self.interval), "Timeout": duration(self.timeout)}
        if self.ttl:
            body["TTL"] = duration(self.ttl)
        if self.deregister_after:
            body["DeregisterCriticalServiceAfter"] = duration(self.deregister_after)
        return {**body, "CheckID": self.id, "Name": self.name, "Status": self.status, **self.more}


@dataclass(frozen=True, slots=True)
class Service:
    """One instance of a service, as it is registered with the agent of its node."""

    name: str
    port: int = 0
    id: str = ""
    """Unique on the node. Default: the name, so that a second instance on the node needs its own."""
    address: str = ""
    """Default: the node's address."""
    tags: Sequence[str] = ()
    meta: Mapping[str, str] = field(default_factory=dict, hash=False)
    checks: Sequence[Check] = ()
    weight: int = 1
    """How often this instance is chosen, relative to the other instances."""
    more: Mapping[str, Any] = field(default_factory=dict, hash=False)
    """Other fields, as Consul's API calls them: ``{"EnableTagOverride": True}``."""

    def __post_init__(self) -> None:
        check_fields(self)

    def to_json(self) -> dict[str, Any]:
        return {
            "Name": self.name, "ID": self.id or self.name, "Port": self.port, "Address": self.address, "Tags": list(self.tags),
            "Meta": dict(self.meta), "Weights": {"Passing": self.weight, "Warning": 1},
            "Checks": [check.to_json() for check in self.checks], **self.more,
        }  # fmt: skip

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> Service:
        """Parses a service without its checks, which agents list separately."""
        return cls(
            name=record["Service"],
            port=record["Port"],
            id=record["ID"],
            address=record["Address"],
            tags=tuple(record["Tags"] or ()),
            meta=record["Meta"] or {},
            weight=_weights(record)["Passing"],
        )


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The latest result of a check. ``service_id`` is empty for a check of the node."""

    id: str
    name: str
    node: str
    service_id: str
    status: Status
    output: str

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> CheckResult:
        return cls(
            record["CheckID"], record["Name"], record["Node"], record.get("ServiceID", ""), record["Status"], record.get("Output", "")
        )


@dataclass(frozen=True, slots=True)
class Instance:
    """An instance of a service that was found in the catalog."""

    service: str
    id: str
    node: str
    address: str
    """The IP address or host name of the service, or that of its node if the service has none."""
    port: int
    tags: tuple[str, ...]
    meta: Mapping[str, str] = field(hash=False)
    status: Status
    """The worst status among its checks and its node's checks."""
    weight: int
    """The instance's weight in its current status."""
    checks: tuple[CheckResult, ...] = field(compare=False, repr=False)
    """The check results. They are ignored in comparisons, because their outputs change all the time."""

    @property
    def identity(self) -> tuple[str, str]:
        """The node name and the service ID, which stay the same while other fields change."""
        return self.node, self.id

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> Instance:
        """Parses an entry of ``/v1/health/service``."""
        node, service = record["Node"], record["Service"]
        checks = tuple(CheckResult.from_json(check) for check in record["Checks"] or ())
        statuses: set[Status] = {check.status for check in checks}
        status: Status = CRITICAL if CRITICAL in statuses else WARNING if WARNING in statuses else PASSING
        host, port = _host_and_port(service["Address"])
        return cls(
            service=service["Service"],
            id=service["ID"],
            node=node["Node"],
            address=host or _host_and_port(node["Address"])[0],
            port=service["Port"] or port,
            tags=tuple(service["Tags"] or ()),
            meta=service["Meta"] or {},
            status=status,
            weight=_weights(service)["Warning" if status == WARNING else "Passing"],
            checks=checks,
        )


@dataclass(frozen=True, slots=True)
class Known:
    """The healthy instances that ``choose`` selects from. ``is_old``: the agent or its servers are unreachable, so the list may be
    stale."""

    instances: tuple[Instance, ...]
    is_old: bool


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the catalog."""

    name: str
    id: str
    address: str
    datacenter: str
    meta: Mapping[str, str] = field(hash=False)

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> Node:
        return cls(record["Node"], record["ID"], record["Address"], record.get("Datacenter", ""), record["Meta"] or {})


@dataclass(frozen=True, slots=True)
class Entry:
    """A key with its value. ``index`` grows with each change of the key. ``session`` is the session that holds its lock, or empty if there
    is none."""

    key: str
    value: bytes
    flags: int
    index: int
    session: str

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> Entry:
        value = a2b_base64(record["Value"] or "")
        return cls(record["Key"], value, record["Flags"], record["ModifyIndex"], record.get("Session", ""))


@dataclass(frozen=True, slots=True)
class Version:
    """One version of a key. ``value`` is None for a deletion, and ``time`` is None for a change before the history started. ``author`` is
    the name of the token, else its accessor ID, else what made the change. ``is_restored`` is true if the version came from a backup."""

    key: str
    value: bytes | None
    flags: int
    index: int
    time: datetime | None
    author: str
    is_restored: bool

    @classmethod
    def from_json(cls, record: Mapping[str, Any]) -> Version:
        value, by = None if record["Deleted"] else a2b_base64(record["Value"] or ""), record["Author"]
        time, author = record["Time"] and datetime.fromisoformat(record["Time"]), by["Name"] or by["AccessorID"] or by["Kind"]
        return cls(record["Key"], value, record["Flags"], record["Index"], time, author, record["Restored"])


@dataclass(frozen=True, slots=True)
class History:
    """Versions sorted by key, the newest first. No version is missing from the index ``complete_from`` on."""

    versions: tuple[Version, ...]
    complete_from: int


@dataclass(frozen=True, slots=True)
class Difference:
    """A key whose value or flags differ between two moments. ``before`` or ``after`` is None if the key did not exist then."""

    key: str
    before: Entry | None
    after: Entry | None


@dataclass(frozen=True, slots=True)
class Rollback:
    """The changes that a rollback made. A rollback to the index ``undo_to`` undoes them. It is None if the history keeps too few versions
    for that."""

    differences: tuple[Difference, ...]
    undo_to: int | None


class KnownSettings(Mapping[str, str]):
    """The values below a prefix as text, keyed by relative name. ``is_old``: they may have changed, because the agent or its servers are
    unreachable, or the token has lost a permission."""

    def __init__(self, values: Mapping[str, str], is_old: bool) -> None:
        self.is_old = is_old
        self._values = values

    def __getitem__(self, name: str) -> str:
        return self._values[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


class Anything(Enum):
    """The default for ``expected``: write regardless of the key's current state."""

    ANYTHING = "anything"


@dataclass(frozen=True, slots=True)
class ServiceChange:
    """The current instances of a service, and the differences from the previous change. The first change lists all instances as
    ``added``."""

    instances: tuple[Instance, ...]
    added: tuple[Instance, ...]
    updated: tuple[Instance, ...]
    removed: tuple[Instance, ...]
    index: int


@dataclass(frozen=True, slots=True)
class KeyChange:
    """The current keys under a prefix, and the differences from the previous change. The first change lists all keys as ``added``."""

    entries: tuple[Entry, ...]
    added: tuple[Entry, ...]
    updated: tuple[Entry, ...]
    removed: tuple[Entry, ...]
    index: int


def duration(seconds: float) -> str:
    """Formats seconds as a duration for Consul's API."""
    return f"{round(min(seconds, DURATION_MAX_S) * 1000)}ms"


def _weights(service: Mapping[str, Any]) -> Mapping[str, int]:
    return service.get("Weights") or {"Passing": 1, "Warning": 1}


def _host_and_port(address: str) -> tuple[str, int]:
    """Splits an address into host and port; the port is 0 if there is none. The catalog stores an address as it was registered, so it may
    be a URL, be in brackets, or have a port."""
    text = address.strip()
    is_url = "://" in text
    if not (is_url or text.startswith("[") or text.count(":") == 1):
        return text, 0
    try:
        parts = urlsplit(text if is_url else f"//{text}")
        return parts.hostname or address, parts.port or 0
    except ValueError:
        return address, 0
