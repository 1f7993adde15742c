"""Parses the requests of ``/v1/kv`` into a key and an operation. Error statuses and texts are Consul's.

A key is the path after ``/v1/kv/``, percent-decoded once, as bytes. ``//``, ``..`` and a leading slash are part of it, and it need not be
UTF-8. Consul redirects such a name to its *clean* form, without those segments, and a client that follows the redirect writes an empty
value. So only reads use the clean form here, and only if they find nothing under the name itself. The catalog then refuses
writes to that name.
"""

from typing import Final
from urllib.parse import unquote_to_bytes

from msgspec.structs import replace

from rostra.common.model.keys import KeyOperation, KeyVerb, normalized_key
from rostra.gateway.api.kv.session_requests import session_id
from rostra.gateway.http.request import MAX_INDEX, Parameters, Request, clean_path
from rostra.gateway.http.response import HttpError

PREFIX: Final = b"/v1/kv/"
_CONDITIONS: Final = {"cas": KeyVerb.CAS, "acquire": KeyVerb.LOCK, "release": KeyVerb.UNLOCK}


def key_of(request: Request) -> bytes:
    """Returns the key or prefix in the path."""
    raw = request.raw_path
    return (unquote_to_bytes(raw) if b"%" in raw else raw)[len(PREFIX) :]


def key_if_clean(raw_path: bytes) -> bytes | None:
    """Returns the key or prefix in the path. Returns None if it has empty, ``.`` or ``..`` segments, because a read may then have to try
    its clean form too."""
    path = unquote_to_bytes(raw_path) if b"%" in raw_path else raw_path
    return path[len(PREFIX) :] if clean_path(path) == path else None


def with_clean_key(request: Request) -> Request | None:
    """Returns a copy of the request whose key has no empty, ``.`` or ``..`` segments. Returns None if the key has none, or if nothing of it
    would remain."""
    key = key_of(request)
    clean = normalized_key(key)
    if clean == key or not (clean or is_list(request.parameters)):
        return None
    return replace(request, raw_path=PREFIX + clean.replace(b"%", b"%25"))


def is_list(parameters: Parameters) -> bool:
    """Whether the request is for all keys with a prefix. The parameters count with any value, even ``false``."""
    return "recurse" in parameters or "keys" in parameters


def separator_of(parameters: Parameters) -> bytes:
    """Returns the separator for ``?keys``. Old clients send it as ``seperator``."""
    return parameters.get("separator", parameters.get("seperator")).encode()


def required_key(request: Request) -> bytes:
    """Returns the key in the path. Raises 400 if there is none."""
    key = key_of(request)
    if not key:
        raise HttpError(400, "Missing key name")
    return key


def put_operation(request: Request) -> KeyOperation:
    """Returns the operation for a PUT: https://developer.hashicorp.com/consul/api-docs/kv#create-update-key"""
    key, parameters = required_key(request), request.parameters
    if not parameters:
        return KeyOperation(KeyVerb.SET, key, request.body)
    conditions = _only_one(parameters, *_CONDITIONS)
    flags = _number(parameters, "flags") if "flags" in parameters else 0
    if not conditions:
        return KeyOperation(KeyVerb.SET, key, request.body, flags)
    (condition,) = conditions
    if condition == "cas":
        return KeyOperation(KeyVerb.CAS, key, request.body, flags, index=_number(parameters, condition))
    session = parameters.get(condition)
    if not session:
        raise HttpError(500, "missing session")
    if condition == "acquire":
        session = session_id(session)
    return KeyOperation(_CONDITIONS[condition], key, request.body, flags, session=session.lower())


def delete_operation(request: Request) -> KeyOperation:
    """Returns the operation for a DELETE: https://developer.hashicorp.com/consul/api-docs/kv#delete-key"""
    parameters = request.parameters
    if "recurse" in parameters:
        _only_one(parameters, "cas", "recurse")
        return KeyOperation(KeyVerb.DELETE_TREE, key_of(request))
    key = required_key(request)
    if "cas" in parameters:
        return KeyOperation(KeyVerb.DELETE_CAS, key, index=_number(parameters, "cas"))
    return KeyOperation(KeyVerb.DELETE, key)


def _only_one(parameters: Parameters, *names: str) -> list[str]:
    """Returns those of ``names`` that are given. Raises 400 if there are several."""
    given = [name for name in names if name in parameters]
    if len(given) > 1:
        raise HttpError(400, f"Conflicting flags: {parameters.encoded()}")
    return given


def _number(parameters: Parameters, name: str) -> int:
    """Parses an unsigned 64-bit decimal number. Errors have status 500 and the texts of Go's ``strconv``, as in Consul, because clients
    match them."""
    text = parameters.get(name)
    if not (text.isascii() and text.isdigit()):
        raise HttpError(500, f"strconv.ParseUint: parsing {quoted(text)}: invalid syntax")
    digits = text.lstrip("0")
    number = int(digits or "0") if len(digits) <= len(str(MAX_INDEX)) else MAX_INDEX + 1
    if number > MAX_INDEX:
        raise HttpError(500, f"strconv.ParseUint: parsing {quoted(text)}: value out of range")
    return number


def quoted(text: str) -> str:
    """Returns the text in double quotes, with unprintable characters escaped."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + "".join(each if each.isprintable() else each.encode("unicode_escape").decode() for each in escaped) + '"'
