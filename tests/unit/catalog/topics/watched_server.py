"""A catalog with one Watch stream, and tokens with partial permissions."""

from collections.abc import Mapping
from typing import Any

from rostra.catalog.serving.key_reads import list_keys
from rostra.catalog.store.topic_types import topic_entries
from rostra.catalog.store.visibility import sees_key, shows
from rostra.catalog.streams.watch_stream import Send, SendDelta, SendPart, WatchState
from rostra.catalog.topics.publications import Publications
from rostra.common.access import Caller, Level, Permissions, Policy, read_rules
from rostra.common.model.changes import Command
from rostra.common.model.keys import key_bytes, key_text
from rostra.common.model.proto_topics import entry_from_proto
from rostra.common.model.topics import Topic, TopicKind, prefix_and_separator
from rostra.v1 import catalog_stream_pb2

from ..helpers import Book

WEB = Topic(TopicKind.SERVICE, "web")


def reader(*rules: str) -> Caller:
    """A token that may read these names, or may not if they begin with "-"."""
    text = "\n".join(f'{rule.removeprefix("-")} {{ policy = "{"deny" if rule[0] == "-" else "read"}" }}' for rule in rules)
    return Caller("token", Permissions([Policy("p", read_rules(text).rules)], datacenter="dc1", default=Level.DENY))


class Server:
    """A catalog with one stream, and what the watcher has of each subscription."""

    def __init__(self, **limits: int) -> None:
        self.book = Book()
        self.publications = Publications(self.book.state, **limits)
        self.session = WatchState(lambda: None)
        self.views: dict[int, dict[str, Any]] = {}
        self.indexes: dict[int, int] = {}
        self._parts: dict[int, dict[str, Any]] = {}

    def do(self, command: Command) -> None:
        applied = self.book.do(command)
        self.publications.publish(self.book.state.applied_index, applied)
        self.publications.flush()

    def watch(self, number: int, topic: Topic, caller: Caller | None = None, resume_index: int | None = None) -> None:
        self.session.subscribe(number, self.publications.open(topic, caller), resume_index, may_share=True)

    def drain(self) -> list[Send]:
        sent: list[Send] = []
        while sends := self.session.turn():
            sent += sends
        for send in sent:
            if isinstance(send, SendDelta):
                for number in (send.subscription, *send.also):
                    self._set(number, self.views[number] | decoded(send.delta.entries), send.delta.index)
            elif isinstance(send, SendPart):
                parts = self._parts.pop(send.subscription, {}) | (self.views[send.like] if send.like else decoded(send.part.entries))
                if send.part.more:
                    self._parts[send.subscription] = parts
                else:
                    self._set(send.subscription, parts, send.part.index)
        return sent

    def truth(self, topic: Topic, caller: Caller) -> Mapping[str, Any]:
        state = self.book.state
        if topic.kind is TopicKind.KEY_NAMES:
            prefix, separator = map(key_bytes, prefix_and_separator(topic))
            found = list_keys(state, prefix, names_only=True, separator=separator, sees=lambda key: sees_key(caller, key))
            return {key_text(record.key): record for part in found.parts() for record in part}
        entries = topic_entries(state.store, state.topics, topic)
        return {entry.key: entry.value for entry in entries if shows(topic, entry, caller, state.store)}

    def _set(self, number: int, values: dict[str, Any], index: int) -> None:
        self.views[number] = {key: value for key, value in values.items() if value is not None}
        self.indexes[number] = index


def decoded(data: bytes) -> dict[str, Any]:
    return {entry.key: entry.value for entry in map(entry_from_proto, catalog_stream_pb2.TopicDelta.FromString(data).entries)}
