"""Parses the requests of ``/v1/session``: https://developer.hashicorp.com/consul/api-docs/session

Error statuses and texts are Consul's.
"""

import re
from collections.abc import Sequence
from typing import Any, ClassVar, Final

from msgspec import UNSET, UnsetType, field

from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.sessions import DEFAULT_LOCK_DELAY_NS, Session, SessionBehavior
from rostra.common.text.durations import parse_duration
from rostra.gateway.api.discovery.registrations import duration_problem
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.response import Header, HttpError

MAX_LOCK_DELAY_NS: Final = 60 * 10**9
"""Consul stores longer delays, but cuts them off after this time too."""
SECONDS_THRESHOLD: Final = 1000
"""A numeric ``LockDelay`` below this is in seconds; otherwise it is in nanoseconds."""
UUID_LENGTH: Final = 36
_NOT_HEXADECIMAL: Final = re.compile(r"[^0-9a-fA-F-]")


class ServiceCheckBody(Body, forbid_unknown_fields=False):
    """A check of a service, in a new session."""

    id: str = field(name="ID", default="")


class SessionBody(Body, forbid_unknown_fields=False):
    """``PUT /v1/session/create``. Other fields are ignored, as in Consul. ``LockDelay`` is text with a unit, or a number."""

    null_is_empty: ClassVar = frozenset({"NodeChecks", "Checks"})

    name: str = ""
    node: str | UnsetType = UNSET
    lock_delay: Any = None
    behavior: str = ""
    ttl: str = field(name="TTL", default="")
    node_checks: list[str] | UnsetType = UNSET
    service_checks: list[ServiceCheckBody] = []
    checks: list[str] | UnsetType = UNSET


def names_node(body: bytes) -> bool:
    """Whether the body of a new session specifies a node."""
    return bool(body.strip()) and decode_body(body, SessionBody).node is not UNSET


def new_session(body: bytes, agent_node: str) -> Session:
    """Parses a new session, which has no ID yet. Its node is the agent's unless the body names one."""
    requested = decode_body(body if body.strip() else b"{}", SessionBody)
    lock_delay_ns = _lock_delay_ns(requested.lock_delay)
    node = agent_node if requested.node is UNSET else requested.node
    if not node:
        raise HttpError(500, "Must provide Node")
    node_checks, legacy_checks = _checks(requested)
    return Session(
        id="",
        node=node,
        name=requested.name,
        lock_delay_ns=lock_delay_ns,
        behavior=_behavior(requested.behavior),
        ttl=_ttl(requested.ttl),
        node_checks=node_checks,
        service_checks=tuple(check.id for check in requested.service_checks),
        checks=legacy_checks,
    )


def _checks(requested: SessionBody) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Returns the node checks that the session depends on, and the value to return in the old field ``Checks``.

    ``NodeChecks`` defaults to serfHealth. An empty list in either field means no checks. The catalog enforces the old field too.
    """
    if requested.checks is UNSET:
        return (SERF_HEALTH,) if requested.node_checks is UNSET else tuple(requested.node_checks), ()
    if not requested.checks or requested.node_checks == []:
        return (), ()
    legacy_checks = () if requested.checks == [SERF_HEALTH] else tuple(requested.checks)
    if requested.node_checks is UNSET:
        return (SERF_HEALTH, *(check for check in requested.checks if check != SERF_HEALTH)), legacy_checks
    return tuple(requested.node_checks), legacy_checks


def _behavior(text: str) -> SessionBehavior:
    try:
        return SessionBehavior(text or "release")
    except ValueError:
        raise HttpError(500, f"Invalid Behavior setting '{text}'") from None


def _ttl(text: str) -> str:
    """Validates the syntax of a TTL, and returns it unchanged. The catalog checks its range."""
    try:
        parse_duration(text or "0")
    except ValueError:
        raise HttpError(500, f"Session TTL '{text}' invalid: time: {duration_problem(text)}") from None
    return text


def _lock_delay_ns(requested: object) -> int:
    """Returns the lock delay in nanoseconds. A number below 1000 is in seconds, and a fraction is truncated. As in Consul, a value of
    another type means no delay."""
    if requested is None:
        return DEFAULT_LOCK_DELAY_NS
    if isinstance(requested, str):
        try:
            delay_ns = round(parse_duration(requested) * 10**9)
        except ValueError:
            raise HttpError(400, f"Request decode failed: time: {duration_problem(requested)}") from None
    elif isinstance(requested, int | float) and not isinstance(requested, bool):
        delay_ns = int(min(requested, MAX_LOCK_DELAY_NS))
        delay_ns = delay_ns * 10**9 if delay_ns < SECONDS_THRESHOLD else delay_ns
    else:
        delay_ns = 0
    if delay_ns < 0:
        raise HttpError(400, "Request decode failed: LockDelay must not be negative")
    return min(delay_ns, MAX_LOCK_DELAY_NS)


def session_id(text: str, headers: Sequence[Header] = ()) -> str:
    """Returns a session ID in lower case. Raises an error with Consul's text and these headers if it is not a UUID."""
    if len(text) != UUID_LENGTH:
        raise HttpError(500, "failed session lookup: index error: UUID must be 36 characters", headers)
    if wrong := _NOT_HEXADECIMAL.search(text):
        problem = f"encoding/hex: invalid byte: U+{ord(wrong[0]):04X} {wrong[0]!r}"
        raise HttpError(500, f"failed session lookup: index error: Invalid UUID: {problem}", headers)
    return text.lower()


def required_session_id(text: str, headers: Sequence[Header] = ()) -> str:
    """Returns the session ID from a path. Raises 400 if there is none."""
    if not text:
        raise HttpError(400, "Missing session")
    return session_id(text, headers)
