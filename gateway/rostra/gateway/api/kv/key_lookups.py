"""The lookups for reads of keys and sessions. A ``Lookup`` is a pure function: it names the topics that a response needs, selects rows from
their views, and joins them into the response. A ``Row`` is a record, the name of its node if it has one, and its encoded form.
"""

from collections.abc import Callable, Iterable, Sequence

from rostra.common.model.keys import KeyValue
from rostra.common.model.sessions import Session
from rostra.common.model.topics import SESSIONS_TOPIC, Entry, Topic, TopicKind, key_names_topic, key_topic, keys_topic
from rostra.gateway.api.kv.session_records import session_json, sessions_response
from rostra.gateway.http.encoding import join_list
from rostra.gateway.http.response import Header, HttpResponse
from rostra.gateway.reads.key_values import key_json, key_name, list_body, list_response, raw_body, raw_response
from rostra.gateway.reads.lookup import Lookup, Row, Views


def render_key(entry: Entry) -> bytes:
    """Renders a key of ``key:NAME`` or ``keys:PREFIX``."""
    assert isinstance(entry.value, KeyValue)
    return key_json(entry.value)


def render_session(entry: Entry) -> bytes:
    """Renders a session of ``sessions``."""
    assert isinstance(entry.value, Session)
    return session_json(entry.value)


def key(name: bytes, *, is_raw: bool) -> Lookup:
    """``/v1/kv/NAME``."""

    def rows(views: Views) -> Iterable[Row]:
        for entry in views[0].entries():
            assert isinstance(entry.value, KeyValue)
            yield Row(entry.value, "", raw_body(entry.value) if is_raw else key_json(entry.value))

    def shape(_views: Views, encoded: list[bytes]) -> bytes:
        return b"".join(encoded) if is_raw else list_body(encoded)

    def since(views: Views) -> int:
        """Returns the key's modify index, which is the index that clients hold. For a key restored from a Consul snapshot, it is below that
        of the view."""
        return next((entry.value.modify_index for entry in views[0].entries() if isinstance(entry.value, KeyValue)), 0)

    return Lookup(
        (key_topic(name),), ("key", is_raw), rows, shape, to_response=raw_response if is_raw else list_response, earlier_index=since
    )


def key_tree(prefix: bytes) -> Lookup:
    """``/v1/kv/PREFIX?recurse``."""
    return Lookup(
        (keys_topic(prefix),),
        "tree",
        _rows(render_key),
        lambda _views, encoded: list_body(encoded),
        lambda views: list_body(views[0].fragments(render_key)),
        is_heavy=True,
        to_response=list_response,
    )


def key_names(prefix: bytes, separator: bytes) -> Lookup:
    """``/v1/kv/PREFIX?keys``. As in Consul, a query wakes when a value changes, although the response does not show it. So the cached body
    starts with the index of the view, which makes it differ after every change. ``present`` removes that line."""

    def rows(views: Views) -> Iterable[Row]:
        for entry in views[0].entries():
            assert isinstance(entry.value, KeyValue)
            yield Row(entry.value, "", key_name(entry.value.key))

    def shape(views: Views, names: list[bytes]) -> bytes:
        """Joins the names. Only the empty prefix returns an empty list; other prefixes without keys get a 404."""
        return b"%d\n" % views[0].index + (join_list(names) if names or not prefix else b"")

    def present(body: bytes, pretty: bool, headers: Sequence[Header]) -> HttpResponse:
        return list_response(body.partition(b"\n")[2], pretty, headers)

    return Lookup((key_names_topic(prefix, separator),), ("names", separator), rows, shape, is_heavy=True, to_response=present)


def with_fallback(first: Lookup, second: Lookup) -> Lookup:
    """Returns a lookup that uses ``first`` while its topic has keys, and ``second`` otherwise. Both must be of the same kind and have one
    topic each."""

    def chosen(views: Views) -> tuple[Lookup, Views]:
        return (first, views[:1]) if len(views[0]) else (second, views[1:])

    def rows(views: Views) -> Iterable[Row | None]:
        lookup, own = chosen(views)
        return lookup.rows(own)

    def shape(views: Views, encoded: list[bytes]) -> bytes:
        lookup, own = chosen(views)
        return lookup.join_rows(own, encoded)

    return Lookup(first.topics + second.topics, first.key, rows, shape, is_heavy=first.is_heavy, to_response=first.to_response)


def sessions() -> Lookup:
    """``/v1/session/list``."""
    return _sessions(SESSIONS_TOPIC, "list", lambda _: True)


def node_sessions(node: str) -> Lookup:
    """``/v1/session/node/NODE``. The case of the name does not matter."""
    folded = node.lower()
    topic = Topic(TopicKind.NODE_SESSIONS, folded.encode(errors="replace").decode())  # a path need not be text
    return _sessions(topic, ("node", folded), lambda session: session.node.lower() == folded)


def session(session_id: str) -> Lookup:
    """``/v1/session/info/ID``."""

    def rows(views: Views) -> Iterable[Row]:
        for entry in views[0].entries():
            assert isinstance(entry.value, Session)
            yield Row(entry.value, entry.value.node, render_session(entry))

    topic = Topic(TopicKind.SESSION, session_id)
    return Lookup((topic,), "session", rows, lambda _views, encoded: join_list(encoded), to_response=sessions_response)


def _sessions(topic: Topic, name: object, is_wanted: Callable[[Session], bool]) -> Lookup:
    def rows(views: Views) -> Iterable[Row]:
        for entry, encoded in views[0].rendered(render_session):
            assert isinstance(entry.value, Session)
            if is_wanted(entry.value):
                yield Row(entry.value, entry.value.node, encoded)

    return Lookup((topic,), ("sessions", name), rows, lambda _views, encoded: join_list(encoded), to_response=sessions_response)


def _rows(render: Callable[[Entry], bytes]) -> Callable[[Views], Iterable[Row]]:
    def rows(views: Views) -> Iterable[Row]:
        for entry, encoded in views[0].rendered(render):
            assert entry.value is not None
            yield Row(entry.value, "", encoded)

    return rows
