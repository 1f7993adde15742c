"""A prepared get of one key."""

from __future__ import annotations

from typing import Any, Final

from rostra.common.model.consistency import Consistency, Contact
from rostra.common.model.key_answers import FoundKey
from rostra.gateway.http.answer import Answer
from rostra.gateway.reads.key_values import key_json, list_answer, list_body, raw_answer, raw_body
from rostra.gateway.reads.reads import contact_headers

KEPT_BYTES: Final = 16 * 1024
"""Longer responses are not kept for the next request."""


class KeyGet:
    """One prepared get: a key, and how to show it. It keeps its last response, which is sent again while nothing that it states changes."""

    __slots__ = ("_kept", "batch", "consistency", "gzip", "is_raw", "key", "pretty")

    def __init__(self, key: bytes, consistency: Consistency, *, is_raw: bool, pretty: bool, gzip: bool) -> None:
        self.key = key
        self.consistency = consistency
        self.is_raw = is_raw
        self.pretty = pretty
        self.gzip = gzip
        self.batch: Any = None
        """The ``KeyBatch`` that answers this get, once it has been asked."""
        self._kept: tuple[FoundKey, Contact, bytes, bytes] | None = None

    def answer(self, found: FoundKey, contact: Contact) -> Answer:
        """The answer, not compressed."""
        record, headers = found.record, contact_headers(max(1, found.index), contact)
        if self.is_raw:
            return raw_answer(raw_body(record) if record else b"", self.pretty, headers)
        return list_answer(list_body([key_json(record)] if record else []), self.pretty, headers)

    def kept_response(self, found: FoundKey, contact: Contact, date: bytes) -> bytes:
        """The last response if it still says what is true; else empty bytes."""
        kept = self._kept
        if kept is None or kept[2] is not date or kept[0] != found or kept[1] != contact:
            return b""
        return kept[3]

    def keep_response(self, found: FoundKey, contact: Contact, date: bytes, response: bytes) -> None:
        """Keeps a short response."""
        self._kept = (found, contact, date, response) if len(response) <= KEPT_BYTES else None
