"""Tests DNS for ``rostra explain``: has the agent parse a DNS name, and resolve it with its own DNS server."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from rostra.cli import exits
from rostra.cli.console_data import Row
from rostra.cli.http_api import FORBIDDEN, NOT_FOUND, Api, Refused
from rostra.cli.output import print_error, print_json, print_text
from rostra.errors import NotFound

FAILING: Final = "failing"
TAG: Final = "tag"
"""Two reasons why an instance is in no DNS answer: the real query fails, or the instance lacks the requested tag."""

type Lookup = Mapping[str, Any]
"""A response of ``/v1/console/dns``."""


def look_up(api: Api, name: str) -> Lookup | None:
    """Returns the agent's analysis of a DNS name, or None if a proxy or ``block_endpoints`` blocks the request."""
    try:
        found: Lookup = api.get("/v1/console/dns", "querying DNS", dict, {"name": name}, hints=False)
        if found["result"] is None and found["kind"] not in ("outside", "invalid"):  # the name may belong to another datacenter
            found = api.get("/v1/console/dns", "querying DNS", dict, {"name": name, "dc": found["datacenter"]}, hints=False)
    except Refused as refused:
        if refused.code not in (FORBIDDEN, NOT_FOUND):
            raise
        print_error(f"Cannot determine whether DNS responds: the agent rejected the test with status {refused.code}.")
        return None
    return found


def with_tag(rows: Sequence[Row], tag: str) -> list[Row]:
    """Returns the rows, with the instances that lack the tag marked as not in DNS."""
    return [row if not tag or tag.lower() in map(str.lower, row["tags"]) else _left_out(row, TAG, tag) for row in rows]


def as_resolved(rows: Sequence[Row], found: Lookup | None) -> list[Row]:
    """Returns the rows, with all instances marked as not in DNS if the real query returned no record."""
    if found is None or (result := found["result"]) is None or result["answered"]:
        return list(rows)
    return [_left_out(row, FAILING, _describe_result(result)) if row["dns"] and row["dns"]["answered"] else row for row in rows]


def explain_other(name: str, found: Lookup, *, as_json: bool) -> int:
    """Explains a DNS name that does not refer to a service, and returns the exit code."""
    if (result := found["result"]) is None:
        raise NotFound(f'"{name}" is not visible: the token lacks {found["kind"]}:read on "{found["subject"]}"')
    if result["code"] == "NXDOMAIN" and not result["answered"]:
        raise NotFound(f'"{name}" is not in DNS: {_describe_result(result)}')
    if as_json:
        print_json({"dns_name": name, **found})
    else:
        print_text(f"{name} is in DNS\n" if result["answered"] else f"{name} is not in DNS: {_describe_result(result)}\n")
    return exits.OK if result["answered"] else exits.NO_MATCH


def _describe_result(result: Mapping[str, Any]) -> str:
    code = "no records" if result["code"] == "NOERROR" else result["code"]
    return f"{code} ({result['reason']})" if result["reason"] else code


def _left_out(row: Row, reason: str, detail: str) -> Row:
    return {**row, "dns": {"answered": False, "reason": reason, "detail": detail}}
