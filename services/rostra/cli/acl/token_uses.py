"""Queries which instances and sessions depend on a token, and describes those that its end affects."""

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from rostra.cli.acl.objects import TOKENS, AccessObjects, Object
from rostra.cli.http_api import FORBIDDEN, NOT_FOUND, OK, Api, Refused, path_of
from rostra.cli.output import visible
from rostra.errors import UNKNOWN_TOKEN, RostraError

MAX_LISTED: Final = 20
UNKNOWN: Final = "  unknown: "
"""The start of a line about a query that failed."""
_EFFECTS: Final = {
    "renewal": "fails without the token, which its heartbeats, renewals or checks use",
    "unknown": "unknown: its agent is down or older than 0.13, or there was no heartbeat yet",
    "registration": "registered with the token; lost when it changes or its agent restarts",
}


class Dependents(NamedTuple):
    """What depends on a token."""

    at_risk: list[str]
    """Lines about what is lost without the token, or may be."""
    kept: list[str]
    """Lines about the instances that their agents keep, because the token has a successor."""
    related_tokens: set[str]
    """The accessor IDs of its valid predecessor and successor."""


def dependents_of(api: Api, accessor_id: str, *, is_local: bool = False) -> Dependents:
    """Queries each datacenter in which the token is valid. A failed query counts as a risk."""
    found = Dependents([], [], set())
    try:
        datacenters = [""] if is_local else _datacenters(api)
    except RostraError as error:
        return Dependents([f"{UNKNOWN}{error}"], [], set())
    without_token = 0
    for datacenter in datacenters:
        where = f" in {datacenter}" if len(datacenters) > 1 else ""
        query = {"dc": datacenter} if where else None
        try:
            response = api.get(path_of("acl", "token-uses", accessor_id), f"listing the token's uses{where}", dict, query, hints=False)
        except RostraError as error:
            if isinstance(error, Refused) and _has_other_tokens(api, error, is_federated=bool(where)):
                without_token += 1
            else:
                found.at_risk.append(f"{UNKNOWN}{error}")
            continue
        found.related_tokens.update(response["RelatedTokens"])
        kept = [use for use in response["Uses"] if response["Replaced"] and use["Kind"] == "registration"]
        at_risk = response["Uses"][: len(response["Uses"]) - len(kept)]
        found.at_risk.extend(_lines(at_risk, where, 0 if kept else response["Omitted"], with_effect=True))
        found.kept.extend(_lines(kept, where, response["Omitted"] if kept else 0, with_effect=False))
    if without_token == len(datacenters):
        found.at_risk.append(f"{UNKNOWN}the servers have no record of this token")
    return found


def _has_other_tokens(api: Api, refusal: Refused, *, is_federated: bool) -> bool:
    """Whether the refusal shows that a datacenter does not have the token. One that lacks the caller's global token shares none."""
    if is_federated and refusal.code == FORBIDDEN and UNKNOWN_TOKEN in refusal.reason:
        with suppress(RostraError):
            return not AccessObjects(api, TOKENS).read("self")["Local"]
    return (refusal.code, refusal.reason) == (NOT_FOUND, "token not found")


def _datacenters(api: Api) -> list[str]:
    """Returns the datacenters that share tokens. A linked cluster has its own."""
    names: list[str] = api.get("/v1/catalog/datacenters", "listing the datacenters", list)
    if len(names) > 1:
        response = api.request("GET", "/v1/links", "listing the links", accepted=range(200, 600), hints=False)
        links = json.loads(response.body) if response.status == OK else []
        return [name for name in names if all(link["Name"] != name or link["Direction"] != "outbound" for link in links)]
    return names


def _lines(uses: list[Object], where: str, omitted: int, *, with_effect: bool) -> Iterator[str]:
    for use in uses[:MAX_LISTED]:
        what = f"instance {use['ServiceID']}" if "ServiceID" in use else f"session {use['SessionID']}"
        yield visible(f"  {what} on {use['Node']}{where}") + (f": {_EFFECTS[use['Kind']]}" if with_effect else "")
    if more := len(uses[MAX_LISTED:]) + omitted:
        yield f"  and {more:,} more{where}"
