"""Validates and parses *traces*. A trace is the text that identifies a traced request: ``ID [TRACEPARENT [TRACESTATE]]``. It is empty for a
request that is not traced.

The ID comes from ``X-Request-Id``. It is unrelated to ``RequestHeader.request_id``, which deduplicates writes. A trace from another process
is forwarded without validation, so only what ``accept`` and ``parts`` return may reach a log, a header or a span.
"""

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
"""The position of the trace ID in a ``traceparent``."""

_is_id: Final = re.compile(r"[A-Za-z0-9._:/+=-]{1,128}").fullmatch
_is_parent: Final = re.compile(r"00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}").fullmatch
_is_member: Final = re.compile(
    r"(?:[a-z][a-z0-9_*/-]{0,255}|[a-z0-9][a-z0-9_*/-]{0,240}@[a-z][a-z0-9_*/-]{0,13})=[\x20-\x2b\x2d-\x3c\x3e-\x7e]{1,256}"
).fullmatch
_is_any_version: Final = re.compile(r"00.{53}|(?!00|ff)[0-9a-f]{2}.{53}(?:-.*)?").fullmatch
"""Later versions may add fields (https://www.w3.org/TR/trace-context/#versioning-of-traceparent)."""


def accept(request_id: str, parent: str, state: str = "") -> str:
    """Returns the trace for a request with these headers.

    An invalid ``traceparent`` is ignored, and ``tracestate`` is used only with a valid one. A missing or invalid request ID is replaced by
    the trace ID from ``traceparent``. Without a ``traceparent``, an invalid ID is replaced by a random one.
    """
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
    """Returns the ID, the ``traceparent`` and the ``tracestate``. Each is empty if it is missing or invalid."""
    request_id, _, context = trace.partition(" ")
    if not _is_id(request_id):
        return "", "", ""
    parent, _, state = context.partition(" ")
    return (request_id, parent, state and _valid_state(state)) if _is_parent(parent) else (request_id, "", "")


def _valid_state(state: str) -> str:
    """Returns the valid members of a ``tracestate`` that fit into the limits. Of members with the same key, the first counts."""
    by_key: dict[str, str] = {}
    for text in state.split(",", MAX_STATE_MEMBERS)[:MAX_STATE_MEMBERS]:
        if _is_member(member := text.strip(" \t")):
            by_key.setdefault(member.partition("=")[0], member)
    members = list(by_key.values())
    while len(state := ",".join(members)) > MAX_STATE_CHARACTERS:
        members.remove(next((each for each in reversed(members) if len(each) > LONG_MEMBER_CHARACTERS), members[-1]))
    return state


def bounded(trace: str) -> str:
    """Returns a trace received from another process, or an empty string if it is too long or not ASCII."""
    return trace if len(trace) <= MAX_TRACE_CHARACTERS and trace.isascii() else ""


def log_fields(trace: str) -> dict[str, str]:
    """Returns the fields that name the request in a line of the log."""
    request_id, parent, _ = parts(trace)
    if parent and parent[TRACE_ID] != request_id:
        return {"x_request_id": request_id, "trace_id": parent[TRACE_ID]}
    return {"x_request_id": request_id} if request_id else {}
