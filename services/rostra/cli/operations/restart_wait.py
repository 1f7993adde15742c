"""``rostra operator autopilot state -wait``: waits until the next server may be restarted.

The leader notices some faults only after several seconds, so one healthy response proves nothing just after a restart. The same result must
persist for ``STEADY_S``.
"""

import json
import time
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from rostra.cli import exits
from rostra.cli.http_api import FORBIDDEN, HOW_TO_SIGN_IN, NOT_FOUND, Api, Refused
from rostra.cli.output import print_error, print_line
from rostra.errors import Unavailable

STEADY_S: Final = 20.0
"""Longer than the leader needs to detect any fault of a server. The slowest case is a port that serves no reads: 15 s, plus gossip."""
MIN_LIMIT_S: Final = 30.0
POLL_S: Final = 1.0
REQUEST_TIMEOUT_S: Final = 15.0
PROGRESS_INTERVAL_S: Final = 5.0
"""The minimum time between two progress lines for the same outcome. A reason may contain a number that changes with every response."""
NOT_IMPLEMENTED: Final = 501


class HealthPollResult(NamedTuple):
    """The result of one poll of the cluster's health."""

    text: str
    code: int | None = None
    """The exit code if this result lasts for ``STEADY_S``. None: wait for another result."""
    stability_marker: object = None
    """A value that changes with each election, and whenever a server was unhealthy, even between two polls."""


def wait(api: Api, limit_s: float, *, is_own_datacenter: bool) -> int:
    """Polls until a result has persisted or ``limit_s`` has passed, and returns the exit code. The progress goes to standard error."""
    since = time.monotonic()
    deadline = since + limit_s
    last: HealthPollResult | None = None
    shown, shown_at = HealthPollResult(""), since - PROGRESS_INTERVAL_S
    while True:
        timeout_s = min(REQUEST_TIMEOUT_S, max(POLL_S, deadline - time.monotonic()))
        result = _poll(api, timeout_s, is_own_datacenter=is_own_datacenter)
        now = time.monotonic()
        if result != last:
            last, since = result, now
        if result.code is not None and now - since >= STEADY_S:
            if result.code == exits.OK:
                print_line(f"{result.text} The next server may be restarted.")
            else:
                print_error(f"Error: {result.text}")
            return result.code
        if now >= deadline:
            so_far = "" if result.code is None else f" This has been the case for only {now - since:.0f} of {STEADY_S:.0f} s."
            print_error(f"Timed out. Do not restart the next server. {result.text}{so_far}")
            return exits.FAILED if result.code == exits.FAILED else exits.UNHEALTHY
        if result != shown and (result.code != shown.code or now - shown_at >= PROGRESS_INTERVAL_S):
            shown, shown_at = result, now
            print_error(
                f"Waiting: {result.text}" + ("" if result.code is None else f" Checking that this remains true for {STEADY_S:.0f} s.")
            )
        time.sleep(POLL_S)


def _poll(api: Api, timeout_s: float, *, is_own_datacenter: bool) -> HealthPollResult:
    """Polls the cluster once. Even a permission error must persist, because an agent that has just started may not know the token yet."""

    def get(path: str) -> Any:
        return json.loads(api.request("GET", path, "The query to the agent failed", timeout_s=timeout_s).body)

    try:
        cluster = get("/v1/console/cluster")
        # "hidden" lists the parts of the response that the token may not read.
        if "operator" in cluster["hidden"]:
            return HealthPollResult(_permission_advice(api), exits.FAILED)
        result = _evaluate_cluster(cluster)
        if result.code is not None and is_own_datacenter:
            status = get("/v1/console/status")
            if waiting := [role for each in status["services"] if each["state"] == "waiting" for role in each["roles"]]:
                return HealthPollResult(f"{status['node']} is not ready: {', '.join(waiting)}.")
    except Unavailable as error:
        return HealthPollResult(f"{error}.")
    except Refused as refused:
        if refused.code == FORBIDDEN:
            return HealthPollResult(f"{refused}. {_permission_advice(api)}", exits.FAILED)
        if refused.code in (NOT_FOUND, NOT_IMPLEMENTED):
            return HealthPollResult(
                f"{refused}. The agent does not provide this endpoint, and may be Consul. Use a rostra agent that supports -wait.",
                exits.FAILED,
            )
        return HealthPollResult(f"{refused}.")
    except ValueError, KeyError, TypeError:
        return HealthPollResult("The response is not from a rostra agent that supports -wait. Check -http-addr.", exits.FAILED)
    return result


def _permission_advice(api: Api) -> str:
    return "The token needs operator:read." if api.has_token else f"A token with operator:read is needed. {HOW_TO_SIGN_IN}"


def _evaluate_cluster(cluster: Mapping[str, Any]) -> HealthPollResult:
    """Evaluates a response of ``/v1/console/cluster``. Its ``can_lose`` says how many servers may fail without stopping writes."""
    if not cluster["from_leader"]:
        return HealthPollResult(" ".join(["No leader is responding.", *(f"{reason}." for reason in cluster["reasons"])]))
    servers = [each for each in cluster["servers"] if each["voter"] or not each.get("dev")]  # dev agents get no vote
    voters = cluster["voters"]
    faults = [f"{each['name']}: {each['reason'] or 'not yet a voter'}." for each in servers if not (each["healthy"] and each["voter"])]
    if voters < cluster["expected_voters"]:
        faults.append(f"Only {voters} of {cluster['expected_voters']} expected servers are voters.")
    if not cluster["members_known"]:
        faults.append("The agent's gossip role is not responding, so the expected number of servers is unknown.")
    if faults:
        return HealthPollResult(" ".join(faults))
    stability_marker = (cluster["term"], cluster["leader"], [(each["id"], each["stable_since_ms"]) for each in servers])
    if not cluster["can_lose"]:
        text = f"All servers are healthy, but a cluster of {voters} tolerates no failure: writes stop while a server restarts."
        return HealthPollResult(text, exits.UNHEALTHY, stability_marker)
    return HealthPollResult(f"All {voters} servers are voters, are healthy and have caught up.", exits.OK, stability_marker)
