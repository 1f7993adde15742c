"""Reads, compares and rolls back earlier versions of keys, for the Python client and the CLI (docs/reference/key-history.md).

This module does no I/O. Each operation is a generator (``Dialogue``) that yields HTTP requests and is sent their responses, so that both
synchronous and asynchronous callers can run it. A ``Moment`` is a log index or a time.

In a history response, ``CompleteFrom`` is the log index from which no version is missing, and ``Keep`` is the number of versions that are
kept of each key. A version with ``Restored`` came from a backup. It has its index from the old log, so the current log may use the same
index again.
"""

import json
from collections.abc import Generator, Iterable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from rostra.client.arguments import Moment
from rostra.client.errors import BadSetting, Conflict, Refused
from rostra.client.settings import quote
from rostra.client.transactions import BODY_SIZE_MAX, Batch, Write, batches
from rostra.client.values import Difference, Entry, Rollback

OPERATIONS_MAX: Final = 128
FILTERED_HEADER: Final = "x-consul-results-filtered-by-acls"
NOT_UTF8: Final = "\ufffd"
"""The character that replaces each byte of a key name that is not valid UTF-8, in JSON responses. Writing to that name would create a
different key."""
STALE: Final = "index is stale"
CLOCK_SKEW: Final = timedelta(minutes=1)
"""How far a time may be ahead of this machine's clock without counting as the future."""
ACCEPTED: Final = (200, 404, 409, 501)
"""The HTTP statuses that the caller must pass on to a ``Dialogue``. For any other status, the caller raises an error."""

type Dialogue[Result] = Generator[tuple[str, str, Mapping[str, str], bytes], Any, Result]
"""A generator that yields a request's method, path, query and body, and is sent a response with ``status``, ``headers`` and ``body``."""


def request(method: str, path: str, query: Mapping[str, str]) -> Dialogue[Any]:
    """Sends a request to a history endpoint and returns the response. Raises an error unless the status is 200."""
    response = yield method, path, query, b""
    if response.status == 409:
        raise Conflict(response.body.decode(errors="replace").strip(), response.status)
    if response.status != 200:
        raise Refused("key history is not supported by this agent, or not by all servers", response.status)
    return response


def versions(key: str, recurse: bool, query: Mapping[str, str]) -> Dialogue[tuple[dict[str, Any], Mapping[str, str]]]:
    """Fetches all pages of a key's history. Returns them merged into one API response, and the headers of the last page."""
    path, full_query = f"/v1/kv-history/{quote(key)}", {**query, **({"recurse": ""} if recurse else {})}
    pages: list[dict[str, Any]] = []
    while not pages or pages[-1]["Next"]:
        response = yield from request("GET", path, {**full_query, "page": pages[-1]["Next"]} if pages else full_query)
        pages.append(json.loads(response.body))
        if not pages[-1]["Enabled"]:
            raise Conflict(f'no prefix with a history covers "{key}"; run rostra kv history list to see the prefixes', 409)
    # The merged history is complete only from the latest of the pages' starting points.
    shortest = max(pages, key=lambda page: page["CompleteFrom"])
    return {**shortest, "Next": "", "Versions": [each for page in pages for each in page["Versions"]]}, response.headers


def entries(key: str, recurse: bool, at: Moment | None) -> Dialogue[tuple[list[Entry], Mapping[str, str]]]:
    """Returns the keys as they were at the moment ``at``, or the current keys if it is None, and the response headers."""
    if at is not None:
        past, headers = yield from _versions_at(key, recurse, at)
        return _entries(past), headers
    response = yield "GET", f"/v1/kv/{quote(key)}", {"recurse": ""} if recurse else {}, b""
    found = map(Entry.from_json, [] if response.status == 404 else json.loads(response.body))
    # If a//b has no keys, the agent returns those of a/b. A rollback would delete them.
    return [entry for entry in found if entry.key.startswith(key)], response.headers


def _versions_at(key: str, recurse: bool, moment: Moment) -> Dialogue[tuple[dict[str, Any], Mapping[str, str]]]:
    """Returns the versions that the keys had at ``moment``, and the response headers.

    The exact index or time of a version selects that version, even if the leader's clock was set back later. For a single key, that version
    may be older than the point from which the history is complete.
    """
    matches = yield from _exact_matches(key, recurse, moment)
    if not matches:
        return (yield from versions(key, recurse, _at_query(moment)))
    if recurse:
        return (yield from versions(key, recurse, _at_query(max(each["Index"] for each in matches))))
    version = max(matches, key=lambda each: each["Index"])  # concurrent writes can have the same time
    found, headers = yield from versions(key, recurse, {"version": str(version["Index"])})
    same = [each for each in found["Versions"] if each["Time"] == version["Time"]]
    if not same:
        raise Conflict(f'version {version["Index"]} of "{key}" was removed from the history during this request', 409)
    return {**found, "Versions": [each for each in same if not each["Deleted"]]}, headers


def _exact_matches(key: str, recurse: bool, moment: Moment) -> Dialogue[list[dict[str, Any]]]:
    """Returns the versions with exactly this index or time, without their values. Raises ``Conflict`` if the moment is ambiguous."""
    if recurse and isinstance(moment, int):
        return []  # for a prefix, an index always refers to this cluster's log, never to a restored backup
    known, headers = yield from versions(key, recurse, {"no-values": ""})
    if isinstance(moment, int):
        matches = [each for each in known["Versions"] if each["Index"] == moment]
        is_in_log = known["CompleteFrom"] <= moment <= int(headers["x-consul-index"])
        if len(matches) > 1 or (is_in_log and any(each["Restored"] for each in matches)):
            raise Conflict(
                f'the index {moment} was reused after "{key}" was restored from a backup: give the time of the version instead', 409
            )
        # Within the complete history, the caller can query the index directly and needs no match.
        return [] if is_in_log else matches
    time = moment.astimezone(UTC)
    matches = [each for each in known["Versions"] if each["Time"] and datetime.fromisoformat(each["Time"]) == time]
    if recurse and any(each["Restored"] for each in matches):
        raise Conflict(f'the history of "{key}" is complete only from index {known["CompleteFrom"]} onward', 409)
    return matches


def _at_query(moment: Moment) -> dict[str, str]:
    """Returns the ``at`` query parameter. The log has nanoseconds, so a time is extended to the last nanosecond of its microsecond; the
    time of a version then finds that version."""
    return {"at": str(moment) if isinstance(moment, int) else f"{moment.astimezone(UTC):%Y-%m-%dT%H:%M:%S.%f}999Z"}


def _entries(history: Mapping[str, Any]) -> list[Entry]:
    return [Entry.from_json({**each, "ModifyIndex": each["Index"]}) for each in history["Versions"]]


def diff(key: str, recurse: bool, since: Moment | None, until: Moment | None) -> Dialogue[tuple[Difference, ...]]:
    """Returns the differences between two moments. Without ``since``, returns those of the single change at ``until``, or of the last
    change if ``until`` is None too."""
    if since is None:
        indexes = yield from _indexes_of_change(key, recurse, until)
        old, _ = yield from versions(key, recurse, _at_query(max(min(indexes) - 1, 0)))
        new, _ = yield from versions(key, recurse, _at_query(max(indexes)))
        return _differences(_entries(old), _entries(new))
    before, _ = yield from entries(key, recurse, since)
    after, _ = yield from entries(key, recurse, until)
    return _differences(before, after)


def _indexes_of_change(key: str, recurse: bool, moment: Moment | None) -> Dialogue[list[int]]:
    """Returns the indexes of the changes at ``moment``, or that of the last change if it is None. Changes to several keys can have the same
    time."""
    if moment is None:
        known, _ = yield from versions(key, recurse, {"no-values": ""})
        last = max((each["Index"] for each in known["Versions"] if each["Time"] and not each["Restored"]), default=None)
        if last is None:
            raise Conflict(f'no change of "{key}" is recorded since index {known["CompleteFrom"]}', 409)
        return [last]
    matches = yield from _exact_matches(key, recurse, moment)
    if any(each["Restored"] for each in matches):
        raise Conflict("a diff that ends at a version restored from a backup needs a beginning (a start time or index)", 409)
    if isinstance(moment, int):
        return [moment]
    if not matches:
        raise BadSetting("no version has exactly this time, so the diff needs a beginning (a start time or index)")
    return [each["Index"] for each in matches]


def _differences(before: Iterable[Entry], after: Iterable[Entry]) -> tuple[Difference, ...]:
    old, new = ({entry.key: entry for entry in found} for found in (before, after))
    pairs = (Difference(key, old.get(key), new.get(key)) for key in sorted(old | new))
    return tuple(each for each in pairs if _content(each.before) != _content(each.after))


def _content(entry: Entry | None) -> tuple[bytes, int] | None:
    return (entry.value, entry.flags) if entry else None


def plan(key: str, recurse: bool, to: Moment) -> Dialogue[tuple[Rollback, list[Batch], list[str]]]:
    """Plans a rollback. Returns what it would change, its transactions, and the reasons why it may be partial. Raises ``Conflict`` if one
    of the keys is locked."""
    current, _ = yield from entries(key, recurse, None)
    history, headers = yield from _versions_at(key, recurse, to)
    past = _entries(history)
    differences = tuple(each for each in _differences(current, past) if NOT_UTF8 not in each.key)
    steps = list(batches(map(_write, differences), OPERATIONS_MAX))
    risks = [f"the rollback is not atomic: it takes {len(steps)} transactions"] if len(steps) > 1 else []
    if headers.get(FILTERED_HEADER) == "true":
        risks.append("keys that the token may not read stay as they are")
    if any(NOT_UTF8 in entry.key for entry in current + past):
        risks.append("keys whose names are not UTF-8 stay as they are")
    is_irreversible = history["Keep"] == 1 and any(each.after for each in differences)  # a deletion evicts no version from the history
    return Rollback(differences, None if is_irreversible else int(headers["x-consul-index"])), steps, risks


def future_warning(moment: Moment) -> str:
    """Returns the warning for a rollback that found nothing to do because its time is in the future, or an empty string for any other
    moment."""
    if isinstance(moment, int) or moment.astimezone(UTC) <= datetime.now(UTC) + CLOCK_SKEW:
        return ""
    return f"{moment.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ} is in the future: check the date and the time zone"


def _write(change: Difference) -> Write:
    if change.before and change.before.session:
        raise Conflict(f'"{change.key}" is locked by the session {change.before.session}; nothing was changed', 409)
    cas = change.before.index if change.before else 0
    if change.after is None:
        return Write(change.key, 0, b"", "delete-cas", cas)
    return Write(change.key, change.after.flags, change.after.value, "cas", cas)


def apply(steps: Sequence[Batch], number: int) -> Dialogue[None]:
    """Runs the transaction ``steps[number]`` of a rollback. It writes all of its keys, or writes none and raises ``Conflict``."""
    writes, body = steps[number]
    # A value that is too large for a transaction is alone in its batch, and is written with a plain check-and-set.
    if len(body) > BODY_SIZE_MAX:
        (write,) = writes
        response = yield "PUT", f"/v1/kv/{quote(write.key)}", {"cas": str(write.cas), "flags": str(write.flags)}, write.value
        errors: Any = None if json.loads(response.body) is True else [{"OpIndex": 0, "What": STALE}]
    else:
        errors = json.loads((yield "PUT", "/v1/txn", {}, body).body)["Errors"]
    if errors:
        reason = "it has changed meanwhile" if errors[0]["What"].endswith(STALE) else errors[0]["What"]
        done = sum(len(step.writes) for step in steps[:number])
        raise Conflict(f'stopped at "{writes[errors[0]["OpIndex"]].key}": {reason}; keys restored before that: {done}', 409)
