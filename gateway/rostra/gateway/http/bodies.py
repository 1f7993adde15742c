"""Decodes the JSON bodies of writes.

Field names match in any case, with or without underscores. A null field counts as absent; a null in a list or map is an empty value. An
unknown field is refused by name. Unlike in Consul, nothing may follow the JSON value. Lists and objects are counted before they are
converted (``rostra.common.model.list_limits``). Invalid Unicode is replaced in free text, and refused elsewhere.
"""

import contextlib
import types
import typing
from collections.abc import Mapping, Set
from functools import lru_cache
from typing import Any, ClassVar, Final

import msgspec

from rostra.common.model.list_limits import LOWEST_LIMIT, MAX_ITEMS, ItemCounter
from rostra.errors import BadRequest
from rostra.gateway.http.charsets import REPLACEMENT, in_utf8
from rostra.gateway.http.response import HttpError


class Body(msgspec.Struct, rename="pascal", forbid_unknown_fields=True):
    """A JSON object of a write. The class variables name fields in lower case, without underscores."""

    aliases: ClassVar[Mapping[str, str]] = {}
    """Alternative names of fields. The canonical name has precedence, unless its value is empty."""
    ignored: ClassVar[Set[str]] = frozenset()
    """Fields that reads return but a write cannot set. They are accepted and ignored."""
    unsupported: ClassVar[Mapping[str, str]] = {}
    """Fields of other Consul versions, each with the reason why it is rejected. They are accepted if empty or ``default``."""
    null_is_empty: ClassVar[Set[str]] = frozenset()
    """Canonical names of fields for which null is an empty value, unlike an absent field."""
    max_items: ClassVar[Mapping[str, int]] = {}
    """Lists with a lower limit than the usual one, if this object is the whole body."""
    free_text: ClassVar[Set[str]] = frozenset()
    """Fields that are only shown to people, so that an invalid character is no reason to refuse the write."""
    wrappers: ClassVar[Set[str]] = frozenset()
    """Keys under which a configuration file nests this object. They get a specific error."""


_CONTAINERS: Final = (dict, list)
_ERROR_PREFIX: Final = "Request decode failed: "
_NAME_LENGTH: Final = 64
"""Maximum number of characters of a field's name in an error."""


class _BadBodyError(Exception):
    """The text says what is wrong with the body."""


def decode_body[T](body: bytes, kind: type[T], error_prefix: str = _ERROR_PREFIX) -> T:
    """Decodes ``body`` as a ``kind``, which is a ``Body`` or a list of them.

    Raises a 400 that names the invalid field; a kind with ``forbid_unknown_fields`` also rejects unknown ones. ``error_prefix`` starts the
    error text, and differs between endpoints. Raises a 413 that names a list with too many items.
    """
    try:
        if len(body) > LOWEST_LIMIT and sum(map(body.count, b",[{")) > LOWEST_LIMIT:  # each item follows one of these
            _count_items(body, getattr(kind, "max_items", {}))
        if (decoded := _decode_fast(body, kind)) is not None:
            return decoded
        return _decode_leniently(body, kind)
    except _BadBodyError as error:
        raise HttpError(400, f"{error_prefix}{error}") from None
    except RecursionError:
        raise HttpError(400, f"{error_prefix}nested too deeply") from None


def _count_items(body: bytes, max_items: Mapping[str, int]) -> None:
    """Raises 413 if the body has too many items. Counts also in fields that are ignored, because the conversion inspects some of them."""
    count = ItemCounter()

    def visit(value: dict[str, Any] | list[Any], path: str, limit: int) -> None:
        count.add(path or "the body", len(value), limit)
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            if item and type(item) in _CONTAINERS:
                if isinstance(key, int):
                    visit(item, f"{path}[{key}]", MAX_ITEMS)
                elif path:
                    visit(item, f"{path}.{key[:_NAME_LENGTH]}", MAX_ITEMS)
                else:
                    visit(item, key[:_NAME_LENGTH], max_items.get(_normalized(key), MAX_ITEMS))

    try:
        if type(whole := _parsed(body)[0]) in _CONTAINERS:
            visit(whole, "", MAX_ITEMS)
    except BadRequest as error:
        raise HttpError(413, str(error)) from None


_SLOW_PATH_MARKERS: Final = (b"null", b"Definition", b"Connect", b"\\")
"""A body that contains one of these needs the slow path. A null can stand for an empty value. ``Definition`` and ``Connect`` ignore unknown
fields, and so would ignore known ones in another spelling. An escape can hide either name."""
_decoders: Final[dict[type[Any], msgspec.json.Decoder[Any]]] = {}


def _decode_fast[T](body: bytes, kind: type[T]) -> T | None:
    """Decodes a body whose fields all have their canonical names, in a quarter of the time. Returns None for any other or invalid body, and
    for a kind that ignores unknown fields, because it would ignore known ones in another spelling too."""
    config = getattr(kind.__args__[0] if isinstance(kind, types.GenericAlias) else kind, "__struct_config__", None)
    if config is None or not config.forbid_unknown_fields or any(each in body for each in _SLOW_PATH_MARKERS):
        return None
    try:
        body.decode()
        decoder = _decoders.get(kind) or _decoders.setdefault(kind, msgspec.json.Decoder(kind))
        decoded: T = decoder.decode(body)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None
    return decoded


def _parsed(body: bytes) -> tuple[Any, bool]:
    """Returns the JSON value, and whether characters were replaced in it."""
    if not body.strip():
        raise _BadBodyError("EOF")
    with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError):
        body.decode()
        return msgspec.json.decode(body), False
    text, is_replaced = in_utf8(body)
    try:
        return msgspec.json.decode(text), is_replaced
    except msgspec.DecodeError as error:
        problem = "unexpected EOF" if "truncated" in str(error) else str(error)
        # In GBK, Big5 and Shift_JIS, the second byte of a character can be that of a backslash.
        raise _BadBodyError(f"{problem}; the body is not valid UTF-8" if is_replaced else problem) from None


def _decode_leniently[T](body: bytes, kind: type[T]) -> T:
    raw, is_replaced = _parsed(body)
    if raw is None:
        raw = _zero(kind)
    try:
        decoded = msgspec.convert(_canonical(raw, kind), kind)
    except msgspec.ValidationError as error:
        raise _BadBodyError(str(error).replace(" - at `$.", " at `").replace(" - at `$`", "").replace(" - at `$[", " at `[")) from None
    if is_replaced:
        _refuse_replaced(decoded, "")
    return decoded


def _refuse_replaced(value: object, path: str) -> None:
    """Raises if a replacement character occurs outside free text, because two different names could become the same."""
    if isinstance(value, str):
        if REPLACEMENT in value:
            raise _BadBodyError(f"invalid UTF-8 or unpaired surrogate at `{path.removeprefix('.')}`")
    elif isinstance(value, msgspec.Struct):
        for attribute, name in zip(value.__struct_fields__, value.__struct_encode_fields__, strict=True):
            if _normalized(name) not in getattr(value, "free_text", ()):
                _refuse_replaced(getattr(value, attribute), f"{path}.{name}")
    elif isinstance(value, dict):
        for item in (*value, *value.values()):
            _refuse_replaced(item, path)
    elif isinstance(value, list | tuple):
        for position, item in enumerate(value):
            _refuse_replaced(item, f"{path}[{position}]")


@lru_cache
def _fields(kind: type[Body]) -> Mapping[str, tuple[str, Any]]:
    """Returns the canonical name and the type of each field, keyed by both its canonical and its normalized name."""
    fields = {field.encode_name: (field.encode_name, field.type) for field in msgspec.structs.fields(kind)}
    return fields | {_normalized(name): field for name, field in fields.items()}


def _normalized(name: str) -> str:
    """Returns the name in lower case, without underscores."""
    return name.lower().replace("_", "")


@lru_cache
def _bare(kind: Any) -> Any:
    """Returns the type without ``None``, ``UnsetType`` and annotations."""
    while True:
        origin = typing.get_origin(kind)
        if origin in (typing.Union, types.UnionType):
            kind = next(part for part in typing.get_args(kind) if part is not type(None) and part is not msgspec.UnsetType)
        elif origin is typing.Annotated:
            kind = typing.get_args(kind)[0]
        else:
            return kind


@lru_cache
def _item_type(kind: Any) -> Any:
    """Returns the type of the items of a list or of the values of a map; None if it is not declared."""
    return next((each for each in reversed(typing.get_args(kind)) if each is not Ellipsis), None)


def _zero(kind: Any) -> object:
    """Returns the empty value of a type, which replaces a null in a list or map."""
    bare = _bare(kind)
    if isinstance(bare, type) and issubclass(bare, msgspec.Struct):
        return {}
    return (typing.get_origin(bare) or bare)()


def _canonical(value: object, kind: Any) -> object:
    """Returns ``value`` with the field names of ``kind`` and without nulls. Values of a wrong type stay, for the conversion to refuse."""
    if type(value) not in _CONTAINERS:
        return value
    kind = _bare(kind)
    if isinstance(value, list):
        inner = _item_type(kind)
        return value if inner is None or inner is Any else [_zero(inner) if item is None else _canonical(item, inner) for item in value]
    assert isinstance(value, dict)
    if isinstance(kind, type) and issubclass(kind, Body):
        return _object(value, kind)
    inner = _item_type(kind)
    if inner is None or inner is Any:
        return value
    return {key: _zero(inner) if item is None else _canonical(item, inner) for key, item in value.items()}


def _object(value: dict[str, object], kind: type[Body]) -> dict[str, object]:
    """Returns a JSON object with the field names of ``kind``. Refuses other fields, unless they are ignored or have no effect."""
    fields, found, others = _fields(kind), dict[str, object](), []
    for key, item in value.items():
        field = fields.get(key) or fields.get(_normalized(key))
        if field is None:
            others.append(key)
        elif item is not None:
            found[field[0]] = _canonical(item, field[1]) if type(item) in _CONTAINERS else item
        elif field[0] in kind.null_is_empty:
            found[field[0]] = _zero(field[1])
    for key in others if kind.__struct_config__.forbid_unknown_fields else ():
        name, item = _normalized(key), value[key]
        if name in kind.wrappers and type(item) in _CONTAINERS and not found.get("Name"):
            raise _BadBodyError(
                f'json: unknown field "{key}": this wrapper is valid only in configuration files; send a single definition without it'
            )
        if name in kind.aliases:
            own_name, own_type = fields[kind.aliases[name]]
            if item is not None and not found.get(own_name):
                found[own_name] = _canonical(item, own_type)
        elif name in kind.unsupported:
            if not _has_no_effect(item):
                raise _BadBodyError(f'"{key}" is not supported: {kind.unsupported[name]}')
        elif name not in kind.ignored:
            raise _BadBodyError(f'json: unknown field "{key}"')
    return found


def _has_no_effect(value: object) -> bool:
    """Whether a field of another Consul version is empty or ``default``."""
    if isinstance(value, dict):
        return all(map(_has_no_effect, value.values()))
    if isinstance(value, list):
        return all(map(_has_no_effect, value))
    return not value or value == "default"
