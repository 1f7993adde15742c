"""Templates for *small reads*: reads of a key, a short list of keys, a service, a node or a session, which get their records
directly from the catalog instead of a view.

A template holds everything that the route and the query string determine, so it can be reused for any name in the path. It says what to
request from the catalog, and renders the returned records. ``contact`` is the server's heartbeat, which says how fresh they are.
"""

from typing import Final

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_responses import FoundKey, KeyPrefix
from rostra.common.model.topics import NAMED, Topic, TopicKind
from rostra.gateway.http.encoding import indent_json
from rostra.gateway.http.response import FILTERED, HttpResponse, filtered_if, json_response
from rostra.gateway.reads.anonymous import token_need, token_need_headers
from rostra.gateway.reads.hidden import may_lack_entries, restricted_topics
from rostra.gateway.reads.key_values import keys_json, list_response, names_json, raw_body, raw_response
from rostra.gateway.reads.lookup import Lookup, Match
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import CONSISTENCY_HEADERS, contact_headers
from rostra.views.access.callers import TokenPermissions
from rostra.views.view import View

MAX_NAME_LENGTH: Final = 1024
"""Reads of longer names are left to the views, which limit the memory for such names."""
_BY_NAME: Final = (*NAMED, TopicKind.SESSION)


class KeyReadTemplate(Struct, frozen=True, kw_only=True):
    """The template for reading one key, or a list of keys that may be short."""

    consistency: Consistency
    pretty: bool
    is_raw: bool = False
    is_list: bool = False
    names_only: bool = False
    separator: bytes = b""

    def selector(self, name: bytes) -> bytes | KeyPrefix:
        return KeyPrefix(name, self.names_only, self.separator) if self.is_list else name

    def render(self, selector: bytes | KeyPrefix, found: FoundKey, contact: Contact) -> HttpResponse:
        """Returns the uncompressed response for what the catalog has found."""
        record, headers = found.record, contact_headers(found.index or 1, contact)
        if isinstance(selector, KeyPrefix):
            if self.names_only:  # only the empty prefix returns an empty list instead of a 404
                return list_response(names_json(found.listed) if found.listed or not selector.prefix else b"", self.pretty, headers)
            return list_response(keys_json(found.listed) if found.listed else b"", self.pretty, headers)
        if self.is_raw:
            return raw_response(raw_body(record) if record else b"", self.pretty, headers)
        return list_response(keys_json((record,)) if record else b"", self.pretty, headers)


class NameReadTemplate(Struct, frozen=True, kw_only=True):
    """The template for reading one service, node or session. It renders with the same ``Lookup`` (the function from views to JSON) as a
    read from views, so both give the same bytes."""

    consistency: Consistency
    pretty: bool
    kind: TopicKind
    lookup: Lookup
    """The lookup of an earlier read. Its name does not matter, because it renders whichever view it is given."""
    filter_text: str
    """The filter expression; ``match`` is its compiled form."""
    match: Match | None

    def render(self, topic: Topic, view: View, contact: Contact, permissions: TokenPermissions) -> HttpResponse:
        """Returns the uncompressed response for a one-shot view: records that were fetched once, without a subscription."""
        views = (view,)
        body = self.lookup.render(views, self.match)
        if (to_response := self.lookup.to_response) is not None:
            needs_token = token_need_headers(token_need(permissions, (topic,), has_filter=False), views)
            hidden = filtered_if(may_lack_entries(restricted_topics(permissions.caller, (topic,), topic.name), views))
            return to_response(body, self.pretty, (*needs_token, *hidden, *contact_headers(view.index or 1, contact)))
        headers = (CONSISTENCY_HEADERS[self.consistency], *contact_headers(view.index or 1, contact))
        if view.hides or not len(view):
            need = token_need(permissions, (topic,), has_filter=bool(self.filter_text))
            headers = (*token_need_headers(need, views), *((FILTERED,) if view.hides else ()), *headers)
        return json_response(indent_json(body) if self.pretty else body, headers=headers)


type ReadTemplate = KeyReadTemplate | NameReadTemplate


def template_of(read: Read) -> NameReadTemplate | None:
    """Returns the template for reads like this one. Returns None if they need views: they are of a list, block, use ``?cached``, or depend
    on more than the records."""
    lookup, options = read.lookup, read.options
    kind = lookup.topics[0].kind
    if len(lookup.topics) > 1 or kind not in _BY_NAME or options.index or options.max_stale_s or read.is_cached or read.near:
        return None
    return NameReadTemplate(
        consistency=read.consistency, pretty=read.pretty, kind=kind, lookup=lookup, filter_text=read.filter_text, match=read.match
    )
