"""The client that the commands use to read and write keys through ``/v1/kv`` (https://developer.hashicorp.com/consul/api-docs/kv)."""

import os
from binascii import a2b_base64
from collections.abc import Mapping, Sequence
from functools import partial
lazy from typing import Any

from rostra.cli.http_api import Api, Refused
from rostra.client.settings import quote
from rostra.errors import BadRequest

QUERYING = "querying Consul agent"
WRITING = "Error! Failed writing data"
DELAY_HEADER = "x-rostra-lock-delay"


class KeyValue:
    """A key with its value, from the JSON of the API. ``session`` is the ID of the lock holder, or empty."""

    def __init__(self, record: Mapping[str, Any]) -> None:
        self.key: str = record["Key"]
        self.value = a2b_base64(record["Value"] or "")
        self.flags: int = record["Flags"]
        self.session: str = record.get("Session", "")
        self.lock_index: int = record["LockIndex"]
        self.create_index: int = record["CreateIndex"]
        self.modify_index: int = record["ModifyIndex"]


class PutResult:
    """The result of a conditional write.

    ``is_done`` says whether it was applied. ``free_in_s`` is the remaining lock delay, which only rostra's agents report, or else 0.
    """

    def __init__(self, is_done: bool, free_in_s: float) -> None:
        self.is_done, self.free_in_s = is_done, free_in_s


class KeyStore:
    """Reads and writes keys through one agent. Raises the errors of ``Api``, whose messages start with the description ``doing``."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def get(self, key: str) -> KeyValue | None:
        return next(iter(self.read(key)[1]), None)

    def read(self, key: str, index: int = 0, query: Mapping[str, str] | None = None) -> tuple[int, list[KeyValue]]:
        """Returns the index of the response and the matching records: the key, or with ``recurse`` in the query all keys with that prefix.

        With an ``index``, blocks until the result has changed since then.
        """
        found, records = self._api.blocking_query(path_of_key(key), QUERYING, index, query, may_be_missing=True)
        return found, [KeyValue(record) for record in records or ()]

    def names(self, prefix: str, separator: str) -> list[str]:
        """Returns the names of the keys with the prefix, truncated after the next separator."""
        query = {"keys": "", "separator": separator}
        return self._api.blocking_query(path_of_key(prefix), QUERYING, 0, query, may_be_missing=True)[1] or []

    def name_of(self, argument: str, *, is_prefix: bool) -> str:
        """Returns the key or prefix that an argument refers to.

        A leading slash is removed, as in Consul, unless keys exist only under the name with the slash. The API can store such names.
        """
        stripped = argument.removeprefix("/")
        if stripped in (argument, ""):
            return stripped
        exists = partial(self.names, separator="/") if is_prefix else self.get
        try:
            return argument if not exists(stripped) and exists(argument) else stripped
        except Refused:  # the actual request will report the error if it matters
            return stripped

    def put(self, key: str, value: bytes, query: Mapping[str, str] | None = None, doing: str = WRITING) -> PutResult:
        """Writes the key. The query has flags and at most one condition: ``cas``, ``acquire`` or ``release``."""
        response = self._api.request("PUT", path_of_key(key), doing, query, value)
        delay = response.headers.get(DELAY_HEADER, "")
        return PutResult(response.body.strip() == b"true", float(delay) if delay.replace(".", "", 1).isdecimal() else 0.0)

    def delete(self, key: str, query: Mapping[str, str] | None = None, doing: str = "deleting key") -> bool:
        """Deletes the key. Returns whether the condition in the query (``cas``) held."""
        return self._api.request("DELETE", path_of_key(key), doing, query).body.strip() == b"true"


def path_of_key(key: str) -> str:
    """Returns the URL path of a key. Its slashes are not escaped."""
    return "/v1/kv/" + quote(os.fsencode(key))


def key_argument(arguments: Sequence[str]) -> str:
    """Returns the only positional argument, or an empty string if there is none."""
    if len(arguments) > 1:
        raise BadRequest(f"Too many arguments (expected 1, got {len(arguments)})")
    return arguments[0] if arguments else ""


def has_hidden_characters(key: str) -> bool:
    """Whether the name has a character that a terminal does not show, such as the carriage return of a line from Windows."""
    return not os.fsencode(key).decode(errors="replace").isprintable()
