"""Keys as the commands see them, over ``/v1/kv`` (https://developer.hashicorp.com/consul/api-docs/kv)."""

from __future__ import annotations

import os
from binascii import a2b_base64
from collections.abc import Mapping, Sequence
from functools import partial

from rostra.cli.http_api import Api, Refused
from rostra.client.settings import quote
from rostra.errors import BadRequest

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

QUERYING = "querying Consul agent"
WRITING = "Error! Failed writing data"
DELAY_HEADER = "x-rostra-lock-delay"


class KeyValue:
    """A key with its value, from the JSON of the API. ``session`` holds the lock; it is empty if there is none."""

    def __init__(self, record: Mapping[str, Any]) -> None:
        self.key: str = record["Key"]
        self.value = a2b_base64(record["Value"] or "")
        self.flags: int = record["Flags"]
        self.session: str = record.get("Session", "")
        self.lock_index: int = record["LockIndex"]
        self.create_index: int = record["CreateIndex"]
        self.modify_index: int = record["ModifyIndex"]


class Written:
    """Whether a write under a condition was done. If a lock is not free yet because its holder has died, rostra's agents say for how
    many seconds."""

    def __init__(self, is_done: bool, free_in_s: float) -> None:
        self.is_done, self.free_in_s = is_done, free_in_s


class KeyStore:
    """The keys behind one agent. Raises the errors of ``Api``; ``doing`` begins their text."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def get(self, key: str) -> KeyValue | None:
        return next(iter(self.read(key)[1]), None)

    def read(self, key: str, index: int = 0, query: Mapping[str, str] | None = None) -> tuple[int, list[KeyValue]]:
        """The index of the response, and the key, or with ``recurse`` in the query all keys that begin with it. With an ``index``, blocks
        until the response is another one."""
        found, records = self._api.block(path_of_key(key), QUERYING, index, query, may_be_missing=True)
        return found, [KeyValue(record) for record in records or ()]

    def names(self, prefix: str, separator: str) -> list[str]:
        """The keys that begin with the prefix, cut behind the next separator."""
        query = {"keys": "", "separator": separator}
        return self._api.block(path_of_key(prefix), QUERYING, 0, query, may_be_missing=True)[1] or []

    def name_of(self, argument: str, *, is_prefix: bool) -> str:
        """The key or prefix that an argument stands for. A slash at its start is cut, as by Consul, unless only the name with the slash has
        keys: the API can store such names."""
        cut = argument.removeprefix("/")
        if cut in (argument, ""):
            return cut
        exists = partial(self.names, separator="/") if is_prefix else self.get
        try:
            return argument if not exists(cut) and exists(argument) else cut
        except Refused:  # the request that follows shows what matters of it
            return cut

    def put(self, key: str, value: bytes, query: Mapping[str, str] | None = None, doing: str = WRITING) -> Written:
        """Writes the key. The query has flags and at most one condition: ``cas``, ``acquire`` or ``release``."""
        response = self._api.ask("PUT", path_of_key(key), doing, query, value)
        delay = response.headers.get(DELAY_HEADER, "")
        return Written(response.body.strip() == b"true", float(delay) if delay.replace(".", "", 1).isdecimal() else 0.0)

    def delete(self, key: str, query: Mapping[str, str] | None = None, doing: str = "deleting key") -> bool:
        """Whether the condition in the query (``cas``) held."""
        return self._api.ask("DELETE", path_of_key(key), doing, query).body.strip() == b"true"


def path_of_key(key: str) -> str:
    """A key is taken as it is written: its slashes are those of the path."""
    return "/v1/kv/" + quote(os.fsencode(key))


def key_argument(arguments: Sequence[str]) -> str:
    """The key or prefix after the flags, empty if there is none."""
    if len(arguments) > 1:
        raise BadRequest(f"Too many arguments (expected 1, got {len(arguments)})")
    return arguments[0] if arguments else ""


def has_hidden_characters(key: str) -> bool:
    """Whether the name has a character that a terminal does not show, such as the carriage return of a line from Windows."""
    return not os.fsencode(key).decode(errors="replace").isprintable()
