"""The forms of small reads: what a route and its query decide, whatever name the path has. A form says what to ask the catalog for, and
translates the records that it selects."""

from __future__ import annotations

from typing import Final, TypeAlias

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import FoundKey, KeyPrefix
from rostra.common.model.topics import NAMED, Topic, TopicKind
from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.response import FILTERED, HttpResponse, json_response
from rostra.gateway.reads.anonymous import need_headers, token_need
from rostra.gateway.reads.key_values import keys_json, list_response, names_json, raw_body, raw_response
from rostra.gateway.reads.lookup import Lookup, Match
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import LEVEL, contact_headers
from rostra.views.access.callers import TokenPermissions
from rostra.views.view import View

LONGEST_NAME: Final = 1024
"""The read of a longer name is left to the views, which bound the memory of such names."""


class KeyForm(Struct, frozen=True, kw_only=True):
    """The read of one key, or of a list of keys that may be short."""

    consistency: Consistency
    pretty: bool
    is_raw: bool = False
    is_list: bool = False
    names_only: bool = False
    separator: bytes = b""

    def wanted(self, name: bytes) -> bytes | KeyPrefix:
        return KeyPrefix(name, self.names_only, self.separator) if self.is_list else name

    def answer(self, wanted: bytes | KeyPrefix, found: FoundKey, contact: Contact) -> HttpResponse:
        """The response, not compressed."""
        record, headers = found.record, contact_headers(found.index or 1, contact)
        if isinstance(wanted, KeyPrefix):
            if self.names_only:  # only the list of all names exists when it is empty
                return list_response(names_json(found.listed) if found.listed or not wanted.prefix else b"", self.pretty, headers)
            return list_response(keys_json(found.listed) if found.listed else b"", self.pretty, headers)
        if self.is_raw:
            return raw_response(raw_body(record) if record else b"", self.pretty, headers)
        return list_response(keys_json((record,)) if record else b"", self.pretty, headers)


class NameForm(Struct, frozen=True, kw_only=True):
    """The read of one service or node. It renders with the lookup of the views, so both give the same bytes."""

    consistency: Consistency
    pretty: bool
    kind: TopicKind
    lookup: Lookup
    """That of any name: it renders the view that it is given."""
    text: str
    """The filter expression."""
    match: Match | None

    def answer(self, topic: Topic, view: View, contact: Contact, permissions: TokenPermissions) -> HttpResponse:
        """The response, not compressed."""
        views = (view,)
        body = self.lookup.render(views, self.match)
        headers = (LEVEL[self.consistency], *contact_headers(view.index or 1, contact))
        if view.hides or not len(view):
            need = token_need(permissions, (topic,), has_filter=bool(self.text))
            headers = (*need_headers(need, views), *((FILTERED,) if view.hides else ()), *headers)
        return json_response(indent_json(body) if self.pretty else body, headers=headers)


Form: TypeAlias = KeyForm | NameForm


def form_of(read: Read) -> NameForm | None:
    """The form of a prepared read. None if reads like it need views: they are of lists, block, are cached, or depend on more than the
    records."""
    lookup, options = read.lookup, read.options
    if len(lookup.topics) > 1 or lookup.topics[0].kind not in NAMED or options.index or options.max_stale_s or read.is_cached or read.near:
        return None
    kind = lookup.topics[0].kind
    return NameForm(consistency=read.consistency, pretty=read.pretty, kind=kind, lookup=lookup, text=read.text, match=read.match)
