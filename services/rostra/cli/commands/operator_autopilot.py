"""``rostra operator autopilot``: shows and changes the autopilot settings, and shows the health of the servers."""

from collections.abc import Sequence
lazy from typing import Any

from rostra.cli import exits
from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_json, print_line, print_table
from rostra.errors import BadRequest, Conflict
from rostra.version import own_version
lazy from rostra.cli.operations.restart_wait import MIN_LIMIT_S, STEADY_S, wait
lazy from rostra.common.text.durations import parse_duration

PATH = "/v1/operator/autopilot/configuration"
KEYS = (
    "CleanupDeadServers",
    "LastContactThreshold",
    "MaxTrailingLogs",
    "MinQuorum",
    "ServerStabilizationTime",
    "RedundancyZoneTag",
    "DisableUpgradeMigration",
    "UpgradeVersionTag",
)
BOOLEANS = {"true": True, "false": False}
COLOURS = {"leader": "green", "false": "red"}


def run_get_config(arguments: Sequence[str]) -> None:
    parser = Parser(
        "operator autopilot get-config",
        "Shows the autopilot configuration, which controls when failed servers are removed and new servers become voters.",
    )
    add_server_flags(parser)
    configuration = Api(parser.parse(arguments)).get(PATH, "querying Autopilot configuration", dict)
    for key in KEYS:
        value = configuration.get(key, "")
        if isinstance(value, bool):
            value = str(value).lower()
        print_line(f"{key} = {value}" if value != "" else f'{key} = ""')


def run_set_config(arguments: Sequence[str]) -> None:
    parser = Parser(
        "operator autopilot set-config",
        """
        Updates the autopilot configuration. Omitted settings are unchanged. If the configuration is modified concurrently, the command
        changes nothing and reports the conflict.
        """,
    )
    add_server_flags(parser)
    parser.value("cleanup-dead-servers", "Whether failed servers are removed once enough others remain.", choices=tuple(BOOLEANS))
    parser.value(
        "last-contact-threshold", "Time without leader contact after which a server is unhealthy, such as 200ms.", metavar="duration"
    )
    parser.value("max-trailing-logs", "Maximum number of Raft log entries by which a healthy server may lag.", metavar="count")
    parser.value("min-quorum", "Minimum number of servers; autopilot removes none below it.", metavar="count")
    parser.value(
        "server-stabilization-time", "How long a new server must be healthy before it becomes a voter, such as 10s.", metavar="duration"
    )
    options = parser.parse(arguments)
    api = Api(options)
    configuration = api.get(PATH, "querying Autopilot configuration", dict)
    changed = {**configuration, **_settings_from_flags(options)}
    if not api.put_conditional(PATH, "setting Autopilot configuration", {"cas": str(configuration["ModifyIndex"])}, changed):
        raise Conflict("Configuration could not be atomically updated, please try again")
    print_line("Configuration updated!")


def _settings_from_flags(options: Namespace) -> dict[str, Any]:
    found: dict[str, Any] = {}
    if options.cleanup_dead_servers:
        found["CleanupDeadServers"] = BOOLEANS[options.cleanup_dead_servers]
    for flag, key in (("last_contact_threshold", "LastContactThreshold"), ("server_stabilization_time", "ServerStabilizationTime")):
        if value := getattr(options, flag):
            found[key] = value
    for flag, key in (("max_trailing_logs", "MaxTrailingLogs"), ("min_quorum", "MinQuorum")):
        if value := getattr(options, flag):
            if not value.isdecimal():
                raise BadRequest(f"-{flag.replace('_', '-')} {value!r} is not a count")
            found[key] = int(value)
    if not found:
        raise BadRequest("nothing to change: specify at least one of the flags that -h lists")
    return found


def run_state(arguments: Sequence[str]) -> int:
    parser = Parser(
        "operator autopilot state",
        """
        Shows the state and health of each server, as reported by the leader.

        With -wait, it waits until the next server may be restarted: for 20 s, all expected servers must be voters that are healthy and have
        caught up. The queried agent may be down meanwhile. The token needs operator:read.

            rostra operator autopilot state -wait 5m

        The exit code is then 0 if the next server may be restarted, 2 on a timeout or if the cluster is too small to tolerate a failure,
        and 1 if the token or a flag is invalid.
        """,
    )
    add_server_flags(parser)
    parser.value("format", "Output format; json is the API response.", default="pretty", metavar="format", choices=("pretty", "json"))
    parser.value("wait", "Wait until the next server may be restarted, with this timeout (at least 30s).", default=None, metavar="duration")
    options = parser.parse(arguments)
    if options.wait is not None:
        return _wait(options)
    _show_state(options)
    return exits.OK


def _wait(options: Namespace) -> int:
    try:
        limit_s = parse_duration(options.wait)
    except ValueError as error:
        raise BadRequest(f"-wait: {error}") from None
    if limit_s < MIN_LIMIT_S:
        raise BadRequest(f"-wait: specify {MIN_LIMIT_S:.0f}s or more, because the servers must stay healthy for {STEADY_S:.0f}s")
    if options.format == "json":
        raise BadRequest("-wait cannot be combined with -format=json: use the exit code instead")
    return wait(Api(options), limit_s, is_own_datacenter=not options.datacenter)


def _show_state(options: Namespace) -> None:
    state = Api(options).get("/v1/operator/autopilot/state", "getting Autopilot state", dict)
    if options.format == "json":
        print_json(state)
        return
    print_line(f"Healthy:           {str(state['Healthy']).lower()}")
    print_line(f"Failure Tolerance: {state['FailureTolerance']}")
    print_line(f"Leader:            {state['Leader']}\n")
    rows = [["Name", "ID", "Address", "Version", "Status", "Gossip", "Healthy", "Last Contact", "Last Index", "Stable Since"]]
    servers = sorted(state["Servers"].values(), key=lambda server: server["Name"])
    for server in servers:
        keys = ("Name", "ID", "Address", "Version", "Status", "NodeStatus", "Healthy", "LastContact", "LastIndex", "StableSince")
        shown = {**server, "Version": own_version(server["Version"]), "Healthy": str(server["Healthy"]).lower()}
        rows.append([str(shown[key]) for key in keys])
    print_table(rows, COLOURS)
    if reasons := [f"{server['Name']}: {server['Reason']}" for server in servers if server.get("Reason")]:
        print_line("\n".join(["", *reasons]))
