"""Converts the protobuf responses of ``ConsoleService`` to JSON values. Fields with default values are included, so that the ``.proto``
file also describes the JSON."""

from collections.abc import Callable, Sequence
from functools import cache
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, EnumDescriptor, FieldDescriptor
from google.protobuf.message import Message

from rostra.common.loop.time_slices import in_slices, start_request

type Fields = dict[str, Any]
type Converter = Callable[[Any], Any]

_UNSPECIFIED: Final = "UNSPECIFIED"


async def response_fields(response: Message) -> Fields:
    """Returns the fields of a response. The fields of ``summary``, and ``index`` and ``known_leader`` of ``meta``, are moved to the top
    level. Rows are converted in time slices, because a thousand of them would block the event loop too long."""
    fields: Fields = {}
    for name, convert in _converters(response.DESCRIPTOR):
        value = getattr(response, name)
        if name == "rows":
            fields[name] = [fields_of(row) async for row in in_slices(value, await start_request())]
        else:
            fields[name] = value if convert is None else convert(value)
    fields = {**fields.pop("summary", {}), **fields}
    meta = fields.pop("meta")
    return {"index": meta["index"], "known_leader": meta["known_leader"], **fields}


def fields_of(message: Message) -> Fields:
    """Returns a message's fields by name. An enum value becomes a word such as ``passing``, or an empty string if unspecified. Bytes become
    text."""
    return {
        name: getattr(message, name) if convert is None else convert(getattr(message, name))
        for name, convert in _converters(message.DESCRIPTOR)
    }


@cache
def _converters(message: Descriptor) -> Sequence[tuple[str, Converter | None]]:
    """Returns the name and the converter of each field of a message type. The converter is None for values that need none."""
    return [(field.name, _converter(field)) for field in message.fields]


def _converter(field: FieldDescriptor) -> Converter | None:
    convert: Converter | None = None
    if field.message_type is not None:
        if field.message_type.GetOptions().map_entry:
            return dict
        convert = fields_of
    elif field.enum_type is not None:
        words = _words(field.enum_type)
        convert = lambda number: words.get(number, "")  # noqa: E731 (a newer server may know more values)
    elif field.type == FieldDescriptor.TYPE_BYTES:
        convert = key_text
    if not field.is_repeated:
        return convert
    return list if convert is None else lambda values: [convert(value) for value in values]


def _words(enum: EnumDescriptor) -> dict[int, str]:
    prefix = enum.values[0].name.removesuffix(_UNSPECIFIED)
    return {value.number: value.name.removeprefix(prefix).lower() for value in enum.values if value.number}


def key_text(key: bytes) -> str:
    """Decodes a key. Invalid UTF-8 is replaced, as in ``/v1/kv``."""
    return key.decode(errors="replace")
