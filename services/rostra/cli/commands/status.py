"""``rostra status``: shows whether a node is healthy, and if not, what to do.

The agent runs the checks (``/v1/console/status``). It returns one result for each subject, such as servers or backups, in the JSON field
``verdicts``. This module prints them, and creates a result itself only if the agent returns none. The field ``services`` lists the node's
own processes, not registered services. ``hidden`` lists what the token may not read. *Replicas* are DNS or gateway processes that belong to
no node.
"""

import json
import textwrap
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from rostra.cli import exits
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import FORBIDDEN, HOW_TO_SIGN_IN, Api, GatewayElsewhere, Refused
from rostra.cli.output import GAP, print_error, print_json, print_table, print_text
from rostra.common.first_use import REPLACED
from rostra.common.terminal import width
from rostra.errors import Unavailable
from rostra.version import version_order

TIMEOUT_S: Final = 15.0
"""The agent takes up to 7 s to look up the token, and 5 s for its checks."""
BACKUP_WAIT_S: Final = 15
"""How long to wait for the backup that follows a change of members or secrets. It is reported after 3 to 10 s."""
BACKUP_PENDING_TEXT: Final = "is known yet on"
"""A substring of the result for ``backups`` during that time."""
WIDTH: Final = 140
"""The width of output that is redirected to a file."""
MIN_TEXT_WIDTH: Final = 40
COLOURS: Final = {
    **dict.fromkeys(("passing", "running"), "green"),
    **dict.fromkeys(("warning", "unknown", "waiting"), "yellow"),
    **dict.fromkeys(("critical", "down", "stopped"), "red"),
}
PROCESS_HEADER: Final = ("Service", "State", "Version", "PID", "Address")
LABELS: Final = {"services": "roles"}
"""The label in the table for each subject whose name would mislead: a reader would take "services" for the registered services."""
MAX_LISTED_REPLICAS: Final = 20
HEADINGS: Final = {"passing": "is well", "unknown": "could not be fully checked"}
QUERY_FAILED: Final = "The query failed"
LACKS_PERMISSION: Final = "The token lacks permission to read this."
PERMISSION_ADVICE: Final = "Use a token with "
"""The start of the advice for ``LACKS_PERMISSION``, which continues with a permission."""
READ_ALL_NODES: Final = "node:read on all nodes"
"""The permission that includes every other ``node:read``."""
UNKNOWN_PATH: Final = (404, 501)

type Status = Mapping[str, Any]


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "status",
        """
        Shows whether a node is healthy, and if not, what to do. It covers the servers and how many failures they tolerate, the roles of the
        node (gossip, consensus, catalog, local, dns, gateway), certificates, access control, the disk, backups, whether the node's changes
        reach the Raft log and its copy of the catalog is up to date, and what the nodes report: a name conflict, a second cluster, a closed
        port, a lost address, blocked UDP, clock skew, a server that hangs. It does not check the services that you have registered.

            rostra status

        The exit code is 0 if everything is passing, and otherwise 2. Anything that could not be queried, or that the token may not
        read, is unknown. A token with agent:read, node:read and operator:read sees every result. With acl:read, a secure cluster also
        lists its replicas.
        """,
    )
    add_http_flags(parser)
    parser.value("format", "Output format; json is a single object.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    api = Api(options)
    status = _fetch_status(api)
    for _ in range(BACKUP_WAIT_S):
        if not _only_lacks_backup(status):
            break
        time.sleep(1)
        status = _fetch_status(api)
    if api.skipped_address:
        status = _with_skipped_agent(status, api.skipped_address)
    if options.format == "json":
        print_json(status)
    else:
        if status["hidden"] and not api.has_token:
            print_error(f"No token was given. {HOW_TO_SIGN_IN}")
        _show(status)
    return exits.OK if status["state"] == "passing" else exits.UNHEALTHY


def _with_skipped_agent(status: Status, address: str) -> Status:
    """Adds that the agent which the user has named is down, so that the health of another node is not taken for its own."""
    text = f"The agent at {address} is not responding. The other results are those of {status['node'] or 'another agent'}."
    advice = "Start that agent. If it was removed, delete its address from CONSUL_HTTP_ADDR and CONSUL_HTTP_ADDRS."
    skipped = _single_result_status("agent", "critical", text, advice)
    return {**status, "state": "critical", "node": "", "verdicts": [*skipped["verdicts"], *status["verdicts"]]}


def _only_lacks_backup(status: Status) -> bool:
    """Whether everything is healthy, except for a backup that the servers are about to save."""
    faults = [each for each in status["verdicts"] if each["state"] != "passing"]
    return [each["subject"] for each in faults] == ["backups"] and BACKUP_PENDING_TEXT in faults[0]["text"]


def _fetch_status(api: Api) -> Status:
    try:
        status = json.loads(api.request("GET", "/v1/console/status", "The gateway is not responding", timeout_s=TIMEOUT_S).body)
    except GatewayElsewhere as error:
        return _single_result_status("services", "unknown", "No gateway is listening in this container or on this host.", error.ADVICE)
    except Unavailable as error:
        advice = "Start the agent, or rostra gateway if the roles run as separate processes. If it is running, check its log."
        return _single_result_status("services", "critical", f"{error}.", advice)
    except Refused as refused:
        if refused.code in UNKNOWN_PATH:
            text = "The agent does not provide the endpoint /v1/console/status, and may be Consul."
            advice = "Set -http-addr or CONSUL_HTTP_ADDR to a rostra agent that provides this endpoint."
            return _single_result_status("services", "unknown", text, advice)
        if REPLACED in refused.reason:
            return _single_result_status(
                "services", "unknown", "rostra was reinstalled while this agent was running.", "Restart the agent."
            )
        advice = "Check the token (-token, CONSUL_HTTP_TOKEN) and the agent's log."
        if refused.code == FORBIDDEN and not api.has_token:
            advice = f"No token was given. {HOW_TO_SIGN_IN}"
        return _single_result_status(
            "access", "unknown", f"The agent rejected the request with status {refused.code}: {refused.reason}.", advice
        )
    except ValueError:
        status = None
    if not isinstance(status, dict) or "verdicts" not in status:
        return _single_result_status(
            "services", "unknown", "The response is not from a rostra agent.", "Check -http-addr or CONSUL_HTTP_ADDR."
        )
    return status


def _single_result_status(subject: str, state: str, text: str, advice: str) -> Status:
    """Returns a status with a single result, for when the agent provides none."""
    verdict = {"subject": subject, "state": state, "text": text, "advice": advice}
    return {"node": "", "datacenter": "", "state": state, "verdicts": [verdict], "services": [], "hidden": []}


def _show(status: Status) -> None:
    node = f"{status['node']} in {status['datacenter']}" if status["node"] else "The node"
    print_text(f"{node} {HEADINGS.get(status['state'], 'is not well')}.\n\n")
    verdicts = _without_repeats(status["verdicts"])
    left = max(len("Subject"), *(len(each["subject"]) for each in verdicts)) + len("critical") + 2 * len(GAP)
    text_width = max(MIN_TEXT_WIDTH, width(WIDTH) - left)
    rows = [["Subject", "State", "Details"]]
    for verdict in verdicts:
        first, *rest = _wrap(verdict["text"], text_width) + (_wrap(f"To do: {verdict['advice']}", text_width) if verdict["advice"] else [])
        label: str = LABELS.get(verdict["subject"]) or verdict["subject"]
        rows += [[label, verdict["state"], first], *(["", "", line] for line in rest)]
    if not status["node"] and len(verdicts) == 1:
        rows.append(["others", "unknown", "The other checks were skipped."])
    print_table(rows, COLOURS)
    if status["services"]:
        print_text("\n")
        print_table(_process_table(status["services"]), COLOURS)
    if status.get("server_services"):
        print_text("\n")
        print_table([("Server", "Service", "State", "Version", "Address"), *map(_server_process_row, status["server_services"])], COLOURS)
    if status.get("replicas"):
        _show_replicas(status["replicas"], status["now_ms"])


def _without_repeats(verdicts: Sequence[Status]) -> list[Status]:
    """Returns the results, with a cause that several unknown ones share shown only once."""
    shown: list[Status] = []
    for verdict in verdicts:
        text = verdict["text"]
        alike = [each for each in verdicts if each["text"] == text]
        others = [LABELS.get(each["subject"]) or each["subject"] for each in alike[1:]]
        if not (others and (text.startswith(QUERY_FAILED) or text == LACKS_PERMISSION)):
            shown.append(verdict)
        elif verdict is alike[0]:
            shown.append({**verdict, "text": f"{text} Also unknown: {', '.join(others)}.", "advice": _joint_advice(alike)})
    return shown


def _joint_advice(verdicts: Sequence[Status]) -> str:
    """Returns the advice of all results, with each step once, and all missing permissions in one sentence."""
    steps = dict.fromkeys(each["advice"] for each in verdicts)
    if all(each.startswith(PERMISSION_ADVICE) for each in steps):
        permissions = [each.removeprefix(PERMISSION_ADVICE).removesuffix(".") for each in steps]
        if READ_ALL_NODES in permissions:
            permissions = [each for each in permissions if each == READ_ALL_NODES or not each.startswith("node:read ")]
        return f"{PERMISSION_ADVICE}{', '.join(permissions)}."
    return " ".join(steps)


def _show_replicas(replicas: Sequence[Mapping[str, Any]], now_ms: int) -> None:
    rows = [("Replica", "State", "Last report", "Address", "Version")]
    failed_first = sorted(replicas, key=lambda each: (each["state"] == "reporting", version_order(each["version"])))
    for each in failed_first[:MAX_LISTED_REPLICAS]:
        age_s = max(0, now_ms - each["reported_ms"]) // 1000
        age = f"{age_s} s ago" if age_s < 120 else f"{age_s // 60} min ago"
        rows.append((each["name"], each["state"], age, each["address"], each["version"] or "unknown"))
    print_text("\n")
    print_table(rows)
    if len(replicas) > MAX_LISTED_REPLICAS:
        print_text(f"rostra status -format=json shows all {len(replicas):,}.\n")


def _process_table(processes: Sequence[Mapping[str, Any]]) -> list[Sequence[str]]:
    """Returns the table of the node's processes, with their hosts if these differ."""
    if len({each["host"] for each in processes if each["host"]}) < 2:
        return [PROCESS_HEADER, *map(_process_row, processes)]
    return [(*PROCESS_HEADER, "Host"), *((*_process_row(each), each["host"] or "-") for each in processes)]


def _process_row(process: Mapping[str, Any]) -> list[str]:
    cells = (",".join(process["roles"]), process["state"], process["version"], process["pid"], process["address"])
    return [str(cell or "-") for cell in cells]


def _server_process_row(process: Mapping[str, Any]) -> list[str]:
    location = process["address"] or process["host"] or "-"
    return [process["server"], ",".join(process["roles"]) or "-", process["state"], process["version"] or "unknown", location]


def _wrap(text: str, text_width: int) -> list[str]:
    return textwrap.wrap(text, text_width, break_long_words=False, break_on_hyphens=False)
