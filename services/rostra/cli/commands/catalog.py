"""``rostra catalog datacenters``, ``nodes`` and ``services``: list the contents of the catalog."""

from collections.abc import Mapping, Sequence
lazy from typing import Any

from rostra.cli.flags import Namespace, Parser, add_server_flags, key_value
from rostra.cli.http_api import Api, path_of
from rostra.cli.output import print_error, print_json, print_line, print_table, visible

SHORT_ID_LENGTH = 8

type Node = Mapping[str, Any]
TAGS_GAP = 6
"""Spaces between the longest name and the tags. Consul also trims the spaces at the very end of the list."""


def run_datacenters(arguments: Sequence[str]) -> None:
    parser = Parser("catalog datacenters", "Lists the known datacenters, nearest first.")
    add_server_flags(parser)
    parser.value("format", "json: machine-readable output.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    datacenters = Api(options).get("/v1/catalog/datacenters", "listing datacenters", list)
    if options.format == "json":
        print_json(datacenters)
    else:
        for datacenter in datacenters:
            print_line(datacenter)


def run_nodes(arguments: Sequence[str]) -> None:
    parser = Parser("catalog nodes", "Lists the nodes in the catalog of a datacenter, or those that run a service.")
    add_server_flags(parser)
    parser.switch("detailed", "Show full IDs, all addresses, and metadata.")
    parser.value("filter", "A filter expression.", metavar="expression")
    parser.value("near", "Sort by round-trip time from this node. Use _agent for the agent's node.", metavar="node")
    parser.values("node-meta", "List only nodes with this metadata; may be repeated.", metavar="key=value", convert=key_value)
    parser.value("service", "List only nodes that run this service.", metavar="name")
    parser.value("format", "json: print the API objects, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    nodes = _nodes(options)
    if options.format == "json":
        print_json(nodes)
    elif nodes:
        print_table(_detailed(nodes) if options.detailed else _brief(nodes))
    else:
        print_error("No nodes match the given query - try expanding your search.")


def _nodes(options: Namespace) -> list[Node]:
    """Returns the nodes, or with ``-service`` the node of each instance. A node with two instances is listed twice, as in Consul."""
    query: dict[str, str | Sequence[str]] = {name: value for name in ("filter", "near") if (value := getattr(options, name))}
    if options.node_meta:
        query["node-meta"] = [f"{key}:{value}" for key, value in options.node_meta]
    path = path_of("catalog", "service", options.service) if options.service else "/v1/catalog/nodes"
    nodes: list[Node] = Api(options, prints_lists=True).get(path, "listing nodes", list, query)
    return nodes


def _brief(nodes: Sequence[Node]) -> list[list[str]]:
    header = ["Node", "ID", "Address", "DC"]
    return [header, *([node["Node"], node["ID"][:SHORT_ID_LENGTH], node["Address"], node["Datacenter"]] for node in nodes)]


def _detailed(nodes: Sequence[Node]) -> list[list[str]]:
    rows = [["Node", "ID", "Address", "DC", "TaggedAddresses", "Meta"]]
    for node in nodes:
        meta = node.get("Meta", node.get("NodeMeta"))
        rows.append([node["Node"], node["ID"], node["Address"], node["Datacenter"], _pairs(node["TaggedAddresses"]), _pairs(meta)])
    return rows


def _pairs(values: Mapping[str, str] | None) -> str:
    return ", ".join(f"{name}={value}" for name, value in sorted((values or {}).items()))


def run_services(arguments: Sequence[str]) -> None:
    parser = Parser("catalog services", "Lists the services in the catalog of a datacenter, or those of one node.")
    add_server_flags(parser)
    parser.value("node", "List only the services on this node, by name or ID.", metavar="node")
    parser.values("node-meta", "List only services on nodes with this metadata; may be repeated.", metavar="key=value", convert=key_value)
    parser.switch("tags", "Also show each service's tags.")
    parser.value("format", "json: print names and tags, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    services = dict(sorted(_services(options).items()))
    if options.format == "json":
        print_json(services)
    elif not services:
        print_error("No services match the given query - try expanding your search.")
    elif options.tags:
        width = max(map(len, services)) + TAGS_GAP
        print_line("\n".join(visible(name.ljust(width) + ",".join(sorted(tags))) for name, tags in services.items()).rstrip())
    else:
        print_line("\n".join(map(visible, services)))


def _services(options: Namespace) -> Mapping[str, list[str]]:
    """Returns the tags of each service, by service name."""
    query = {"node-meta": [f"{key}:{value}" for key, value in options.node_meta]} if options.node_meta else {}
    api = Api(options, prints_lists=True)
    if not options.node:
        services: Mapping[str, list[str]] = api.get("/v1/catalog/services", "listing services", dict, query)
        return services
    node = api.get(path_of("catalog", "node", options.node), "listing services for node", dict, query)
    found: dict[str, set[str]] = {}
    for instance in (node.get("Services") or {}).values():
        found.setdefault(instance["Service"], set()).update(instance["Tags"] or ())
    return {name: sorted(tags) for name, tags in found.items()}
