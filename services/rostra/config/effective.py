"""Prints the effective configuration: as text, one line for each setting with its origin, or as JSON. Secrets are masked."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from rostra.common.model.addresses import host_port
from rostra.common.net.listening import UNIX
from rostra.common.text.durations import format_duration
from rostra.config.key import Key, Kind, Support, Value
from rostra.config.keys import GROUPS, SETTINGS
from rostra.config.load import Loaded
from rostra.config.merged import DEFAULT
from rostra.config.settings import Settings
from rostra.hidden import SECRET_NAME, shown_url

MASK = "(hidden)"
_ORIGIN_COLUMN = 60


def as_text(loaded: Loaded) -> str:
    """Returns each setting that is supported or was set, as ``key = value  # origin``, in the groups of the help text."""
    sections = []
    for title, rows in GROUPS:
        lines = [_line(key, loaded) for key in rows if _is_shown(key, loaded)]
        if lines:
            sections.append("\n".join([f"# {title}", *lines]))
    return "\n\n".join(sections) + "\n"


def as_short_text(loaded: Loaded) -> str:
    """Returns the lines of ``as_text`` for the settings that were set, or derived from those or from the machine."""
    keys = (key for _, rows in GROUPS for key in rows if _is_shown(key, loaded))
    return "".join(f"{_line(key, loaded)}\n" for key in keys if key.path in loaded.given or not loaded.origins[key.path].endswith(DEFAULT))


def as_json(loaded: Loaded) -> str:
    """Returns the same settings as one JSON object, nested as in a configuration file."""
    return json.dumps(_document(loaded), indent=2) + "\n"


def as_debug_config(loaded: Loaded) -> str:
    """Returns the settings of ``as_json``, plus the fields that applications read from Consul's ``DebugConfig``."""
    return json.dumps(_document(loaded) | _under_consuls_names(loaded.settings))


def _document(loaded: Loaded) -> dict[str, Any]:
    document: dict[str, Any] = {}
    for path, key in SETTINGS.items():
        if _is_shown(key, loaded):
            *tables, name = path.split(".")
            table = document
            for part in tables:
                table = table.setdefault(part, {})
            table[name] = _in_file_syntax(key, loaded.values[path])
    return document


def _under_consuls_names(settings: Settings) -> dict[str, Any]:
    """Returns the fields of Consul's ``DebugConfig``, with resolved addresses. An address that only gossip's process knows is omitted.

    No name may differ from a setting's key only in case (``Datacenter``), because some JSON parsers refuse that.
    """
    addresses, ports = settings.addresses, settings.ports

    def urls(hosts: Sequence[str], port: int, schemes: Sequence[str] = ("tcp",)) -> list[str]:
        found = (host if host.startswith(UNIX) else f"{scheme}://{host_port(host, port)}" for scheme in schemes for host in hosts)
        return list(dict.fromkeys(found)) if port > 0 else []

    advertised = {"AdvertiseAddrLAN": addresses.advertise, "AdvertiseAddrWAN": addresses.advertise_wan}
    between_agents = {
        "RPCBindAddr": (addresses.bind, ports.server),
        "RPCAdvertiseAddr": (addresses.advertise, ports.server),
        "SerfBindAddrLAN": (addresses.serf_lan or addresses.bind, ports.serf_lan),
        "SerfBindAddrWAN": (addresses.serf_wan or addresses.bind, ports.serf_wan),
        "SerfAdvertiseAddrLAN": (addresses.advertise, ports.serf_lan),
        "SerfAdvertiseAddrWAN": (addresses.advertise_wan, ports.serf_wan),
    }
    return {
        "BindAddr": addresses.bind,
        **{name: address for name, address in advertised.items() if address},
        **{name: f"tcp://{host_port(host, port)}" if port > 0 else "" for name, (host, port) in between_agents.items() if host},
        "ClientAddrs": addresses.client,
        "DNSAddrs": urls(addresses.dns, ports.dns, ("tcp", "udp")),
        "DNSDomain": settings.dns.domain,
        "DNSPort": ports.dns,
        "HTTPAddrs": urls(addresses.http, ports.http),
        "HTTPPort": ports.http,
        "HTTPSAddrs": urls(addresses.https, ports.https),
        "HTTPSPort": ports.https,
        "GRPCAddrs": urls(addresses.grpc, ports.grpc),
        "GRPCPort": ports.grpc,
        "GRPCTLSAddrs": urls(addresses.grpc, ports.grpc_tls),
        "GRPCTLSPort": ports.grpc_tls,
        "SerfPortLAN": ports.serf_lan,
        "SerfPortWAN": ports.serf_wan,
        "ServerPort": ports.server,
        "ACLsEnabled": settings.acl.enabled,
        "ConnectEnabled": False,
        "DataDir": settings.server.data_dir,
        "DevMode": settings.dev,
    }


def _is_shown(key: Key, loaded: Loaded) -> bool:
    """Whether a setting is printed. An old name is printed only if a source has set it, because its default would contradict the new
    name."""
    return bool(key.path) and (key.path in loaded.given or (key.support is Support.WORKS and not key.deprecated))


def _line(key: Key, loaded: Loaded) -> str:
    setting = f"{key.path} = {json.dumps(_in_file_syntax(key, loaded.values[key.path]), ensure_ascii=False)}"
    return f"{setting:<{_ORIGIN_COLUMN}}  # {loaded.origins[key.path]}"


def _in_file_syntax(key: Key, value: Value) -> Value:
    """Returns a value in the syntax of a configuration file."""
    if key.secret:
        return MASK if value else ""
    if key.kind in (Kind.DEFINITIONS, Kind.TABLE, Kind.LIST):
        return _without_secrets(value)
    if key.kind is Kind.DURATION:
        return format_duration(value)
    if key.kind is Kind.DURATIONS:
        return {name: format_duration(seconds) for name, seconds in value.items()}
    if key.kind is Kind.ADDRESSES:
        return " ".join(value)
    if isinstance(value, Mapping):
        return dict(value)
    return list(value) if isinstance(value, tuple) else value


def _without_secrets(value: Any, name: str = "") -> Any:
    """Returns a table or list without possible credentials: masks tokens, headers, bodies, arguments, and user and query of a URL."""
    match value:
        case Mapping() if name == "header":
            return {key: [MASK] for key in value}
        case Mapping():
            return {field: _without_secrets(inner, name if SECRET_NAME.search(name) else field) for field, inner in value.items()}
        case [program, *arguments] if name == "args":
            return [program, *[MASK] * len(arguments)]
        case list() | tuple():
            return [_without_secrets(inner, name) for inner in value]
        case str() if (SECRET_NAME.search(name) or name == "handler") and value:
            return MASK
        case str() if "://" in value:
            return shown_url(value, MASK)
        case _:
            return value
