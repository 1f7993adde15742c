"""The catalog's records and the commands that change them, with Consul's names (https://developer.hashicorp.com/consul/api-docs/catalog).

Records are immutable: a change makes a new record (``msgspec.structs.replace``). ``create_index`` and ``modify_index`` are log indexes.
They are 0 in a record that a client registers. The records are msgspec structs because of their speed: creating, changing and comparing
them takes a tenth of the time of a frozen dataclass, and each write makes a dozen.

A new field needs an entry in ``FIELD_LEVELS`` (``rostra.common.model.commands``), so that it is not used until all servers understand it.
That table has the *level* of each field: the version of the command format that introduced it. The exception is a field as harmless as
``Check.status_since_ns`` (``rostra.catalog.core.state``).
"""

import enum
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from rostra.common.model.check_kinds import NO_DEFINITION as NO_DEFINITION
from rostra.common.model.check_kinds import CheckDefinition as CheckDefinition
from rostra.common.model.coordinates import Coordinate
from rostra.version import CONSUL_VERSION

SERF_HEALTH: Final = "serfHealth"
"""ID of the check on every member's node that shows whether gossip sees the member alive."""

UNCHECKED_OUTPUT: Final = "Agent alive, but its local role does not run: nobody runs its checks"
"""The output of a ``SERF_HEALTH`` check that is critical although gossip sees the member alive."""

OUTDATED_CHECK: Final = "_node_unchecked"
"""ID of the critical check on a node whose other check results are outdated, as after a reboot."""

LEADER_CHECKS: Final = frozenset({SERF_HEALTH.lower(), OUTDATED_CHECK})
"""The lower-case IDs of the checks that the leader derives from gossip. Agents neither add nor remove them."""

NODE_MAINTENANCE: Final = "_node_maintenance"
"""ID of the critical check on a node that an operator put into maintenance."""

SERVICE_MAINTENANCE: Final = "_service_maintenance:"
"""The prefix of the maintenance check's ID for a service. The service ID follows."""

CONSUL_SERVICE: Final = "consul"
"""Name and ID of the service on the node of every server."""


NO_SEGMENT: Final[Mapping[str, str]] = frozendict({"consul-network-segment": ""})
"""The metadata that Consul adds to each agent's node. Segments are an enterprise feature, but some clients read the key."""

AGENT_META: Final[Mapping[str, str]] = frozendict({**NO_SEGMENT, "consul-version": CONSUL_VERSION})
"""The metadata of an agent's node, besides its ``node_meta``."""


EXTERNAL_NODE: Final[Mapping[str, str]] = frozendict({"external-node": "true"})
"""The metadata that marks a node without an agent, as users of Consul write it."""


class HealthStatus(enum.Enum):
    """State of a check; the value is Consul's spelling."""

    PASSING = "passing"
    WARNING = "warning"
    CRITICAL = "critical"

    @property
    def severity(self) -> int:
        """0 for passing, 1 for warning, 2 for critical. The worst of several states has the highest number."""
        return _SEVERITY[self]


_SEVERITY = {HealthStatus.PASSING: 0, HealthStatus.WARNING: 1, HealthStatus.CRITICAL: 2}


class Locality(Struct, frozen=True, gc=False):
    """Where a node or an instance runs. It is stored and shown, but changes no response."""

    region: str = ""
    zone: str = ""


def locality_of(region: str, zone: str) -> Locality | None:
    """Returns the locality, or None if both parts are empty."""
    return Locality(region, zone) if region or zone else None


class Node(Struct, frozen=True, gc=False):
    """A node. ``id`` is a UUID or empty. ``name`` is unique, ignoring letter case."""

    name: str
    address: str
    id: str = ""
    tagged_addresses: Mapping[str, str] = {}
    meta: Mapping[str, str] = {}
    create_index: int = 0
    modify_index: int = 0
    coordinate: Coordinate | None = None
    """The coordinate, if a client registered it. Coordinates from gossip are not stored. Topics do not show it."""
    locality: Locality | None = None


class ServiceAddress(Struct, frozen=True, gc=False):
    """An address with its port."""

    address: str
    port: int


class ServicePort(Struct, frozen=True, gc=False):
    """One of several ports of an instance."""

    name: str
    port: int
    default: bool = False


def default_port(ports: Sequence[ServicePort]) -> int:
    """Returns the port that is marked as the default, else the first one, or 0 if there is none."""
    return next((each.port for each in ports if each.default), ports[0].port if ports else 0)


class Weights(Struct, frozen=True, gc=False):
    """The DNS weight of an instance, by its state."""

    passing: int = 1
    warning: int = 1


class Service(Struct, frozen=True, gc=False):
    """An instance of a service on a node. ``id`` is unique on the node. If ``address`` is empty, the address of the node applies."""

    id: str
    name: str
    kind: str = ""
    tags: tuple[str, ...] = ()
    address: str = ""
    tagged_addresses: Mapping[str, ServiceAddress] = {}
    meta: Mapping[str, str] = {}
    port: int = 0
    socket_path: str = ""
    weights: Weights = Weights()
    enable_tag_override: bool = False
    create_index: int = 0
    modify_index: int = 0
    proxy: str = ""
    """The ``Proxy`` field as JSON text (see ``proxies``), or empty."""
    connect_native: bool = False
    ports: tuple[ServicePort, ...] = ()
    """The named ports. If there are any, ``port`` is their ``default_port``."""
    locality: Locality | None = None


class Check(Struct, frozen=True, gc=False):
    """The state of a check on ``node``. It belongs to the service ``service_id``, or to the node itself if that is empty."""

    node: str
    check_id: str
    name: str
    status: HealthStatus = HealthStatus.CRITICAL
    notes: str = ""
    output: str = ""
    service_id: str = ""
    service_name: str = ""
    service_tags: tuple[str, ...] = ()
    type: str = ""
    definition: CheckDefinition = NO_DEFINITION
    create_index: int = 0
    modify_index: int = 0
    status_since_ns: int = 0
    """The log time at which the status last changed, or 0 if that was before the servers recorded it. Only the servers' catalog has it."""


class ServiceInstance(Struct, frozen=True, gc=False):
    """An instance with its node and checks: first those of the node, then its own, each in order of ID."""

    node: Node
    service: Service
    checks: tuple[Check, ...]

    @property
    def status(self) -> HealthStatus:
        """The worst state of the checks; passing if there are none."""
        worst = HealthStatus.PASSING
        for check in self.checks:
            if check.status is not worst and check.status.severity > worst.severity:
                worst = check.status
        return worst


class ServiceSummary(Struct, frozen=True):
    """A service name, all tags in use by its instances (sorted), and how many instances there are."""

    name: str
    tags: tuple[str, ...]
    instances: int


class Registration(Struct, frozen=True):
    """Adds or updates a node and, if given, a service and checks on it. If ``session`` is given, the command is refused unless the node has
    that session."""

    node: Node
    skip_node_update: bool = False
    service: Service | None = None
    checks: tuple[Check, ...] = ()
    session: str = ""


class Deregistration(Struct, frozen=True):
    """Removes a service with its checks if ``service_id`` is set, otherwise a check if ``check_id`` is set, and otherwise the node with
    everything on it."""

    node: str
    service_id: str = ""
    check_id: str = ""


class Revived(Struct, frozen=True):
    """The ACL records that a restore brings back to their state in the backup (``rostra.v1.RevivedRecords``)."""

    policies: tuple[str, ...] = ()
    roles: tuple[str, ...] = ()
    auth_methods: tuple[str, ...] = ()
    binding_rules: tuple[str, ...] = ()


class RestoreTerms(Struct, frozen=True):
    """The inputs that decide which members and tokens a restore into a secure cluster keeps (``RestoreTerms`` in command.proto).

    ``own_cluster`` is the ID of the restoring cluster. ``cluster``, ``ancestors`` and ``authority`` describe the cluster that saved the
    file: its ID, the clusters from which it was restored, and its CA certificate. ``caller`` is the accessor ID of the requesting token.
    With ``revives_tokens``, deleted tokens are restored, except for members, invitations and management tokens.
    """

    own_cluster: str
    cluster: str = ""
    ancestors: tuple[str, ...] = ()
    authority: str = ""
    caller: str = ""
    revives_tokens: bool = False
    revived: Revived | None = None


class RestorePart(Struct, frozen=True):
    """One part of a restore (``rostra.v1.RestorePart``). Each part is a log entry, and only the last one changes the visible state.
    ``frames`` are the encoded records, compressed. A ``needs_level_…`` flag says that the records have a field of that level."""

    restore_id: bytes
    number: int
    frames: bytes
    last: bool
    has_coordinates: bool = False
    """Whether the parts have coordinates, sessions or keys."""
    needs_level_3: bool = False
    keeps_indexes: bool = False
    """Whether records keep their indexes, unless this cluster has already returned higher ones for them."""
    lock_delay_ns: int = 0
    """For how long the keys with a restored lock delay cannot be locked."""
    needs_level_4: bool = False
    terms: RestoreTerms | None = None
    ancestors: tuple[str, ...] = ()
    """The IDs of the clusters that this one descends from after the restore."""
    has_key_batches: bool = False
    needs_level_5: bool = False
    needs_level_6: bool = False
    raises_lock_indexes: bool = False
    """Whether later holders of a lock get at least this entry's index as their lock index."""
    lowest_index: int = 0
    """The catalog skips indexes, so that this entry's index is at least this value."""
    keeps_virtual: bool = False
    """Whether the current instances on virtual nodes (registered without an agent) are kept."""
    copy_after_node: str = ""
    """With ``keeps_virtual``: if set, this part copies the batch of those instances that follows this node and ``copy_after_id``."""
    copy_after_id: str = ""
    level: int = 0
    """The highest level of the file's records, if that is 9 or more."""


class CoordinateUpdate(Struct, frozen=True):
    """Sets the coordinate of a node. An unknown node is ignored."""

    node: str
    coordinate: Coordinate


def maintenance_check_id(service_id: str) -> str:
    """Returns the ID of the check that exists while a service, or the node if ``service_id`` is empty, is in maintenance."""
    return SERVICE_MAINTENANCE + service_id if service_id else NODE_MAINTENANCE
