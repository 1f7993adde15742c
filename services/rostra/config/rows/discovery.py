"""The settings for service discovery (services, checks, containers, pods), DNS and blocking queries, as rows of the settings table.

The positional arguments of a ``Key`` are its support, path, type, default and help text. ``field`` is its path in ``Settings``, and
``zero`` the value that 0 and negative values stand for. ``HARMLESS`` marks a Consul setting that is accepted but has no effect.
"""

from collections.abc import Iterator
from typing import Any, get_args

from msgspec import Struct

from rostra.common.dns_config import DnsConfig
from rostra.config.key import Key, Kind, Support

WORKS, HARMLESS, REFUSED = Support.WORKS, Support.HARMLESS, Support.REFUSED
STRING, BOOL, INT, DURATION, STRINGS = Kind.STRING, Kind.BOOL, Kind.INT, Kind.DURATION, Kind.STRINGS

OWN_CACHE = "responses always come from the agent's local cache, which the servers keep up to date"
STREAMS = "streaming is always enabled"

KIND_OF_TYPE: dict[object, Kind] = {str: STRING, bool: BOOL, int: INT, float: DURATION, dict[str, float]: Kind.DURATIONS}


def _dns_rows(defaults: object, prefix: str = "") -> Iterator[Key]:
    """Yields a row for each field of ``DnsConfig``, or of one of its groups."""
    for name, annotation in type(defaults).__annotations__.items():
        if isinstance(default := getattr(defaults, name), Struct):
            yield from _dns_rows(default, f"{name}.")
            continue
        value_type, given = get_args(annotation)
        options: dict[str, Any] = {"path": f"dns_config.{prefix}{name.removesuffix('_s')}", **dict(given)}
        options["kind"] = KIND_OF_TYPE.get(value_type) or Kind(options["kind"])
        yield Key(WORKS, default=default, field=f"dns.{prefix}{name}", **options)


DISCOVERY = (
    Key(WORKS, "service", Kind.DEFINITIONS, (), "A service to register on this node.", field="discovery.services", reloadable=True),
    Key(WORKS, "services", Kind.DEFINITIONS, (), "Services to register on this node.", field="discovery.services", reloadable=True),
    Key(WORKS, "check", Kind.DEFINITIONS, (), "A health check to register on this node.", field="discovery.checks", reloadable=True),
    Key(WORKS, "checks", Kind.DEFINITIONS, (), "Health checks to register on this node.", field="discovery.checks", reloadable=True),
    Key(WORKS, "enable_script_checks", BOOL, False, "Run script checks from all sources, including the API.",
        flags=("enable-script-checks",), field="discovery.enable_script_checks"),
    Key(WORKS, "enable_local_script_checks", BOOL, False, "Run script checks from configuration files only.",
        flags=("enable-local-script-checks",), field="discovery.enable_local_script_checks"),
    Key(WORKS, "check_update_interval", DURATION, 300.0, "Delay before a check is synced to the catalog if only its output has changed.",
        field="discovery.check_update_interval_s", zero=0.0),
    Key(WORKS, "check_output_max_size", INT, 4096, "Maximum stored check output, in bytes; at most 65536.",
        flags=("check_output_max_size",), field="discovery.check_output_max_size", minimum=1),
    Key(WORKS, "discard_check_output", BOOL, False, "Do not store the output of checks.", field="discovery.discard_check_output",
        reloadable=True),
    Key(WORKS, "containers.enabled", BOOL, False,
        "Register this machine's containers as services, based on their labels. DOCKER_HOST selects the container engine.",
        flags=("containers",), field="containers.enabled"),
    Key(WORKS, "containers.all", BOOL, False, "Also register containers without labels, if they publish a port.", field="containers.all"),
    Key(WORKS, "containers.network", STRING, "", "Register each container with its address in this network and its container ports.",
        field="containers.network"),
    Key(WORKS, "containers.meta_variables", STRINGS, (),
        "Container environment variables to copy to the service metadata, such as REGION for SERVICE_REGION.",
        field="containers.meta_variables"),
    Key(WORKS, "containers.token", Kind.SECRET, "",
        "ACL token used to register containers. Defaults to the token for services in configuration files.", field="containers.token",
        secret=True),
    Key(WORKS, "discovery_max_stale", DURATION, 0.0,
        "Serve catalog and health reads that specify no consistency mode as stale reads, unless the data is older than this; "
        "0 disables it.", field="queries.discovery_max_stale_s", minimum=0),
    Key(WORKS, "watches", Kind.LIST, (), "Commands to run, or URLs to call, when a key, a service, a check or a node changes.",
        reloadable=True),
)  # fmt: skip

DNS = (
    *_dns_rows(DnsConfig()),
    Key(HARMLESS, "dns_config.use_cache", BOOL, False, "Serve responses from a cache.", note=OWN_CACHE),
    Key(HARMLESS, "dns_config.cache_max_age", DURATION, 0.0, "Maximum age of a cached response.", note=OWN_CACHE),
    Key(HARMLESS, "dns_config.prefer_namespace", BOOL, False, "Interpret an unqualified middle label as a namespace.",
        note="a Consul Enterprise feature"),
)  # fmt: skip

KUBERNETES = (
    Key(WORKS, "kubernetes.enabled", BOOL, False,
        "Register this machine's endpoints of Kubernetes Services that have the label rostra-sync=true.", flags=("kubernetes",),
        field="kubernetes.enabled"),
    Key(WORKS, "kubernetes.node", STRING, "", "Name of this machine in Kubernetes. Defaults to the node name.", field="kubernetes.node"),
    Key(WORKS, "kubernetes.token", Kind.SECRET, "",
        "ACL token used to register Kubernetes endpoints. Defaults to the token for services in configuration files.",
        field="kubernetes.token", secret=True),
    Key(WORKS, "kubernetes.kubeconfig", STRING, "",
        "Path to the kubeconfig file; by default ~/.kube/config, or the pod's service account if that file is missing.",
        field="kubernetes.kubeconfig"),
    Key(WORKS, "kubernetes.stateful_set", STRING, "", "NAMESPACE/NAME of this server's StatefulSet. On SIGTERM, the server leaves the "
        "cluster if a scale-down removes its pod. The node must have the pod's name.", field="kubernetes.stateful_set"),
)  # fmt: skip

EXTERNAL_CHECKS = (
    Key(WORKS, "external_checks.enabled", BOOL, False, "Run a share of the health checks of external nodes (nodes without an agent).",
        field="external_checks.enabled"),
    Key(WORKS, "external_checks.allow", Kind.NETWORKS, (),
        "Networks that external checks may connect to; required. Loopback and link-local addresses need an entry inside their own range.",
        field="external_checks.allow"),
    Key(WORKS, "external_checks.group", STRING, "",
        "Check only nodes whose external-group metadata has this value. By default, check only nodes without that metadata.",
        field="external_checks.group"),
    Key(WORKS, "external_checks.token", Kind.SECRET, "",
        "ACL token used to read external nodes and write check results. Defaults to the token for services in configuration files.",
        field="external_checks.token", secret=True),
)  # fmt: skip

AGENTLESS = (
    Key(WORKS, "agentless.client_address", STRING, "",
        "How a gateway replica determines a client's address: peer, or a header such as X-Forwarded-For. "
        "Each address gets its own virtual node; by default all clients share one.", field="agentless.client_address"),
    Key(WORKS, "agentless.max_instances", INT, 10_000, "On servers: maximum service instances registered through gateway replicas; 0 "
        "disables such registrations.", field="agentless.max_instances", minimum=0),
    Key(WORKS, "agentless.max_nodes", INT, 10_000, "On servers: maximum number of virtual nodes; 0 disables them.",
        field="agentless.max_nodes", minimum=0),
)  # fmt: skip

QUERIES = (
    Key(WORKS, "default_query_time", DURATION, 300.0, "Default wait time for blocking queries.",
        flags=("default-query-time",), field="queries.default_query_time_s", minimum=0.001),
    Key(WORKS, "max_query_time", DURATION, 600.0, "Maximum wait time for blocking queries.", flags=("max-query-time",),
        field="queries.max_query_time_s", minimum=0.001),
    Key(HARMLESS, "use_streaming_backend", BOOL, True, "Use streaming for blocking queries.", note=STREAMS),
    Key(HARMLESS, "rpc.enable_streaming", BOOL, True, "Enable streaming on servers.", note=STREAMS),
    Key(HARMLESS, "cache.entry_fetch_rate", Kind.FLOAT, None, "Maximum fetches per second for one cache entry.", note=OWN_CACHE),
    Key(HARMLESS, "cache.entry_fetch_max_burst", INT, 2, "Maximum burst of fetches for one cache entry.", note=OWN_CACHE),
)  # fmt: skip
