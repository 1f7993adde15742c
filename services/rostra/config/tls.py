"""Validates the ``tls`` block, and derives the effective values of its sections ``https``, ``grpc`` and ``internal_rpc``. Each section
inherits from ``tls.defaults`` and from the top-level keys that Consul had before 1.12.

This module opens no files: ``rostra.agent.tls`` checks the certificates at startup.

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start. "Authority" in a name means CA.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from rostra.common.model.addresses import host_port
from rostra.common.net.listening import UNIX
from rostra.config.addresses.machine import is_local, is_unspecified
from rostra.config.cipher_suites import openssl_names
from rostra.config.key import Value
from rostra.config.keys import SETTINGS
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics

SECTIONS: Final = ("https", "grpc", "internal_rpc")
LEGACY_KEYS: Final[Mapping[tuple[str, str], str]] = {
    ("https", "verify_incoming"): "verify_incoming_https",
    ("internal_rpc", "verify_incoming"): "verify_incoming_rpc",
}
"""Older keys that apply to one section. The other older keys have the same name as the key of the section."""
FILES: Final = ("ca_file", "ca_path", "cert_file", "key_file")
VERIFY_KEYS: Final = ("verify_incoming", "verify_outgoing", "verify_server_hostname")
LEGACY_VERSIONS: Final = {"tls10": "tlsv1_0", "tls11": "tlsv1_1", "tls12": "tlsv1_2", "tls13": "tlsv1_3"}
INTERNAL_RPC: Final = "internal_rpc"
RENEWS_ITSELF: Final = f"tls.{INTERNAL_RPC}.renews_itself"
VERIFIES_NAMES: Final = f"tls.{INTERNAL_RPC}.verify_server_hostname"
WITH_AUTHORITY: Final = "CA configured"
"""The origin of values that follow from a CA."""


def resolve_tls(merged: Merged, diagnostics: Diagnostics, *, renews_itself: bool) -> None:
    """Decides the effective values of every section. ``renews_itself`` is whether the node gets its certificate from the cluster. Must run
    after ``resolve_addresses``."""
    if renews_itself:
        _share_node_certificate(merged)
    elif merged.values["tls.grpc.use_auto_cert"]:
        advice = "tls.grpc.use_auto_cert is used only in a secure cluster, or with auto_encrypt.tls"
        diagnostics.warn(merged.origin("tls.grpc.use_auto_cert"), advice)
    for section in SECTIONS:
        _inherit(merged, section)
        _check_files(merged, section, diagnostics)
        _resolve_protocol(merged, section, diagnostics)
    # If one of these settings is invalid, its error message already says what is missing.
    if diagnostics.bad_paths.isdisjoint(("auto_encrypt.tls", "auto_config.enabled")):
        _resolve_agents(merged, diagnostics)
    _verify_names_by_default(merged, diagnostics)
    _resolve_older_keys(merged, diagnostics)
    for section in ("https", "grpc"):
        _check_clients(merged, section, diagnostics)
    _check_ports(merged, diagnostics)
    _check_use_in_checks(merged, diagnostics)


def _share_node_certificate(merged: Merged) -> None:
    """Gives the node's certificate to each client-facing port that requests TLS and has no certificate of its own."""
    values = merged.values
    wants_tls = {"https": values["ports.https"] > 0 or values["ports.dns_tls"] > 0, "grpc": values["tls.grpc.use_auto_cert"]}
    for section in wants_tls:
        if wants_tls[section] and not any(values[f"{prefix}cert_file"] for prefix in (f"tls.{section}.", "tls.defaults.", "")):
            for name in ("cert_file", "key_file"):
                merged.derive(f"tls.{section}.{name}", values[f"tls.{INTERNAL_RPC}.{name}"], merged.origins[f"tls.{INTERNAL_RPC}.{name}"])
                merged.given.add(f"tls.{section}.{name}")


def renewed_sections(merged: Merged, *, renews_itself: bool) -> dict[str, Value]:
    """Marks the sections that have the node's own certificate, so that they follow its renewals. Must run after ``resolve_public_grpc``,
    which may give the certificate of HTTPS to the gRPC port."""
    own = merged.values[f"tls.{INTERNAL_RPC}.cert_file"]
    return {f"tls.{each}.renews_itself": True for each in SECTIONS if renews_itself and merged.values[f"tls.{each}.cert_file"] == own}


def _inherit(merged: Merged, section: str) -> None:
    for path in [path for path in SETTINGS if path.startswith(f"tls.{section}.")]:
        source = _source(merged, section, path.rpartition(".")[2])
        if source:
            merged.derive(path, merged.values[source], merged.origins[source])
    if f"tls.{section}.cert_file" in merged.given and not merged.values[f"tls.{section}.cert_file"]:
        # An explicitly empty certificate means no TLS for this listener, whatever the defaults are. A verify_* setting keeps the CAs.
        keeps_authorities = section == INTERNAL_RPC and _verify_settings(merged, section)
        _clear(merged, section, ("key_file",) if keeps_authorities else FILES, merged.origins[f"tls.{section}.cert_file"])


def _clear(merged: Merged, section: str, names: Sequence[str], origin: str) -> None:
    for name in names:
        merged.derive(f"tls.{section}.{name}", "", origin)


def _verify_settings(merged: Merged, section: str) -> list[str]:
    """Returns the paths of the ``verify_*`` settings that are enabled for this section."""
    return [source for name in VERIFY_KEYS if (source := _source(merged, section, name)) and merged.values[source]]


def _has_authority(merged: Merged, section: str) -> bool:
    return bool(merged.values[f"tls.{section}.ca_file"] or merged.values[f"tls.{section}.ca_path"])


def _source(merged: Merged, section: str, name: str) -> str:
    """Returns the path that provides the value for a key of a section; empty if no source has set one."""
    candidates = (f"tls.{section}.{name}", f"tls.defaults.{name}", LEGACY_KEYS.get((section, name), ""), name)
    return next((path for path in candidates if path in merged.given), "")


def _has_listener_for_agents(merged: Merged) -> bool:
    return "consensus" in merged.values["roles"] or bool(merged.values["grpc_addr"])


def _check_files(merged: Merged, section: str, diagnostics: Diagnostics) -> None:
    for name, other in (("cert_file", "key_file"), ("key_file", "cert_file")):
        if merged.values[f"tls.{section}.{name}"] and not merged.values[f"tls.{section}.{other}"]:
            diagnostics.problem(merged.origin(_source(merged, section, name)), f"tls.{section}.{name} requires {other}")


def _resolve_protocol(merged: Merged, section: str, diagnostics: Diagnostics) -> None:
    """Decides the minimum TLS version, and checks the cipher suites."""
    path = f"tls.{section}.tls_min_version"
    version = LEGACY_VERSIONS.get(merged.values[path], merged.values[path])
    if version in ("tlsv1_0", "tlsv1_1"):
        source = _source(merged, section, "tls_min_version")
        diagnostics.warn(merged.origin(source), f"{source}: the minimum version that this agent supports is TLS 1.2")
    merged.derive(path, version if version in ("tls_auto", "tlsv1_3") else "tlsv1_2", merged.origins[path])
    try:
        openssl_names(merged.values[f"tls.{section}.tls_cipher_suites"])
    except ValueError as error:
        source = _source(merged, section, "tls_cipher_suites")
        diagnostics.problem(merged.origin(source), f"{source}: {error}")


def _resolve_agents(merged: Merged, diagnostics: Diagnostics) -> None:
    """Chooses between mutual TLS, server-only TLS and plaintext for connections between agents. A ``verify_*`` setting never results in
    plaintext."""
    values, verify_settings = merged.values, _verify_settings(merged, INTERNAL_RPC)
    has_certificate, has_authority = bool(values["tls.internal_rpc.cert_file"]), _has_authority(merged, INTERNAL_RPC)
    has_listener = _has_listener_for_agents(merged)
    if has_authority and not has_certificate and not has_listener:
        merged.derive("tls.internal_rpc.verify_incoming", False, "no listener for other agents")
        # so that the printed configuration has the same effect when it is loaded again
        if not _source(merged, INTERNAL_RPC, "verify_outgoing").startswith("tls."):
            merged.derive("tls.internal_rpc.verify_outgoing", True, WITH_AUTHORITY)
            merged.given.add("tls.internal_rpc.verify_outgoing")
    elif has_authority and has_certificate:
        if not _source(merged, INTERNAL_RPC, "verify_incoming"):
            merged.derive("tls.internal_rpc.verify_incoming", True, "certificate configured")
    else:
        needed = (("ca_file (or ca_path)", has_authority), ("cert_file and key_file", has_certificate or not has_listener))
        missing = ", ".join(name for name, is_there in needed if not is_there)
        files = [_source(merged, INTERNAL_RPC, name) for name in FILES if values[f"tls.internal_rpc.{name}"]]
        for source in verify_settings or [source for source in files[:1] if source.startswith("tls.internal_rpc.")]:
            diagnostics.problem(merged.origin(source), f"{source} requires TLS between agents: add {missing} to tls.internal_rpc")
        if files:
            diagnostics.warn(
                merged.origin(files[0]), f"connections between agents do not use TLS: to enable it, add {missing} to tls.defaults"
            )
        _clear(merged, INTERNAL_RPC, FILES, "incomplete" if files else "default")
        values["tls.internal_rpc.verify_incoming"] = False
    if _has_chosen_names(merged) and values[VERIFIES_NAMES] and not values["datacenter"]:
        diagnostics.problem(
            "-datacenter", "verify_server_hostname verifies names that contain the datacenter: set the datacenter for this process too"
        )


def _has_chosen_names(merged: Merged) -> bool:
    return bool(_source(merged, INTERNAL_RPC, "verify_server_hostname"))


def _verify_names_by_default(merged: Merged, diagnostics: Diagnostics) -> None:
    if _has_chosen_names(merged):
        return
    if not _has_authority(merged, INTERNAL_RPC):
        merged.derive(VERIFIES_NAMES, False, "default")
        return
    merged.derive(VERIFIES_NAMES, True, WITH_AUTHORITY)
    diagnostics.note("Servers need a certificate for server.DATACENTER.DOMAIN. To accept any name, set verify_server_hostname = false.")


def _resolve_older_keys(merged: Merged, diagnostics: Diagnostics) -> None:
    """An older key that requires client certificates for one section overrides ``tls.defaults``, if the section can verify them."""
    values = merged.values
    for (section, name), older in LEGACY_KEYS.items():
        path = f"tls.{section}.{name}"
        if values[older] and path not in merged.given and values[f"tls.{section}.cert_file"] and _has_authority(merged, section):
            merged.derive(path, True, merged.origins[older])
    source = _source(merged, "https", "verify_incoming")
    if source == "verify_incoming_https" and not values[source] and values["verify_incoming"] and values["ports.https"] > 0:
        effect = "unlike in Consul 1.8, HTTPS accepts clients without a certificate"
        diagnostics.warn(merged.origin(source), f"{source} = false overrides verify_incoming: {effect}")


def _check_clients(merged: Merged, section: str, diagnostics: Diagnostics) -> None:
    """Reports ``verify_incoming`` for a section that cannot verify clients. Without a certificate, HTTPS stays closed, but the gRPC port
    would be plaintext."""
    source = _source(merged, section, "verify_incoming")
    if not source or not merged.values[source]:
        return
    origin = merged.origin(source)
    if merged.values[f"tls.{section}.cert_file"]:
        if not _has_authority(merged, section):
            diagnostics.problem(origin, f"tls.{section}.verify_incoming requires ca_file or ca_path to verify client certificates")
    elif source in ("tls.defaults.verify_incoming", "verify_incoming"):
        merged.derive(f"tls.{section}.verify_incoming", False, "no certificate")
    elif section == "grpc" and merged.values["ports.grpc"] > 0:
        diagnostics.problem(origin, f"{source} requires TLS: add cert_file and key_file to tls.grpc, or set ports.grpc = -1")
    else:
        diagnostics.ignore(origin, f"{source} has no effect: without cert_file and key_file, the port for tls.{section} is disabled")


def _check_use_in_checks(merged: Merged, diagnostics: Diagnostics) -> None:
    path = "enable_agent_tls_for_checks"
    if merged.values[path] and not (_has_authority(merged, INTERNAL_RPC) or merged.values["tls.https.cert_file"]):
        diagnostics.ignore(merged.origin(path), f"{path} has no effect: the agent has neither a certificate nor a CA")
        merged.derive(path, False, "no certificate")
    if merged.values["server_name"] and not merged.values[path]:
        diagnostics.ignore(
            merged.origin("server_name"), f"server_name has no effect without {path}: it does not change the names in a certificate"
        )


def _check_ports(merged: Merged, diagnostics: Diagnostics) -> None:
    for path, role in (("ports.https", "gateway"), ("ports.dns_tls", "dns")):
        if merged.values[path] > 0 and role in merged.values["roles"] and not merged.values["tls.https.cert_file"]:
            diagnostics.warn(merged.origin(path), f"{path}: the port is disabled, because it has no certificate: add tls.https.cert_file "
                             "and key_file")  # fmt: skip
            merged.derive(path, -1, "no certificate")


def warn_of_plaintext(merged: Merged, diagnostics: Diagnostics) -> None:
    """Warns of each listener that other machines can reach without TLS. Must run after ``resolve_access``."""
    for listener, path, address, danger in _plaintext_listeners(merged):
        host = address.rpartition(":")[0].strip("[]")
        if not is_local(host) or is_unspecified(host):
            diagnostics.warn(merged.origin(path), f"the {listener} at {address} is {danger}")
    if (
        _has_listener_for_agents(merged)
        and merged.values["tls.internal_rpc.cert_file"]
        and not merged.values["tls.internal_rpc.verify_incoming"]
    ):
        source = _source(merged, INTERNAL_RPC, "verify_incoming")
        diagnostics.warn(merged.origin(source), "the server port and -grpc-addr accept clients without a certificate: anyone who "
                      "can connect to them has full control of this node")  # fmt: skip


def check_grpc_protocol(merged: Merged, diagnostics: Diagnostics) -> None:
    """gRPC has one list of cipher suites for a process, so the stricter section decides for both. Must run after
    ``resolve_public_grpc``."""
    values = merged.values
    if diagnostics.problems or not (values["tls.grpc.cert_file"] and _has_authority(merged, INTERNAL_RPC)):
        return
    for name in ("tls_min_version", "tls_cipher_suites"):
        if len({values[f"tls.{section}.{name}"].replace("tls_auto", "tlsv1_2") for section in ("grpc", INTERNAL_RPC)}) > 1:
            diagnostics.warn(f"tls.grpc.{name}", f"differs from tls.internal_rpc.{name}: both ports accept only what both settings permit")


def _plaintext_listeners(merged: Merged) -> Iterator[tuple[str, str, str, str]]:
    """Yields the name of a listener, the path of its address setting, ``HOST:PORT``, and what is wrong with it."""
    values = merged.values
    has_agents_tls = bool(values["tls.internal_rpc.cert_file"])
    needs_token = values["acl.enabled"] and values["acl.default_policy"] == "deny" and not values["acl.report_only"]

    def danger(exposure: str) -> str:
        if needs_token:
            return "not encrypted: anyone who can read its traffic can obtain the tokens that clients send"
        return f"neither encrypted nor authenticated: anyone who can connect to it {exposure}"

    if values["grpc_addr"] and not has_agents_tls:  # access control does not cover consensus and gossip there
        full_control = "neither encrypted nor authenticated: anyone who can connect to it has full control of this node"
        yield "port for other roles", "grpc_addr", values["grpc_addr"], full_control
    if "consensus" in values["roles"] and not has_agents_tls:
        address = host_port(values["bind_addr"], values["ports.server"])
        yield "server port", "bind_addr", address, danger("can write to the catalog and take part in Raft")
    if "gateway" in values["roles"]:
        for listener, name, is_secure in (("HTTP port", "http", False), ("gRPC port", "grpc", bool(values["tls.grpc.cert_file"]))):
            hosts = [host for host in values[f"addresses.{name}"] if not host.startswith(UNIX)]
            for host in hosts if values[f"ports.{name}"] > 0 and not is_secure else ():
                path = f"addresses.{name}" if f"addresses.{name}" in merged.given else "client_addr"
                yield listener, path, host_port(host, values[f"ports.{name}"]), danger("can read and write the catalog")
