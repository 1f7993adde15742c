"""Keys, their history, and transactions."""

from typing import Any, Final

from ..json_form import date, to_json, word
from ..twins import Twins
from ..values import UUID
from ..wire import Http, Reply
from .catalog import CATALOG, some_check, some_node, some_service
from .pair import Pair, body_as, if_set

KEYS: Final = ("/v1/kv/?recurse", "/v1/kv-history/a/?recurse")
_READ_VERBS: Final = range(5, 11)


def _key(t: Twins) -> bytes:
    return t.pick(b"a/1", b"a/1", b"a/b/2", b"a/3", b"web")


def _key_or_prefix(t: Twins) -> dict[str, Any]:
    return t.pick({"key": _key(t)}, {"key": t.pick(b"a/", b"a/b", b""), "with_prefix": True})


def _holder(t: Twins) -> str:
    """Returns a session without a lock delay, which would not end at the same moment in both twins."""
    return next((each["ID"] for each in t.first.get("/v1/session/list") if each["Name"] == "holder"), UUID)


def _index(t: Twins, key: bytes) -> int:
    return t.modify_index(f"/v1/kv/{key.decode()}")


def _some_put(t: Twins) -> dict[str, Any]:
    key, session = _key(t), _holder(t)
    condition = t.pick({}, {"only_at_index": _index(t, key)}, {"acquire": session}, {"release": session})
    return {"key": key, "value": t.random.randbytes(3), **condition}


def _key_operation(t: Twins, verbs: range) -> dict[str, Any]:
    key = _key(t)
    return {"key": {"verb": t.pick(*verbs), "key": key, "value": t.random.randbytes(3), "index": _index(t, key), "session": _holder(t)}}


def _operation(t: Twins) -> dict[str, Any]:
    verb = t.pick(1, 1, 1, 2, 3, 4, 5)
    match t.pick("key", "node", "service", "check"):
        case "node":
            node = some_node(t)
            return {"node": {"verb": verb, "node": {**node, "modify_index": t.modify_index(f"/v1/catalog/node/{node['name']}")}}}
        case "service":
            return {"service": {"verb": verb, "node": "n1", "service": some_service(t)}}
        case "check":
            return {"check": {"verb": verb, "check": {**some_check(t), "node": "n1"}}}
    return _key_operation(t, range(1, 14))


def _transaction(r: Any) -> Http:
    return Http("PUT /v1/txn", body=[to_json(each) for each in r.transaction.operations])


def _listing(prefix: Any, **more: Any) -> Http:
    return Http("GET /v1/kv/", prefix.prefix, {"keys" if prefix.names_only else "recurse": True, "separator": prefix.separator, **more})


def _records(reply: Reply) -> list[Any]:
    return [{"Key": each} if isinstance(each, str) else each for each in reply.body or []]


def _versions(r: Any) -> Http:
    at = if_set(r, "at_index") or [date(each) for each in if_set(r, "at_ns")]
    query = {
        "recurse": r.with_prefix,
        "at": at,
        "version": if_set(r, "index"),
        "deleted": r.deleted,
        "no-values": r.without_values,
        "limit": r.limit,
        "page": r.page,
    }
    return Http("GET /v1/kv-history/", r.key, query)


def _history(r: Any) -> Http | None:
    routes = {"enable": "PUT /v1/operator/kv-history/", "disable": "DELETE /v1/operator/kv-history/", "purge": "DELETE /v1/kv-history/"}
    verb = word(r.change, "verb")
    return Http(routes[verb], r.change.key, {"keep": verb == "enable" and r.change.keep}) if verb in routes else None


PAIRS: Final = [
    Pair(
        "KeyValueService/PutKey",
        lambda r: Http(
            "PUT /v1/kv/",
            r.key,
            {"flags": r.flags, "cas": if_set(r, "only_at_index"), "acquire": if_set(r, "acquire"), "release": if_set(r, "release")},
            r.value,
        ),
        _some_put,
        lambda r, reply: {"applied": reply.body, "reason": reply.headers["X-Rostra-Reason"]},
        effects=KEYS,
    ),
    Pair(
        "KeyValueService/DeleteKeys",
        lambda r: Http("DELETE /v1/kv/", r.key, {"recurse": r.with_prefix, "cas": if_set(r, "only_at_index")}),
        lambda t: t.pick(_key_or_prefix(t), {"key": b"web", "only_at_index": _index(t, b"web")}),
        body_as("applied"),
        effects=KEYS,
    ),
    Pair(
        "KeyValueService/GetKeys",
        lambda r: Http("GET /v1/kv/", r.keys[0]) if len(r.keys) == 1 else None,
        lambda t: {"keys": [t.pick(_key(t), _key(t), b"", b"x" * 5000)]},
        lambda r, reply: {"results": [{"record": reply.body and reply.body[0], "index": int(reply.headers["X-Consul-Index"])}]},
        statuses=(200, 404),
    ),
    Pair(
        "KeyValueService/ListKeyValues",
        lambda r: _listing(r, limit=r.limit, **{"start-after": r.after}),
        lambda t: {
            "prefix": t.pick(b"", b"a/"),
            **t.pick({}, {"names_only": True, "takes_names": t.pick(True, False), "separator": t.pick(b"", b"/")}),
        },
        lambda r, reply: {"names": reply.body} if r.names_only and r.takes_names else {"records": _records(reply)},
        statuses=(200, 404),
    ),
    Pair(
        "KeyValueService/WatchKeys",
        lambda r: Http("GET /v1/kv/", r.key, {"recurse": r.with_prefix}),
        _key_or_prefix,
        lambda r, reply: {"changed": reply.body, "removed": []},
        statuses=(200, 404),
    ),
    Pair(
        "KeyValueService/Transact",
        _transaction,
        lambda t: {"transaction": {"operations": [_operation(t) for _ in range(t.pick(1, 1, 2))]}},
        body_as("result"),
        effects=(*KEYS, *CATALOG),
        statuses=(200, 409),
    ),
    Pair(
        "KeyValueService/StreamTransaction",
        lambda r: _transaction(r) if all(each.key.verb in _READ_VERBS for each in r.transaction.operations) else None,
        lambda t: {"transaction": {"operations": [_key_operation(t, _READ_VERBS)]}},
        body_as("result"),
        statuses=(200, 409),
        fixed=["Transaction.operations"],
    ),
    Pair(
        "KeyValueService/ListKeyVersions",
        _versions,
        _key_or_prefix,
        lambda r, reply: {**reply.body, "prefix": reply.body},
        unshown=["HistoryPrefix.complete_from", "HistoryPrefix.complete_from_ns"],
    ),
    Pair("KeyValueService/ListHistoryPrefixes", lambda r: Http("GET /v1/operator/kv-history")),
    Pair(
        "KeyValueService/ChangeHistory",
        _history,
        lambda t: {"change": t.pick({"verb": t.pick(1, 1, 2), "key": t.pick(b"a/", b"web")}, {"verb": 3, "key": b"a/1"})},
        effects=(*KEYS, "/v1/operator/kv-history"),
    ),
]
