"""The request bodies of catalog and agent registrations, with Consul's field names.

https://developer.hashicorp.com/consul/api-docs/catalog#register-entity, …/agent/service#register-service, …/agent/check#register-check

Clients send the fields of their own Consul version, and some applications send back what a read returned. So each class lists further
names: ``ignored`` fields have no effect, ``unsupported`` ones are refused unless they are empty or ``default``, and ``aliases`` are other
names of fields. In ``free_text`` fields, invalid Unicode is replaced instead of refused. ``wrappers`` are the keys under which a
configuration file nests the object; they get a specific error. ``with_check_kind_fields`` adds a text field for each kind of check, such as
``HTTP``.
"""

from typing import Annotated, Any, ClassVar, Final

from msgspec import Meta, field

from rostra.common.model.list_limits import MAX_LOCAL_CHECKS
from rostra.gateway.api.discovery.check_fields import with_check_kind_fields
from rostra.gateway.http.bodies import Body

Port = Annotated[int, Meta(ge=0, le=65535)]
Count = Annotated[int, Meta(ge=0, le=2**31)]
Duration = str | int | float
"""Text with units, or a number of nanoseconds."""

TENANCY_FIELDS: Final = {
    "namespace": 'only the "default" namespace exists',
    "partition": 'only the "default" partition exists',
    "peername": "rostra has no cluster peering",
}
_NO_EXPOSED_PORT: Final = {"exposedport": "rostra has no proxy that could expose checks"}
_INDEX_FIELDS: Final = frozenset({"createindex", "modifyindex"})
_REQUEST_FIELDS: Final = frozenset({"writerequest"})


class AddressBody(Body):
    """A tagged address."""

    address: str = ""
    port: Port = 0


class WeightsBody(Body):
    """DNS weights. Without ``Warning``, an instance in that state has the weight 0."""

    passing: int | None = None
    warning: int | None = None


class PortBody(Body):
    """One of several ports."""

    name: str = ""
    port: Port = 0
    default: bool = False


class LocalityBody(Body):
    """Where a node or an instance runs."""

    region: str = ""
    zone: str = ""


class ConnectBody(Body, forbid_unknown_fields=False):
    """``Native`` is stored and shown. ``SidecarService`` is refused, because there is no service mesh."""

    native: bool = False
    sidecar_service: dict[str, Any] | None = None


@with_check_kind_fields
class DefinitionBody(Body, forbid_unknown_fields=False):
    """The definition of a check, as the catalog keeps it. Unknown fields are ignored here, as in Consul."""

    method: str = ""
    header: dict[str, list[str]] = {}
    body: str = ""
    disable_redirects: bool = False
    tls_server_name: str = field(name="TLSServerName", default="")
    tls_skip_verify: bool = field(name="TLSSkipVerify", default=False)
    tcp_use_tls: bool = field(name="TCPUseTLS", default=False)
    grpc_use_tls: bool = field(name="GRPCUseTLS", default=False)
    script_args: list[str] = []
    shell: str = ""
    output_max_size: Count = 0
    ttl: Duration = field(name="TTL", default="")
    interval: Duration = ""
    interval_duration: Duration = ""
    timeout: Duration = ""
    timeout_duration: Duration = ""
    deregister_critical_service_after: Duration = ""
    deregister_critical_service_after_duration: Duration = ""
    h2ping_use_tls: bool = field(name="H2PingUseTLS", default=True)
    success_before_passing: Count = 0
    failures_before_critical: Count = 0
    failures_before_warning: Count = 0
    session_name: str = ""
    """Refused unless it is empty."""


class CatalogCheckBody(Body):
    """A check in a catalog registration."""

    unsupported: ClassVar = TENANCY_FIELDS | _NO_EXPOSED_PORT
    ignored: ClassVar = _INDEX_FIELDS
    free_text: ClassVar = {"notes", "output"}

    node: str = ""
    check_id: str = field(name="CheckID", default="")
    name: str = ""
    status: str = ""
    notes: str = ""
    output: str = ""
    service_id: str = field(name="ServiceID", default="")
    service_name: str = ""
    service_tags: list[str] = []
    type: str = ""
    interval: Duration = ""
    timeout: Duration = ""
    definition: DefinitionBody = field(default_factory=DefinitionBody)


class CatalogServiceBody(Body):
    """A service in a catalog registration."""

    unsupported: ClassVar = TENANCY_FIELDS
    ignored: ClassVar = _INDEX_FIELDS | {"contenthash", "datacenter"}

    kind: str = ""
    id: str = field(name="ID", default="")
    service: str = ""
    tags: list[str] = []
    address: str = ""
    tagged_addresses: dict[str, AddressBody] = {}
    meta: dict[str, str] = {}
    port: Port = 0
    socket_path: str = ""
    weights: WeightsBody | None = None
    enable_tag_override: bool = False
    proxy: dict[str, Any] | None = None
    connect: ConnectBody | None = None
    ports: list[PortBody] = []
    locality: LocalityBody | None = None
    locally_registered_as_sidecar: bool = False


class RegisterBody(Body):
    """``PUT /v1/catalog/register``."""

    aliases: ClassVar = {"meta": "nodemeta"}
    unsupported: ClassVar = TENANCY_FIELDS
    ignored: ClassVar = _INDEX_FIELDS | _REQUEST_FIELDS

    id: str = field(name="ID", default="")
    node: str = ""
    address: str = ""
    datacenter: str = ""
    tagged_addresses: dict[str, str] = {}
    node_meta: dict[str, str] = {}
    locality: LocalityBody | None = None
    service: CatalogServiceBody | None = None
    check: CatalogCheckBody | None = None
    checks: list[CatalogCheckBody] = []
    skip_node_update: bool = False
    token: str = ""


class DeregisterBody(Body):
    """``PUT /v1/catalog/deregister``."""

    unsupported: ClassVar = TENANCY_FIELDS
    ignored: ClassVar = _REQUEST_FIELDS

    node: str = ""
    address: str = ""
    datacenter: str = ""
    service_id: str = field(name="ServiceID", default="")
    check_id: str = field(name="CheckID", default="")
    token: str = ""


@with_check_kind_fields
class AgentCheckBody(Body):
    """A check for this agent to run: ``PUT /v1/agent/check/register``, and the checks of a service."""

    unsupported: ClassVar = TENANCY_FIELDS | _NO_EXPOSED_PORT | {"script": 'specify the command as a list in "Args"'}
    ignored: ClassVar = _INDEX_FIELDS | {"node", "output", "servicename", "servicetags", "type"}
    free_text: ClassVar = {"notes"}
    wrappers: ClassVar = {"check", "checks"}

    id: str = field(name="ID", default="")
    check_id: str = field(name="CheckID", default="")
    name: str = ""
    notes: str = ""
    service_id: str = field(name="ServiceID", default="")
    status: str = ""
    token: str = ""
    args: list[str] = []
    script_args: list[str] = []
    shell: str = ""
    method: str = ""
    header: dict[str, list[str]] = {}
    body: str = ""
    disable_redirects: bool = False
    tls_server_name: str = field(name="TLSServerName", default="")
    tls_skip_verify: bool = field(name="TLSSkipVerify", default=False)
    tcp_use_tls: bool = field(name="TCPUseTLS", default=False)
    grpc_use_tls: bool = field(name="GRPCUseTLS", default=False)
    h2ping_use_tls: bool = field(name="H2PingUseTLS", default=True)
    ttl: Duration = field(name="TTL", default="")
    interval: Duration = ""
    timeout: Duration = ""
    deregister_critical_service_after: Duration = ""
    success_before_passing: Count = 0
    failures_before_critical: Count = 0
    failures_before_warning: Count = 0
    output_max_size: Count = 0
    definition: DefinitionBody = field(default_factory=DefinitionBody)
    """Reads show the definition under this name, so a client may send it back here."""


class AgentServiceBody(Body):
    """``PUT /v1/agent/service/register``."""

    aliases: ClassVar = {"service": "name", "serviceweights": "weights"}
    unsupported: ClassVar = CatalogServiceBody.unsupported
    ignored: ClassVar = CatalogServiceBody.ignored
    max_items: ClassVar = {"checks": MAX_LOCAL_CHECKS}
    wrappers: ClassVar = {"service", "services"}

    kind: str = ""
    id: str = field(name="ID", default="")
    name: str = ""
    tags: list[str] = []
    address: str = ""
    tagged_addresses: dict[str, AddressBody] = {}
    meta: dict[str, str] = {}
    port: Port = 0
    socket_path: str = ""
    check: AgentCheckBody | None = None
    checks: list[AgentCheckBody] = []
    weights: WeightsBody | None = None
    token: str = ""
    enable_tag_override: bool = False
    proxy: dict[str, Any] | None = None
    connect: ConnectBody | None = None
    ports: list[PortBody] = []
    locality: LocalityBody | None = None


class TtlBody(Body):
    """``PUT /v1/agent/check/update/ID``."""

    unsupported: ClassVar = TENANCY_FIELDS
    free_text: ClassVar = {"output"}

    status: str = ""
    output: str = ""
