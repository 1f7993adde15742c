"""``rostra maint``: enables, disables or shows maintenance mode, which hides a node or one of its services from discovery. A restore from a
backup also puts the instances that have no agent into maintenance, until a heartbeat, a registration or ``-restored -disable`` *confirms*
that they still exist."""

from collections.abc import Mapping, Sequence
from typing import Any

from rostra.cli.console_data import Row, first_line
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api, Refused, path_of
from rostra.cli.listings import NODE_CHECK, SERVICE_CHECK, add_format_flag, fetch_failing_checks, is_maintenance, location_of, show
from rostra.cli.output import print_line, print_table, with_progress
from rostra.errors import BadRequest, NotFound, Unavailable
lazy from rostra.common.model.virtual_nodes import UNCONFIRMED

HEADER = ("Node", "Service", "Instance", "Reason")


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "maint",
        """
        Maintenance adds a critical check to the node, or to one of its services, so that
        health queries and DNS exclude it until maintenance is disabled. It survives a
        restart of the agent. Without -enable or -disable, shows what is in maintenance on
        one node or, with -all, in the whole datacenter.

            rostra maint -enable -node web-7 -reason 'new disk'

        An application on a node in maintenance keeps its locks: rostra sessions lists them.
        """,
    )
    add_http_flags(parser)
    parser.switch("enable", "Enable maintenance mode.")
    parser.switch("disable", "Disable maintenance mode.")
    parser.value("reason", "The reason for the maintenance, shown in the check.", metavar="text")
    parser.value("service", "The ID of one service. Defaults to the whole node.", metavar="id")
    parser.value("node", "Any node in the cluster; requires a leader. Defaults to the agent's node.", default=None, metavar="name")
    parser.switch("restored", "List the agentless instances that a restore has put into maintenance. With -disable, confirm all of them.")
    parser.switch("all", "List all nodes and instances that are in maintenance. Fails if none is visible, but some may be hidden.")
    parser.switch("stale", "With -all: allow any server to respond, even without a leader.")
    add_format_flag(parser)
    parser.value("datacenter", "The datacenter of -all, -node or -restored. Defaults to the agent's datacenter.", metavar="name")
    options = parser.parse(arguments)
    _check(options)
    if options.all:
        _list_all(Api(options), as_json=options.format == "json")
    elif options.restored:
        _handle_restored(Api(options, prints_lists=True), confirm_all=options.disable)
    elif options.enable or options.disable:
        _change(options)
    else:
        _show(Api(options, prints_lists=True), options.node)


def _check(options: Namespace) -> None:
    if options.enable and options.disable:
        raise BadRequest("Only one of -enable or -disable may be provided")
    if options.all and (options.enable or options.disable or options.restored or options.service or options.node is not None):
        raise BadRequest("-all only lists: it cannot be combined with -enable, -disable, -restored, -service or -node", field="all")
    if not options.all and (options.stale or options.format == "json"):
        raise BadRequest("-stale and -format=json require -all", field="stale" if options.stale else "format")
    if options.restored and (options.enable or options.service or options.node is not None):
        raise BadRequest("-restored cannot be combined with -enable, -service or -node", field="restored")
    if options.reason and not options.enable:
        raise BadRequest("Reason may only be provided with -enable")
    if options.service and not options.enable and not options.disable:
        raise BadRequest("Service requires either -enable or -disable")
    if options.node == "":
        raise BadRequest("-node is empty: specify a node, or omit the flag", field="node")
    if options.datacenter and options.node is None and not (options.restored or options.all):
        raise BadRequest("-datacenter requires -node, -all or -restored", field="datacenter")


def _change(options: Namespace) -> None:
    query = {"enable": "true", "reason": options.reason} if options.enable else {"enable": "false"}
    doing = "enabling" if options.enable else "disabling"
    done = "enabled" if options.enable else "disabled"
    if options.node:
        _change_on_node(options, {**query, "service": options.service} if options.service else query, f"{doing} maintenance")
        what = f'Service maintenance is now {done} for "{options.service}"' if options.service else f"Node maintenance is now {done}"
        print_line(f'{what} on "{options.node}"')
    elif options.service:
        Api(options).put(path_of("agent", "service", "maintenance", options.service), f"{doing} service maintenance", query)
        print_line(f'Service maintenance is now {done} for "{options.service}"')
    else:
        Api(options).put("/v1/agent/maintenance", f"{doing} node maintenance", query)
        print_line(f"Node maintenance is now {done}")


def _change_on_node(options: Namespace, query: Mapping[str, str], doing: str) -> None:
    """Changes maintenance mode on the node that ``-node`` names, through the servers."""
    try:
        Api(options).put(path_of("catalog", "maintenance", options.node), doing, query)
    except Refused as refused:
        if refused.code == 404 and not refused.reason:  # the path is unknown
            raise Unavailable(f"Error {doing}: the agent does not support -node; it may be Consul") from None
        raise


def _list_all(api: Api, *, as_json: bool) -> None:
    found = fetch_failing_checks(api, "listing maintenance")
    rows = [{**location_of(check), "reason": check["Notes"]} for check in found.rows if is_maintenance(check["CheckID"])]
    show(api, found._replace(rows=rows), "nodes or instances in maintenance", HEADER, _lines, as_json=as_json)


def _lines(row: Row) -> list[list[str]]:
    return [[row["node"], row["service"] or "(all)", row["instance"] or "(all)", first_line(row["reason"]) or "-"]]


def _handle_restored(api: Api, *, confirm_all: bool) -> None:
    """Lists or confirms the instances without an agent that a restore has put into maintenance."""
    critical = api.get("/v1/health/state/critical", "getting checks", list)
    held = [check for check in critical if check["CheckID"].startswith(SERVICE_CHECK) and check["Notes"] == UNCONFIRMED]
    if confirm_all:
        print_line(f"Restored instances confirmed: {sum(_confirm(api, check) for check in with_progress(held, 'Confirming')):,}")
    elif held:
        print_table([("Node", "Service", "ID"), *((check["Node"], check["ServiceName"], check["ServiceID"]) for check in held)])


def _confirm(api: Api, check: Mapping[str, str]) -> bool:
    """Ends the maintenance of a restored instance. Returns False if it has been deregistered in the meantime."""
    query = {"enable": "false", "service": check["ServiceID"]}
    try:
        api.put(path_of("catalog", "maintenance", check["Node"]), "confirming a restored instance", query)
    except Refused as refused:
        if refused.code != 404:
            raise
        return False
    return True


def _checks_of(api: Api, node: str) -> dict[str, Any]:
    checks = api.get(path_of("health", "node", node), "getting checks", list)
    if not checks:  # the node of an agent has at least serfHealth
        raise NotFound(f'Node "{node}" does not exist, has no agent, or is not visible to this token')
    return {check["CheckID"]: check for check in checks}


def _show(api: Api, node: str | None) -> None:
    checks = _checks_of(api, node) if node else api.get("/v1/agent/checks", "getting checks", dict)
    for check_id, check in sorted(checks.items()):
        if check_id == NODE_CHECK:
            print_line(f"Node:\n  Name:   {check['Node']}\n  Reason: {check['Notes']}\n")
        elif check_id.startswith(SERVICE_CHECK):
            print_line(f"Service:\n  ID:     {check['ServiceID']}\n  Reason: {check['Notes']}\n")
