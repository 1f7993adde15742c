"""Prepared queries."""

from typing import Any, Final

from ..json_form import to_json
from ..twins import Twins
from ..wire import Http
from .pair import Pair, body_as

LIST: Final = "/v1/query"


def _some_query(t: Twins) -> dict[str, Any]:
    optional = t.pick({}, {"template": {"type": "name_prefix_match"}}, {"session": t.some_id("/v1/session/list")})
    return {"name": f"q{t.random.randrange(50)}", "service": {"service": t.pick("web", "db")}, **optional}


def _some_name(t: Twins) -> dict[str, Any]:
    return {"query": t.some_id(LIST, t.pick("ID", "Name"))}


PAIRS: Final = [
    Pair(
        "QueryService/CreateQuery",
        lambda r: Http("POST /v1/query", body=to_json(r.query)),
        lambda t: {"query": _some_query(t)},
        effects=[LIST],
    ),
    Pair(
        "QueryService/UpdateQuery",
        lambda r: Http("PUT /v1/query/", r.query.id, body=to_json(r.query)),
        lambda t: {"query": {**_some_query(t), "id": t.some_id(LIST)}},
        effects=[LIST],
    ),
    Pair("QueryService/DeleteQuery", lambda r: Http("DELETE /v1/query/", r.id), lambda t: {"id": t.some_id(LIST)}, effects=[LIST]),
    Pair(
        "QueryService/ListQueries",
        lambda r: Http("GET /v1/query", r.id and f"/{r.id}"),
        lambda t: {"id": t.pick("", t.some_id(LIST))},
        body_as("queries"),
        statuses=(200, 404),
    ),
    Pair(
        "QueryService/ExecuteQuery",
        lambda r: Http("GET /v1/query/", f"{r.query}/execute", {"limit": r.limit}) if r.query else None,
        _some_name,
        lambda r, reply: {**reply.body, "instances": reply.body["Nodes"]},
        unshown=["ReadMeta.index"],
    ),
    Pair(
        "QueryService/ExplainQuery",
        lambda r: Http("GET /v1/query/", f"{r.query}/explain") if r.query else None,
        _some_name,
        unshown=["ReadMeta.index"],
    ),
]
