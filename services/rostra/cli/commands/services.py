"""``rostra services register`` and ``deregister``: add services to an agent or remove them, from definition files or flags."""

import json
from collections.abc import Sequence
lazy from typing import Any

from rostra.cli.flags import Namespace, Parser, add_server_flags, key_value
from rostra.cli.http_api import Api, path_of
from rostra.cli.output import print_error, print_line
from rostra.errors import BadRequest
lazy from rostra.cli.definitions import read_services


def run_deregister(arguments: Sequence[str]) -> None:
    parser = Parser(
        "services deregister",
        "Deregisters services from the agent that they were registered with. "
        "Specify the files or directories that define them, or -id for a single service.",
        arguments="[FILE...]",
    )
    add_server_flags(parser)
    parser.value("id", "The service's ID.", metavar="id")
    parser.value("node", "Remove the service from this node in the catalog. For nodes without a running agent.", metavar="name")
    options = parser.parse(arguments)
    if bool(options.id) == bool(options.arguments):
        wanted = "files or -id, not both" if options.id else "at least one file, or -id"
        raise BadRequest(f"Service deregistration requires {wanted}; see rostra services deregister -h")
    ids = [options.id]
    if options.arguments:
        ids = [service.get("ID") or service["Name"] for service in read_services(options.arguments)]
    api = Api(options)
    for service_id in ids:
        doing = f'deregistering service "{service_id}"'
        if (
            reason := _deregister_from_catalog(api, options.node, service_id, doing)
            if options.node
            else _deregister_from_agent(api, service_id, doing)
        ):
            print_error(f"Nothing was deregistered: {reason}")
        else:
            print_line(f"Deregistered service: {service_id}")


def _deregister_from_agent(api: Api, service_id: str, doing: str) -> str:
    """Deregisters a service. Returns an empty string, or the reason why nothing was removed."""
    response = api.request("PUT", path_of("agent", "service", "deregister", service_id), doing, body=b"")
    if "x-rostra-not-registered" not in response.headers:
        return ""
    return f'"{service_id}" is not registered on this node. Find its node with rostra explain SERVICE, and add -node NODE'


def _deregister_from_catalog(api: Api, node: str, service_id: str, doing: str) -> str:
    """Removes a service from a node in the catalog. Returns an empty string, or the reason why nothing was removed."""
    found = json.loads(api.request("GET", path_of("catalog", "node", node), doing).body)
    if not found or service_id.lower() not in map(str.lower, found["Services"]):
        return f'the node "{node}" has no service "{service_id}" that this token can read'
    name = found["Node"]["Node"]
    checks = api.get(path_of("health", "node", name), doing, list)
    api.put("/v1/catalog/deregister", doing, body={"Node": name, "ServiceID": service_id})
    if any((check["CheckID"], check["Status"]) == ("serfHealth", "passing") for check in checks):
        print_error(f"Warning: the agent of {name} will register the service again. To prevent that, run this command there, without -node")
    return ""


def run_register(arguments: Sequence[str]) -> None:
    parser = Parser(
        "services register",
        "Registers services with the agent. "
        "Specify the files (JSON or HCL) or directories that define them, or flags for a single service.",
        arguments="[FILE...]",
    )
    add_server_flags(parser)
    parser.value("address", "The service's address. Defaults to the node's address.", metavar="address")
    parser.value("id", "The service's ID. Defaults to its name.", metavar="id")
    parser.values("meta", "Metadata; may be repeated.", metavar="key=value", convert=key_value)
    parser.value("name", "The service's name.", metavar="name")
    parser.number("port", "The service's port.")
    parser.value("socket", "The path of the Unix socket that the service listens on.", metavar="path")
    parser.values("tag", "A tag; may be repeated.", metavar="tag")
    parser.values("tagged-address", "A tagged address; may be repeated.", metavar="tag=host:port", convert=_tagged_address)
    options = parser.parse(arguments)
    by_flags = _from_flags(options)
    if bool(by_flags) == bool(options.arguments):
        wanted = "flags or files, not both" if by_flags else "at least one file, or flags"
        raise BadRequest(f"Service registration requires {wanted}; see rostra services register -h")
    if by_flags and not options.name:
        raise BadRequest("Service registration with flags requires -name", field="name")
    services = read_services(options.arguments) if options.arguments else [by_flags]
    api = Api(options)
    for service in services:
        api.put("/v1/agent/service/register", f'registering service "{service["Name"]}"', body=service)
        print_line(f"Registered service: {service['Name']}")


def _from_flags(options: Namespace) -> dict[str, Any]:
    """Returns the registration that the flags describe, without the fields that are not set."""
    fields = {
        "ID": options.id,
        "Name": options.name,
        "Address": options.address,
        "Port": options.port,
        "SocketPath": options.socket,
        "Tags": options.tag,
        "Meta": dict(options.meta),
        "TaggedAddresses": dict(options.tagged_address),
    }
    return {name: value for name, value in fields.items() if value}


def _tagged_address(text: str) -> tuple[str, dict[str, str | int]]:
    tag, address = key_value(text)
    host, _, port = address.rpartition(":")
    is_cut = host.endswith(":") and not host.endswith("::")  # an IPv6 address without a port
    if not host or is_cut or not port.isascii() or not port.isdecimal():
        raise ValueError(f"{address!r} is not in the format host:port")
    return tag, {"Address": host.removeprefix("[").removesuffix("]"), "Port": int(port)}
