"""Validates and normalizes the ``Proxy`` field of a service (https://developer.hashicorp.com/consul/docs/reference/proxy/connect-proxy). No
I/O.

rostra has no service mesh, so nothing acts on this field. It is stored as JSON text, because applications compare what they read with what
they wrote.

Documented fields get the API's spelling and must have the right type, because one wrong type would make a whole list unreadable for typed
clients. Other fields, and everything below ``Config`` and ``Arguments``, stay as they were written.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from rostra.common.model.catalog import Service
from rostra.errors import BadRequest

CONNECT_PROXY: Final = "connect-proxy"
NO_SIDECAR: Final = "rostra has no service mesh, so no sidecar would run: remove it, and let clients connect directly to the service"
MAX_DEPTH: Final = 32

_MESH_GATEWAY: Final = {"Mode": str}
_UPSTREAM: Final = {
    "DestinationType": str, "DestinationNamespace": str, "DestinationPartition": str, "DestinationPeer": str, "DestinationName": str,
    "Datacenter": str, "LocalBindAddress": str, "LocalBindPort": int, "LocalBindSocketPath": str, "LocalBindSocketMode": str,
    "Config": dict, "MeshGateway": _MESH_GATEWAY, "CentrallyConfigured": bool,
}  # fmt: skip
_PATH: Final = {"ListenerPort": int, "Path": str, "LocalPathPort": int, "Protocol": str, "ParsedFromCheck": bool}
_PROXY: Final = {
    "DestinationServiceName": str, "DestinationServiceID": str, "LocalServiceAddress": str, "LocalServicePort": int,
    "LocalServiceSocketPath": str, "Mode": str, "MutualTLSMode": str, "Config": dict, "Upstreams": [_UPSTREAM],
    "TransparentProxy": {"OutboundListenerPort": int, "DialedDirectly": bool},
    "MeshGateway": _MESH_GATEWAY,
    "Expose": {"Checks": bool, "Paths": [_PATH]},
    "EnvoyExtensions": [{"Name": str, "Required": bool, "Arguments": dict, "ConsulVersion": str, "EnvoyVersion": str}],
    "AccessLogs": {"Enabled": bool, "DisableListenerLogs": bool, "Type": str, "Path": str, "JSONFormat": str, "TextFormat": str},
}  # fmt: skip
"""The schema of the documented fields. A dictionary describes an object with these fields, and a list describes any number of such
objects."""
_EXPECTED: Final = {str: "a string", int: "a whole number from 0 to 65535", bool: "true or false", dict: "an object"}


def proxy_text(written: object) -> str:
    """Returns the JSON text to store for a ``Proxy`` that was parsed from JSON or HCL, or an empty string if no field has a value. Raises
    ``BadRequest``, which names the field."""
    _check_depth(written, MAX_DEPTH)
    fields = _object(written, _PROXY, "Proxy")
    return msgspec.json.encode(fields, order="sorted").decode() if fields else ""


def checked_proxy(text: str) -> str:
    """Parses JSON text, and returns its normalized form (see ``proxy_text``)."""
    try:
        return proxy_text(msgspec.json.decode(text)) if text else ""
    except msgspec.DecodeError, RecursionError:
        raise BadRequest("Proxy is not valid JSON", field="Proxy") from None


def proxy_fields(service: Service) -> dict[str, Any]:
    """Returns the fields as reads show them, with the empty values that Consul adds."""
    fields: dict[str, Any] = {"MeshGateway": {}, "Expose": {}, **(msgspec.json.decode(service.proxy) if service.proxy else {})}
    if "Upstreams" in fields:
        fields["Upstreams"] = [{"DestinationType": "", "MeshGateway": {}, **each} for each in fields["Upstreams"]]
    return fields


def with_upstream_types(service: Service) -> Service:
    """Returns the service as an agent stores it: an upstream without a type gets the type ``service``."""
    if not service.proxy:
        return service
    fields = proxy_fields(service)
    for upstream in fields.get("Upstreams", ()):
        upstream["DestinationType"] = upstream["DestinationType"] or "service"
    return replace(service, proxy=proxy_text(fields))


def documented_fields(fields: Any, known: Any = _PROXY) -> Any:
    """Returns only the documented fields of a ``Proxy``. They must already have the API's spelling."""
    if isinstance(known, dict) and isinstance(fields, dict):
        return {name: documented_fields(value, known[name]) for name, value in fields.items() if name in known}
    return [documented_fields(each, known[0]) for each in fields] if isinstance(known, list) and isinstance(fields, list) else fields


def destination_of(service: Service) -> str:
    """Returns the name of the service for which this one is a proxy, or an empty string if there is none."""
    return str(proxy_fields(service).get("DestinationServiceName", "")) if service.kind == CONNECT_PROXY else ""


def _check_depth(value: object, left: int) -> None:
    if isinstance(value, dict | list):
        if not left:
            raise BadRequest(f"Proxy is nested deeper than {MAX_DEPTH} levels", field="Proxy")
        for item in value.values() if isinstance(value, dict) else value:
            _check_depth(item, left - 1)


def _object(written: object, known: Mapping[str, Any], path: str) -> dict[str, Any]:
    if not isinstance(written, dict):
        raise BadRequest(f"{path} must be an object", field=path)
    names, found = {name.lower(): name for name in known}, {}
    for key, item in written.items():
        name = names.get(key.lower().replace("_", ""))
        if name is None:
            found[key] = item
        elif item is not None and (value := _value(item, known[name], f"{path}.{name}")):
            found[name] = value
    return found


def _value(written: object, kind: Any, path: str) -> object:
    if isinstance(kind, dict):
        return _object(written, kind, path)
    if isinstance(kind, list):
        items = written if isinstance(written, list) else [written]  # a single HCL block
        return [_object({} if item is None else item, kind[0], f"{path}[{number}]") for number, item in enumerate(items)]
    if type(written) is not kind or (isinstance(written, int) and not 0 <= written <= 65535):
        raise BadRequest(f"{path} must be {_EXPECTED[kind]}", field=path)
    return written
