"""Sessions."""

from typing import Any, Final

from rostra.common.model.proto_keys import session_from_proto
from rostra.common.model.sessions import has_ttl

from ..json_form import to_json
from ..twins import NODE, Twins
from ..values import UUID
from ..wire import Http
from .pair import Pair, body_as

LIST: Final = "/v1/session/list"


def _some_session(t: Twins) -> dict[str, Any]:
    checks = t.pick({}, {"node_checks": ["c2"]}, {"service_checks": [{"id": "c1"}]}, {"checks": ["c2"]})
    return {"session": {"node": t.pick("n1", "n2"), "ttl": t.pick("", "1h"), "behavior": t.pick(0, 1, 2), **checks}}


def _create(r: Any) -> Http:
    """Spells out the defaults of gRPC: the server's node, and ``serfHealth`` only for that node or if nothing else can end the session."""
    session = r.session
    checks = [*session.node_checks, *session.checks]
    if not session.node or not (checks or session.service_checks or has_ttl(session_from_proto(session))):
        checks.insert(0, "serfHealth")
    return Http("PUT /v1/session/create", body={"Node": NODE, **to_json(session), "NodeChecks": checks})


def _list(r: Any) -> Http | None:
    if r.id:
        return None if r.node else Http("GET /v1/session/info/", r.id)
    return Http("GET /v1/session/node/", r.node) if r.node else Http(f"GET {LIST}")


PAIRS: Final = [
    Pair("SessionService/CreateSession", _create, _some_session, effects=[LIST]),
    Pair(
        "SessionService/DestroySession",
        lambda r: Http("PUT /v1/session/destroy/", r.id),
        lambda t: {"id": t.some_id(LIST)},
        effects=[LIST, "/v1/kv/?recurse", "/v1/query"],
    ),
    Pair(
        "SessionService/RenewSession",
        lambda r: Http("PUT /v1/session/renew/", r.id),
        lambda t: {"id": t.some_id(LIST)},
        lambda r, reply: {"session": reply.body[0], "ends_in_ms": reply.headers.get("X-Rostra-Session-Ends-In", "0") + "s"},
    ),
    Pair(
        "SessionService/RenewSessions",
        lambda r: Http("PUT /v1/session/renew/", r.ids[0]) if len(r.ids) == 1 else None,
        lambda t: {"ids": [t.pick(t.some_id(LIST), UUID)]},
        lambda r, reply: {"ended": list(r.ids) if reply.status == 404 else []},
        statuses=(200, 404),
    ),
    Pair(
        "SessionService/ListSessions",
        _list,
        lambda t: t.pick({}, {"node": "n1"}, {"id": t.some_id(LIST)}),
        body_as("sessions"),
        unshown=["ReadMeta.index"],
    ),
]
