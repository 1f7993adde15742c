"""A prepared get of one key."""

from __future__ import annotations

from msgspec import Struct

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_answers import FoundKey
from rostra.gateway.http.answer import Answer
from rostra.gateway.reads.key_values import key_json, list_answer, list_body, raw_answer, raw_body
from rostra.gateway.reads.reads import contact_headers


class KeyGet(Struct, frozen=True):
    """A key, and how to show it."""

    key: bytes
    consistency: Consistency
    is_raw: bool
    pretty: bool

    def answer(self, found: FoundKey, contact: Contact) -> Answer:
        """The answer, not compressed."""
        record, headers = found.record, contact_headers(max(1, found.index), contact)
        if self.is_raw:
            return raw_answer(raw_body(record) if record else b"", self.pretty, headers)
        return list_answer(list_body([key_json(record)] if record else []), self.pretty, headers)
