"""``rostra query``: manages and runs prepared queries, through ``/v1/query`` (https://developer.hashicorp.com/consul/api-docs/query)."""

import json
import re
from collections.abc import Sequence
from typing import Any, Final

from rostra.cli import exits
from rostra.cli.files import json_of, text_of
from rostra.cli.flags import Namespace, Parser, add_server_flags, did_you_mean
from rostra.cli.http_api import NOT_FOUND, OK, Api, path_of
from rostra.cli.output import print_error, print_json, print_line, print_table
from rostra.common.model.address_parsing import plain_address
from rostra.errors import BadRequest, NotFound

PATH: Final = path_of("query")
ID_PATTERN: Final = r"(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"

type Query = dict[str, Any]


def run_list(arguments: Sequence[str]) -> None:
    parser = _parser("list", "Lists the prepared queries. A name that ends in * is a template: it matches all names with that prefix.")
    _add_format(parser)
    options = parser.parse(arguments)
    queries = sorted(_all(Api(options, prints_lists=True)), key=lambda query: (query["Name"], query["ID"]))
    if options.format == "json":
        print_json(queries)
    elif not queries:
        print_error("No prepared queries found.")
    else:
        print_table([("Name", "Service", "Failover", "ID"), *map(_cells, queries)])


def run_read(arguments: Sequence[str]) -> None:
    parser = _parser("read", "Shows the definition of a prepared query as JSON. query update accepts this output.", "QUERY")
    options = parser.parse(arguments)
    (name,) = _arguments(options, "the name or ID of a query")
    print_json(_find(Api(options), name))


def run_create(arguments: Sequence[str]) -> None:
    parser = _parser(
        "create",
        """
        Creates a prepared query. Its definition is JSON, as over HTTP: @FILE, - for standard input, or the JSON itself.

            rostra query create '{"Name": "web", "Service": {"Service": "web", "Failover": {"NearestN": 2}}}'
        """,
        "DEFINITION",
    )
    options = parser.parse(arguments)
    (text,) = _arguments(options, "the definition")
    definition = _definition(text)
    response = Api(options).request("POST", PATH, "creating the query", body=json.dumps(definition).encode())
    print_line(f"Created query: {json.loads(response.body)['ID']}")


def run_update(arguments: Sequence[str]) -> None:
    parser = _parser(
        "update",
        """
        Replaces the whole definition of a prepared query: @FILE, - for standard input, or the JSON itself.

            rostra query read web > web.json

            rostra query update web @web.json
        """,
        "QUERY DEFINITION",
    )
    options = parser.parse(arguments)
    name, text = _arguments(options, "the name or ID of a query", "the definition")
    definition, api = _definition(text), Api(options)
    query_id = _id_of(api, name)
    api.put(path_of("query", query_id), f'updating query "{name}"', body=definition)
    print_line(f"Updated query: {query_id}")


def run_delete(arguments: Sequence[str]) -> None:
    parser = _parser("delete", "Deletes a prepared query.", "QUERY")
    options = parser.parse(arguments)
    (name,) = _arguments(options, "the name or ID of a query")
    api = Api(options)
    query_id = _id_of(api, name)
    api.change("DELETE", path_of("query", query_id), f'deleting query "{name}"')
    print_line(f"Deleted query: {query_id}")


def run_execute(arguments: Sequence[str]) -> int:
    parser = _parser(
        "execute",
        "Lists the healthy instances that a prepared query finds in this datacenter, or in the first failover datacenter that has any. "
        "The exit code is 2 if it finds none.",
        "QUERY",
    )
    parser.value("near", "Sort by the distance from this node; _agent is the agent's node.", metavar="node")
    parser.unsigned("limit", "Maximum number of instances to list.")
    _add_format(parser)
    options = parser.parse(arguments)
    (name,) = _arguments(options, "the name or ID of a query")
    parameters = {"near": options.near, "limit": str(options.limit or "")}
    found = _query_action(Api(options, prints_lists=True), name, "execute", {key: value for key, value in parameters.items() if value})
    instances = found["Nodes"] or []
    if options.format == "json":
        print_json(found)
    elif instances:
        print_table([("Instance", "Node", "Address", "DC"), *(_instance_cells(each) for each in instances)])
    else:
        print_error(f'The query found no healthy instance of the service "{found["Service"]}".')
    return exits.OK if instances else exits.NO_MATCH


def run_explain(arguments: Sequence[str]) -> None:
    parser = _parser("explain", "Shows the prepared query that matches a name, as JSON, with its template filled in.", "NAME")
    options = parser.parse(arguments)
    (name,) = _arguments(options, "a name")
    print_json(_query_action(Api(options), name, "explain", {})["Query"])


def _parser(verb: str, description: str, arguments: str = "") -> Parser:
    parser = Parser(f"query {verb}", description, arguments=arguments, arguments_max=len(arguments.split()))
    add_server_flags(parser)
    return parser


def _add_format(parser: Parser) -> None:
    parser.value("format", "Output format; json is the API response.", default="pretty", metavar="format", choices=("pretty", "json"))


def _arguments(options: Namespace, *names: str) -> list[str]:
    """Returns the positional arguments, which are all required. ``names`` describes each for the error message."""
    found: list[str] = options.arguments
    for name, text in zip(names, [*found, *[""] * len(names)], strict=False):
        if not text:
            raise BadRequest(f"Error! Missing argument: {name}")
    return found


def _definition(text: str) -> Query:
    try:
        definition = json_of(text_of(text, "the definition"))
    except ValueError as error:
        raise BadRequest(f"Error! The definition is not valid JSON: {error}; to read a file, write @FILE") from None
    if not isinstance(definition, dict):
        raise BadRequest("Error! The definition is no JSON object")
    return definition


def _all(api: Api) -> list[Query]:
    found: list[Query] = api.get(PATH, "listing queries", list)
    return found


def _id_of(api: Api, name: str) -> str:
    return name if re.fullmatch(ID_PATTERN, name) else str(_find(api, name)["ID"])


def _find(api: Api, name: str) -> Query:
    """Returns the query with this ID or name. Names are case-insensitive."""
    queries = _all(api)
    for query in queries:
        if name == query["ID"] or name.lower() == query["Name"].lower():
            return query
    raise NotFound(f'There is no prepared query "{name}"{did_you_mean(name, [query["Name"] for query in queries])}')


def _query_action(api: Api, name: str, verb: str, parameters: dict[str, str]) -> Query:
    response = api.request("GET", path_of("query", name, verb), f'requesting query "{name}"', parameters, accepted=(OK, NOT_FOUND))
    if response.status == NOT_FOUND:
        raise NotFound(f'There is no prepared query for the name "{name}"')
    found: Query = json.loads(response.body)
    return found


def _cells(query: Query) -> tuple[str, ...]:
    failover = query["Service"]["Failover"]
    nearest = [f"{failover['NearestN']} nearest"] if failover["NearestN"] else []
    targets = [each.get("Datacenter") or each.get("Peer", "") for each in failover.get("Targets") or ()]
    where = ", ".join([*nearest, *(failover["Datacenters"] or []), *targets])
    return query["Name"] + ("*" if query["Template"]["Type"] else ""), query["Service"]["Service"], where or "-", query["ID"]


def _instance_cells(found: Query) -> tuple[str, ...]:
    node, service = found["Node"], found["Service"]
    address, port = plain_address(service["Address"] or node["Address"])
    host, port = f"[{address}]" if ":" in address else address, service["Port"] or port
    return service["ID"], node["Node"], f"{host}:{port}" if port else host, node["Datacenter"]
