"""The JSON of sessions (https://developer.hashicorp.com/consul/api-docs/session#read-session)."""

from collections.abc import Sequence

from msgspec import UNSET, Struct, UnsetType, field

from rostra.common.model.catalog import SERF_HEALTH
from rostra.common.model.sessions import Session
from rostra.gateway.http.encoding import encode_json, indent_json
from rostra.gateway.http.response import Header, HttpResponse, json_response


class ServiceCheckRecord(Struct, rename="pascal"):
    """A check of a service that a session depends on."""

    id: str = field(name="ID")
    namespace: str = ""


class SessionRecord(Struct, rename="pascal"):
    """An item of ``/v1/session/list``. ``checks`` is present only if the client used this old field for checks other than serfHealth."""

    id: str = field(name="ID")
    name: str
    node: str
    lock_delay: int
    behavior: str
    ttl: str = field(name="TTL")
    node_checks: tuple[str, ...]
    service_checks: list[ServiceCheckRecord] | None
    checks: tuple[str, ...] | UnsetType
    create_index: int
    modify_index: int


def session_json(session: Session) -> bytes:
    """Encodes a session. Checks from the old field are shown only there, although the session depends on them like on the others."""
    from_old_field = (SERF_HEALTH, *(check for check in session.checks if check != SERF_HEALTH))
    node_checks = session.node_checks if session.node_checks != from_old_field else (SERF_HEALTH,)
    record = SessionRecord(
        id=session.id,
        name=session.name,
        node=session.node,
        lock_delay=session.lock_delay_ns,
        behavior=session.behavior.value,
        ttl=session.ttl,
        node_checks=node_checks,
        service_checks=[ServiceCheckRecord(check) for check in session.service_checks] or None,
        checks=session.checks or UNSET,
        create_index=session.create_index,
        modify_index=session.modify_index,
    )
    return encode_json(record)


def sessions_response(body: bytes, pretty: bool, headers: Sequence[Header]) -> HttpResponse:
    """Returns the response with a list of sessions, which may be empty."""
    return json_response(indent_json(body) if pretty else body, headers=headers)
