"""The settings for access control and TLS, as rows of the settings table. The positional arguments of a ``Key`` are its support, path,
type, default and help text. ``field`` is its path in ``Settings``, and ``why`` the reason for a default that differs from Consul's.

An unsupported setting is ``REFUSED`` only if ignoring it would weaken security. Otherwise it is ``HARMLESS``: accepted without effect.
"""

from collections.abc import Mapping

from rostra.config.key import Key, Kind, Support, Value

WORKS, HARMLESS, REFUSED = Support.WORKS, Support.HARMLESS, Support.REFUSED
STRING, BOOL, INT, DURATION = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION

NO_AUTO = "rostra does not support auto_config"
NO_CACHE = "token and policy changes are pushed to the agents, so no cache TTL is needed"


def _token(name: str, about: str, *, reloadable: bool = True) -> Key:
    return Key(WORKS, f"acl.tokens.{name}", Kind.SECRET, "", about, field=f"acl.tokens.{name}", secret=True, reloadable=reloadable)


def _old_name(path: str, new: str, kind: Kind, default: Value, *, choices: tuple[str, ...] = ()) -> Key:
    """Returns the row for a deprecated name from before Consul 1.4 or 1.11."""
    reloadable = new.startswith("acl.tokens.") and new != "acl.tokens.initial_management"
    return Key(WORKS, path, kind, default, "Legacy name.", deprecated=new, secret=kind is Kind.SECRET, choices=choices,
               reloadable=reloadable)  # fmt: skip


DEFAULT_POLICIES = ("allow", "deny")
DOWN_POLICIES = ("extend-cache", "async-cache", "deny", "allow")

OLD_NAMES: Mapping[str, str] = {
    "acl.tokens.master": "acl.tokens.initial_management",
    "acl.tokens.agent_master": "acl.tokens.agent_recovery",
    "acl_master_token": "acl.tokens.initial_management",
    "acl_agent_master_token": "acl.tokens.agent_recovery",
    "acl_agent_token": "acl.tokens.agent",
    "acl_token": "acl.tokens.default",
    "acl_replication_token": "acl.tokens.replication",
    "acl_default_policy": "acl.default_policy",
    "acl_down_policy": "acl.down_policy",
    "acl_enable_key_list_policy": "acl.enable_key_list_policy",
    "enable_acl_replication": "acl.enable_token_replication",
}
"""Maps old names to current ones. If several names of one setting are given, the current name wins, and then the first in this table."""

ACL = (
    Key(WORKS, "acl.enabled", BOOL, False, "Enable access control (ACLs): requests need a token that permits them.", field="acl.enabled"),
    Key(WORKS, "acl.default_policy", STRING, "deny", "Default policy when none of a token's rules match. The servers' value applies.",
        field="acl.default_policy", choices=DEFAULT_POLICIES, why="with allow, ACLs protect nothing"),
    Key(WORKS, "acl.down_policy", STRING, "extend-cache",
        "ACL policy while no server is reachable: use the cached token (extend-cache, async-cache), or deny or allow all requests.",
        field="acl.down_policy", choices=DOWN_POLICIES),
    Key(WORKS, "acl.report_only", BOOL, False,
        "Allow all requests except those that require the acl permission, and log the requests that would be denied.",
        field="acl.report_only", why="Consul does not have this setting"),
    Key(WORKS, "acl.require_https_for_jwks", BOOL, True,
        "Prevent servers from fetching auth method keys from other hosts over plain HTTP.", field="acl.require_https_for_jwks",
        why="Consul does not have this setting"),
    Key(WORKS, "acl.enable_key_list_policy", BOOL, False, "Require the list permission to list keys.", field="acl.key_list_policy"),
    Key(WORKS, "acl.enable_token_persistence", BOOL, True, "Store agent tokens that were set through the API in the data directory.",
        field="acl.token_persistence", why="in Consul, the default is false, so a replaced token returns at a restart"),
    *(Key(HARMLESS, f"acl.{name}_ttl", DURATION, 30.0, f"How long {what} are cached.", note=NO_CACHE)
      for name, what in (("token", "tokens"), ("policy", "policies"), ("role", "roles"))),
    Key(HARMLESS, "acl.disabled_ttl", DURATION, 120.0, "Interval for checking whether access control is enabled.", note=NO_CACHE),
    Key(WORKS, "acl.enable_token_replication", BOOL, False,
        "Replicate tokens from the primary datacenter, so that they are valid here too.", field="acl.token_replication"),
    _token("initial_management", "Secret of the initial management token, which the leader creates.", reloadable=False),
    _token("default", "Token for requests without a token, and the fallback for the agent's other tokens."),
    _token("agent", "Token for the agent's own operations: registering its node and removing services."),
    _token("agent_recovery", "Recovery token for operating this agent while no server is reachable."),
    _token("dns", "Token for DNS queries."),
    _token("config_file_service_registration", "Token for services and checks in configuration files that do not specify their own."),
    _token("replication", "Token for replicating policies, roles and tokens from the primary datacenter."),
    Key(HARMLESS, "acl.tokens.managed_service_provider", Kind.LIST, (), "Tokens of a managed service provider.", secret=True,
        note="only HashiCorp's hosted Consul uses them"),
    Key(WORKS, "acl_datacenter", STRING, "", "Legacy way to enable access control.", deprecated="acl.enabled"),
    *(_old_name(path, new, Kind.SECRET, "") for path, new in OLD_NAMES.items() if new.startswith("acl.tokens.")),
    _old_name("acl_default_policy", "acl.default_policy", STRING, "deny", choices=DEFAULT_POLICIES),
    _old_name("acl_down_policy", "acl.down_policy", STRING, "extend-cache", choices=DOWN_POLICIES),
    _old_name("acl_enable_key_list_policy", "acl.enable_key_list_policy", BOOL, False),
    Key(HARMLESS, "acl_ttl", DURATION, 30.0, "Deprecated alias of acl.token_ttl.", note=NO_CACHE),
    Key(HARMLESS, "acl_enforce_version_8", BOOL, True, "Obsolete access control setting.", obsolete=True,
        note="Consul has not used it since 1.4"),
    _old_name("enable_acl_replication", "acl.enable_token_replication", BOOL, False),
)  # fmt: skip

ALWAYS_CHECKED = "agents always verify each other's certificates when TLS is configured"
MUTUAL = "by default, agents authenticate each other with certificates"

_CERTIFICATE_FILES: tuple[tuple[str, Kind, Value, str], ...] = (
    ("ca_file", STRING, "", "Trusted CA certificates, PEM."),
    ("ca_path", STRING, "", "Directory of CA certificate files."),
    ("cert_file", STRING, "", "Certificate with its intermediate certificates, PEM."),
    ("key_file", STRING, "", "Private key of the certificate, PEM; must not be readable by all users."),
)
_SECTIONS = {"defaults": "all listeners", "https": "HTTPS", "grpc": "the public gRPC port", "internal_rpc": "the server port and grpc_addr"}
_VERSIONS = ("tls_auto", "tlsv1_0", "tlsv1_1", "tlsv1_2", "tlsv1_3")
_SUITES = "TLS 1.2 cipher suites, as comma-separated IANA names."


def _section(section: str, about: str) -> tuple[Key, ...]:
    """Returns the rows that every section has. Only ``load`` reads ``tls.defaults``: the other sections inherit from it."""
    path = f"tls.{section}"

    def field(name: str) -> str:
        return "" if section == "defaults" else f"{path}.{name}"

    return (
        *(Key(WORKS, f"{path}.{name}", kind, default, f"{text} Applies to {about}.", field=field(name))
          for name, kind, default, text in _CERTIFICATE_FILES),
        Key(WORKS, f"{path}.tls_min_version", STRING, "tlsv1_2", f"Minimum TLS version; never lower than 1.2. Applies to {about}.",
            field=field("tls_min_version"), choices=_VERSIONS),
        Key(WORKS, f"{path}.tls_cipher_suites", STRING, "", f"{_SUITES} Applies to {about}.", field=field("tls_cipher_suites")),
        Key(REFUSED, f"{path}.tls_ecdh_curves", STRING, "", f"Permitted key exchange groups. Applies to {about}.",
            note="rostra cannot restrict the key exchange; remove the setting to accept the defaults of the TLS libraries"),
        Key(WORKS, f"{path}.verify_incoming", BOOL, None if section == "internal_rpc" else False,
            f"Require client certificates. Applies to {about}.", field=field("verify_incoming"),
            why=MUTUAL if section == "internal_rpc" else ""),
    )  # fmt: skip


TLS = (
    *(key for section, about in _SECTIONS.items() for key in _section(section, about)),
    Key(HARMLESS, "tls.defaults.verify_outgoing", BOOL, True, "Verify server certificates.", note=ALWAYS_CHECKED, why=ALWAYS_CHECKED),
    Key(HARMLESS, "tls.internal_rpc.verify_outgoing", BOOL, True, "Verify server certificates.", note=ALWAYS_CHECKED,
        why=ALWAYS_CHECKED),
    Key(HARMLESS, "tls.https.verify_outgoing", BOOL, False, "Verify the certificate of the agent's own HTTPS port.",
        note="the agent does not connect to its own HTTPS port"),
    Key(WORKS, "tls.defaults.verify_server_hostname", BOOL, False,
        "Require servers to present a certificate for server.DATACENTER.DOMAIN."),
    Key(WORKS, "tls.internal_rpc.verify_server_hostname", BOOL, True,
        "Require servers to present a certificate for server.DATACENTER.DOMAIN.", field="tls.internal_rpc.verify_server_hostname",
        why="otherwise any agent can act as a server; it applies only with a CA"),
    Key(WORKS, "tls.grpc.use_auto_cert", BOOL, False,
        "Use the node's cluster-issued certificate on the public gRPC port, unless the port has its own."),
    *(Key(WORKS, path, kind, default, text, deprecated=f"tls.defaults.{path}") for path, kind, default, text in _CERTIFICATE_FILES),
    Key(WORKS, "tls_min_version", STRING, "tls12", "Minimum TLS version.", choices=("tls10", "tls11", "tls12", "tls13", *_VERSIONS),
        deprecated="tls.defaults.tls_min_version"),
    Key(WORKS, "verify_incoming", BOOL, False, "Require client certificates.", deprecated="tls.defaults.verify_incoming"),
    Key(WORKS, "verify_incoming_rpc", BOOL, False, "Require certificates from agents.", deprecated="tls.internal_rpc.verify_incoming"),
    Key(WORKS, "verify_incoming_https", BOOL, False, "Require certificates from HTTPS clients.", deprecated="tls.https.verify_incoming"),
    Key(HARMLESS, "verify_outgoing", BOOL, True, "Verify server certificates.", note=ALWAYS_CHECKED, why=ALWAYS_CHECKED),
    Key(WORKS, "verify_server_hostname", BOOL, False, "Require servers to present a certificate for server.DATACENTER.DOMAIN.",
        deprecated="tls.internal_rpc.verify_server_hostname"),
    Key(WORKS, "tls_cipher_suites", STRING, "", _SUITES, deprecated="tls.defaults.tls_cipher_suites"),
    Key(HARMLESS, "tls_prefer_server_cipher_suites", BOOL, False, "Prefer the server's cipher suites over the client's.",
        note="Consul ignores it too"),
    Key(WORKS, "enable_agent_tls_for_checks", BOOL, False, "Use the agent's certificate and CAs for TLS health checks.",
        field="tls.for_checks"),
    Key(WORKS, "server_name", STRING, "",
        "Server name that checks without tls_server_name expect in a certificate; used with enable_agent_tls_for_checks.",
        field="tls.server_name"),
    Key(WORKS, "auto_encrypt.allow_tls", BOOL, False, "On servers: issue client certificates on ports.admission."),
    Key(WORKS, "auto_encrypt.tls", BOOL, False, "On clients: obtain a certificate from a server, and renew it automatically."),
    Key(WORKS, "auto_encrypt.dns_san", Kind.STRINGS, (), "Additional DNS names in the client's certificate.", field="admission.dns_san"),
    Key(WORKS, "auto_encrypt.ip_san", Kind.STRINGS, (), "Additional IP addresses in the client's certificate.", field="admission.ip_san"),
    Key(REFUSED, "auto_config.enabled", BOOL, False, "On clients: obtain the configuration from a server.",
        note=f"{NO_AUTO}: remove it, and set encrypt, the acl block and auto_encrypt"),
    Key(HARMLESS, "auto_config.authorization", Kind.TABLE, None, "On servers: provide configuration to clients.", note=NO_AUTO),
    Key(HARMLESS, "auto_config.intro_token", STRING, "", "Token that authenticates this client to the server.", note=NO_AUTO, secret=True),
    Key(HARMLESS, "auto_config.intro_token_file", STRING, "", "File that contains auto_config.intro_token.", note=NO_AUTO),
    Key(HARMLESS, "auto_config.server_addresses", Kind.STRINGS, (), "Servers from which to request the configuration.", note=NO_AUTO,
        secret=True),
    *(Key(HARMLESS, path, Kind.STRINGS, (), "Additional DNS names or IP addresses in the client's certificate.", note=NO_AUTO)
      for path in ("auto_config.dns_sans", "auto_config.ip_sans")),
)  # fmt: skip
