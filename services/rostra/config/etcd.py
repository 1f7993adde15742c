"""Validates ``consensus_engine`` and the ``etcd`` block, for servers that keep the replicated log in etcd instead of the built-in Raft.

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start. Its ``bad_paths`` are the settings already reported as
invalid, and ``is_partial`` means that a file could not be read; both suppress follow-up messages.
"""

from ipaddress import ip_address
from typing import Final

from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.values import shown, without_scheme

PORT: Final = 2379
REQUIRED_PAIRS: Final = (("cert_file", "key_file"), ("user", "password_file"))
ONLY_RAFT: Final = (
    "bootstrap",
    "performance.raft_multiplier",
    "autopilot.cleanup_dead_servers",
    "autopilot.server_stabilization_time",
)
"""The settings that only the built-in Raft uses. With etcd, rostra manages no voters, and etcd has its own timeouts."""


def is_on_etcd(merged: Merged) -> bool:
    """Whether this process keeps the log on etcd."""
    return merged.values["consensus_engine"] == "etcd" and "consensus" in merged.values["roles"]


def resolve_etcd(merged: Merged, diagnostics: Diagnostics, *, is_admitted: bool) -> None:
    """Checks the settings in the processes that use them: the one with consensus, and on an admitted server (one with a certificate from a
    secure cluster) the one with gossip, which reads the secrets from the log."""
    given = [path for path in merged.values if path.startswith("etcd.") and merged.values[path]]
    roles = merged.values["roles"]
    if not ("consensus" in roles or (is_admitted and merged.values["server"] and "gossip" in roles)):
        return
    if merged.values["consensus_engine"] != "etcd":
        if given and "consensus_engine" not in diagnostics.bad_paths:
            diagnostics.problem(merged.origin(given[0]), f"{given[0]} requires the etcd backend: add -consensus-engine=etcd")
        return
    _resolve_endpoints(merged, diagnostics)
    prefix = merged.values["etcd.prefix"]
    if prefix and not prefix.strip("/"):
        diagnostics.problem(merged.origin("etcd.prefix"), f"etcd.prefix: {shown(prefix)} must contain a name, as in /rostra/dc1/")
    elif prefix:
        merged.derive("etcd.prefix", prefix.rstrip("/") + "/", merged.origins["etcd.prefix"])
    for names in REQUIRED_PAIRS:
        for name, other in (names, names[::-1]):
            if merged.values[f"etcd.{name}"] and not merged.values[f"etcd.{other}"]:
                diagnostics.problem(merged.origin(f"etcd.{name}"), f"etcd.{name} requires etcd.{other}")
    if merged.values["etcd.cert_file"] and not merged.values["etcd.ca_file"]:
        diagnostics.problem(merged.origin("etcd.cert_file"), "etcd.cert_file requires etcd.ca_file, which enables TLS")
    if is_admitted:
        _require_protection(merged, diagnostics)
    if unused := [path for path in ONLY_RAFT if path in merged.given]:
        diagnostics.warn(merged.origin("consensus_engine"), f"{', '.join(unused)}: no effect with the etcd backend")


def _require_protection(merged: Merged, diagnostics: Diagnostics) -> None:
    """Requires TLS and a login for every etcd endpoint that is not on loopback, because the log of a secure cluster contains the CA's
    private key."""
    values = merged.values
    remote = [endpoint for endpoint in values["etcd.endpoints"] if not _is_loopback(endpoint)]
    missing = [] if values["etcd.ca_file"] else ["etcd.ca_file for TLS"]
    if not (values["etcd.user"] or values["etcd.cert_file"]):
        missing.append("etcd.user or etcd.cert_file for authentication")
    if remote and missing:
        reason = f"a secure cluster stores all its secrets in etcd, and {shown(remote[0])} is not a loopback address"
        diagnostics.problem(merged.origin("etcd.endpoints"), f"{reason}: add {', and '.join(missing)}")


def _is_loopback(endpoint: str) -> bool:
    """Whether the endpoint is on loopback. Names other than ``localhost`` are not resolved, because they could point elsewhere later."""
    host = endpoint.rpartition(":")[0].strip("[]")
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def _resolve_endpoints(merged: Merged, diagnostics: Diagnostics) -> None:
    path = "etcd.endpoints"
    endpoints = merged.values[path]
    if not endpoints and path not in diagnostics.bad_paths and not diagnostics.is_partial:
        diagnostics.problem(
            merged.origin(path), "the etcd backend requires the addresses of the etcd members: add -etcd-endpoint=HOST:PORT"
        )
    if merged.values["etcd.ca_file"]:
        wrong, problem = "http://", "does not use TLS, but etcd.ca_file enables it: use https://"
    else:
        wrong, problem = "https://", "requires etcd.ca_file, which enables TLS"
    for endpoint in endpoints:
        if endpoint.startswith(wrong):
            diagnostics.problem(merged.origin(path), f"{path}: {shown(endpoint)} {problem}")
    merged.derive(path, tuple(dict.fromkeys(_with_port(without_scheme(each)) for each in endpoints)), merged.origins[path])


def _with_port(endpoint: str) -> str:
    """Adds etcd's port to ``host``, ``::1`` or ``[::1]`` without one."""
    if endpoint.endswith("]"):
        return f"{endpoint}:{PORT}"
    if endpoint.startswith("[") or endpoint.count(":") == 1:
        return endpoint
    return f"[{endpoint}]:{PORT}" if ":" in endpoint else f"{endpoint}:{PORT}"
