"""The fields of services and checks in configuration files. Each is a ``Key`` row, like a setting. The local role gets them as plain
dictionaries with these names.

The positional arguments of a ``Key`` are its support, path, type, default and help text. ``REFUSED`` marks a Consul field that prevents the
start.
"""

from rostra.common.model.check_kinds import CHECK_KINDS
from rostra.config.key import Key, Kind, Support

WORKS, HARMLESS, REFUSED = Support.WORKS, Support.HARMLESS, Support.REFUSED
STRING, BOOL, INT, DURATION, STRINGS = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION, Kind.STRINGS

ENTERPRISE = "a Consul Enterprise feature"
MAX_PORT = 65535

SERVICE = (
    Key(WORKS, "service.id", STRING, "", "Service ID on this node. Defaults to the name."),
    Key(WORKS, "service.name", STRING, "", "Name of the service."),
    Key(WORKS, "service.tags", STRINGS, (), "Tags."),
    Key(WORKS, "service.address", STRING, "", "Address or host name. Defaults to the node's address."),
    Key(WORKS, "service.port", INT, 0, "Port.", minimum=0, maximum=MAX_PORT),
    Key(WORKS, "service.meta", Kind.MAP, {}, "Metadata."),
    Key(WORKS, "service.tagged_addresses", Kind.TABLE, None, "Additional addresses by name, each with address and port."),
    Key(WORKS, "service.weights.passing", INT, 1, "DNS weight while the service is passing.", minimum=0, maximum=MAX_PORT),
    Key(WORKS, "service.weights.warning", INT, 1, "DNS weight while the service is in the warning state.", minimum=0, maximum=MAX_PORT),
    Key(WORKS, "service.enable_tag_override", BOOL, False, "Allow other clients to change the service's tags in the catalog."),
    Key(WORKS, "service.check", Kind.DEFINITIONS, (), "Health check of the service."),
    Key(WORKS, "service.checks", Kind.DEFINITIONS, (), "Health checks of the service."),
    Key(WORKS, "service.token", Kind.SECRET, "", "ACL token used to register the service.", secret=True),
    Key(WORKS, "service.kind", STRING, "", "Kind of proxy or gateway. Informational only: there is no service mesh."),
    Key(WORKS, "service.proxy", Kind.TABLE, None, "Proxy configuration. Informational only."),
    Key(WORKS, "service.connect", Kind.TABLE, None,
        "Service mesh configuration: native is informational only; sidecar_service is rejected."),
    Key(WORKS, "service.socket_path", STRING, "", "Unix socket of the service, instead of address and port."),
    Key(WORKS, "service.ports", Kind.LIST, (), "Multiple ports instead of port, each with name, port and optionally default = true."),
    Key(WORKS, "service.locality.region", STRING, "", "Region in which the service runs. Informational only."),
    Key(WORKS, "service.locality.zone", STRING, "", "Zone in which the service runs, within its region."),
    Key(REFUSED, "service.namespace", STRING, "default", "Namespace.", note=ENTERPRISE),
    Key(REFUSED, "service.partition", STRING, "default", "Admin partition.", note=ENTERPRISE),
)  # fmt: skip

CHECK_KIND_FIELDS = {kind.field.removesuffix("_s"): kind for kind in CHECK_KINDS}
"""The kinds of checks, by the field that selects them. A check has exactly one kind. A Docker check has ``args`` too, and an alias check
may have both alias fields."""

CHECK = (
    Key(WORKS, "check.id", STRING, "", "Check ID on this node. Defaults to the name, or is derived from the service ID."),
    Key(WORKS, "check.check_id", STRING, "", "Alias of check.id."),
    Key(WORKS, "check.name", STRING, "", "Display name."),
    Key(WORKS, "check.notes", STRING, "", "Notes for operators."),
    Key(WORKS, "check.service_id", STRING, "", "ID of the service that this check belongs to."),
    Key(WORKS, "check.status", STRING, "critical", "Initial status, until the check first runs.",
        choices=("passing", "warning", "critical")),
    Key(WORKS, "check.ttl", DURATION, 0.0, "The check becomes critical if no heartbeat arrives within this time.", minimum=0.001),
    Key(WORKS, "check.interval", DURATION, 0.0, "Check interval; at least 1s.", minimum=1.0),
    Key(WORKS, "check.timeout", DURATION, 0.0, "Check timeout."),
    Key(WORKS, "check.success_before_passing", INT, 0, "Consecutive successful runs before the check is passing.", minimum=0),
    Key(WORKS, "check.failures_before_warning", INT, 0, "Consecutive failed runs before the check changes to warning.", minimum=0),
    Key(WORKS, "check.failures_before_critical", INT, 0, "Consecutive failed runs before the check is critical.", minimum=0),
    Key(WORKS, "check.output_max_size", INT, 4096, "Maximum stored check output, in bytes; at most 65536.", minimum=0),
    Key(WORKS, "check.deregister_critical_service_after", DURATION, 0.0,
        "Deregister the service after the check has been critical for this long.", minimum=60.0),
    *(Key(WORKS, f"check.{kind.field}", STRING, "", kind.summary) for kind in CHECK_KINDS if kind.api_name),
    Key(WORKS, "check.args", STRINGS, (), "Command of a script check."),
    Key(WORKS, "check.script_args", STRINGS, (), "Command of a script check."),
    Key(WORKS, "check.shell", STRING, "", "Shell that runs the command of a Docker check in the container."),
    Key(WORKS, "check.method", STRING, "GET", "Method of an HTTP check."),
    Key(WORKS, "check.header", Kind.TABLE, None, "Headers of an HTTP check, each with a list of values."),
    Key(WORKS, "check.body", STRING, "", "Body of an HTTP check."),
    Key(WORKS, "check.disable_redirects", BOOL, False, "Do not follow redirects in an HTTP check."),
    Key(WORKS, "check.tcp_use_tls", BOOL, False, "Use TLS for a TCP check."),
    Key(WORKS, "check.grpc_use_tls", BOOL, False, "Use TLS for a gRPC check."),
    Key(WORKS, "check.h2ping_use_tls", BOOL, True, "Use TLS for an HTTP/2 ping check."),
    Key(WORKS, "check.tls_server_name", STRING, "", "Server name to expect in the TLS certificate."),
    Key(WORKS, "check.tls_skip_verify", BOOL, False, "Do not verify the server's TLS certificate."),
    Key(WORKS, "check.token", Kind.SECRET, "", "ACL token used to register the check.", secret=True),
    Key(REFUSED, "check.namespace", STRING, "default", "Namespace.", note=ENTERPRISE),
    Key(REFUSED, "check.partition", STRING, "default", "Admin partition.", note=ENTERPRISE),
)  # fmt: skip
