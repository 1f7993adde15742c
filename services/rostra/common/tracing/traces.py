"""A *trace* is the text that names a followed request: ``ID [TRACEPARENT [TRACESTATE]]``. It is empty for all other requests.

The ID is that of ``X-Request-Id``. It has nothing to do with ``RequestHeader.request_id``, by which a write is applied once. A trace from
another process is passed on unread, so only what ``accept`` and ``parts`` return may reach a log, a header or a span.
"""

from __future__ import annotations

import re
import secrets
from typing import Final

ID_KEY: Final = "x-request-id"
PARENT_KEY: Final = "traceparent"
STATE_KEY: Final = "tracestate"
MAX_STATE_CHARACTERS: Final = 512
MAX_STATE_MEMBERS: Final = 32
LONG_MEMBER_CHARACTERS: Final = 128
"""Longer members are dropped first (https://www.w3.org/TR/trace-context/#tracestate-limits)."""
MAX_TRACE_CHARACTERS: Final = 128 + 1 + 55 + 1 + MAX_STATE_CHARACTERS
"""A longer trace from another process is dropped."""
TRACE_ID: Final = slice(3, 35)
"""Where a ``traceparent`` has the ID of its trace."""

_is_id: Final = re.compile(r"[A-Za-z0-9._:/+=-]{1,128}").fullmatch
_is_parent: Final = re.compile(r"00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}").fullmatch
_is_member: Final = re.compile(
    r"(?:[a-z][a-z0-9_*/-]{0,255}|[a-z0-9][a-z0-9_*/-]{0,240}@[a-z][a-z0-9_*/-]{0,13})=[\x20-\x2b\x2d-\x3c\x3e-\x7e]{1,256}"
).fullmatch
_is_any_version: Final = re.compile(r"00.{53}|(?!00|ff)[0-9a-f]{2}.{53}(?:-.*)?").fullmatch
"""Later versions may add fields (https://www.w3.org/TR/trace-context/#versioning-of-traceparent)."""


def accept(request_id: str, parent: str, state: str = "") -> str:
    """The trace of a request with these headers. An invalid ``traceparent`` is ignored. A missing ID is the ID of the trace; so is an
    invalid one, or it is random if there is no trace. ``tracestate`` counts only with a ``traceparent``."""
    if parent and not _is_parent(parent):
        parent = parent.strip(" \t")
        parent = f"00{parent[2:55]}" if _is_any_version(parent) and _is_parent(f"00{parent[2:55]}") else ""
    if parent and state and (state := _valid_state(state)):
        parent = f"{parent} {state}"
    if request_id and _is_id(request_id := request_id.strip(" \t") or " "):
        return f"{request_id} {parent}" if parent else request_id
    if parent:
        return f"{parent[TRACE_ID]} {parent}"
    return secrets.token_hex(16) if request_id else ""


def parts(trace: str) -> tuple[str, str, str]:
    """The ID, the ``traceparent`` and the ``tracestate``. Each is empty if it is missing or invalid."""
    request_id, _, context = trace.partition(" ")
    if not _is_id(request_id):
        return "", "", ""
    parent, _, state = context.partition(" ")
    return (request_id, parent, state and _valid_state(state)) if _is_parent(parent) else (request_id, "", "")


def _valid_state(state: str) -> str:
    """The valid members of a ``tracestate`` that fit into the limits. Of members with the same key, the first counts."""
    by_key: dict[str, str] = {}
    for text in state.split(",", MAX_STATE_MEMBERS)[:MAX_STATE_MEMBERS]:
        if _is_member(member := text.strip(" \t")):
            by_key.setdefault(member.partition("=")[0], member)
    members = list(by_key.values())
    while len(state := ",".join(members)) > MAX_STATE_CHARACTERS:
        members.remove(next((each for each in reversed(members) if len(each) > LONG_MEMBER_CHARACTERS), members[-1]))
    return state


def bounded(trace: str) -> str:
    """The trace in a message of another process, if it is short enough to keep."""
    return trace if len(trace) <= MAX_TRACE_CHARACTERS and trace.isascii() else ""


def log_fields(trace: str) -> dict[str, str]:
    """The fields that name the request in a line of the log."""
    request_id, parent, _ = parts(trace)
    if parent and parent[TRACE_ID] != request_id:
        return {"x_request_id": request_id, "trace_id": parent[TRACE_ID]}
    return {"x_request_id": request_id} if request_id else {}
