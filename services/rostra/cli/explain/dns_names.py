"""For ``rostra explain``: asks the agent what a DNS name stands for, and whether its DNS really resolves it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from rostra.cli import exits
from rostra.cli.console_data import Row
from rostra.cli.http_api import FORBIDDEN, NOT_FOUND, Api, Refused
from rostra.cli.output import complain, print_json, print_text
from rostra.errors import NotFound

FAILING: Final = "failing"
TAG: Final = "tag"
"""Reasons why an instance is in no response."""

Lookup: TypeAlias = Mapping[str, Any]
"""A response of ``/v1/console/dns``."""


def look_up(api: Api, name: str) -> Lookup | None:
    """Returns None if a proxy or ``block_endpoints`` bars the path."""
    try:
        found: Lookup = api.get("/v1/console/dns", "querying DNS", dict, {"name": name}, hints=False)
        if found["result"] is None and found["kind"] not in ("outside", "invalid"):  # it may be of another datacenter
            found = api.get("/v1/console/dns", "querying DNS", dict, {"name": name, "dc": found["datacenter"]}, hints=False)
    except Refused as refused:
        if refused.code not in (FORBIDDEN, NOT_FOUND):
            raise
        complain(f"It is unknown whether DNS responds: the agent refuses the test with status {refused.code}.")
        return None
    return found


def with_tag(rows: Sequence[Row], tag: str) -> list[Row]:
    """Leaves the instances without the tag out of DNS."""
    return [row if not tag or tag.lower() in map(str.lower, row["tags"]) else _left_out(row, TAG, tag) for row in rows]


def as_resolved(rows: Sequence[Row], found: Lookup | None) -> list[Row]:
    """Leaves all instances out of DNS if the real response has no record."""
    if found is None or (result := found["result"]) is None or result["answered"]:
        return list(rows)
    return [_left_out(row, FAILING, _response(result)) if row["dns"] and row["dns"]["answered"] else row for row in rows]


def explain_other(name: str, found: Lookup, *, as_json: bool) -> int:
    """Explains a name that is not that of a service, and returns the exit code."""
    if (result := found["result"]) is None:
        raise NotFound(f'"{name}" is not visible: the token lacks {found["kind"]}:read on "{found["subject"]}"')
    if result["code"] == "NXDOMAIN" and not result["answered"]:
        raise NotFound(f'"{name}" is not in DNS: {_response(result)}')
    if as_json:
        print_json({"dns_name": name, **found})
    else:
        print_text(f"{name} is in DNS\n" if result["answered"] else f"{name} is not in DNS: {_response(result)}\n")
    return exits.OK if result["answered"] else exits.NO_MATCH


def _response(result: Mapping[str, Any]) -> str:
    code = "no records" if result["code"] == "NOERROR" else result["code"]
    return f"{code} ({result['reason']})" if result["reason"] else code


def _left_out(row: Row, reason: str, detail: str) -> Row:
    return {**row, "dns": {"answered": False, "reason": reason, "detail": detail}}
