"""Finds the field of a gRPC request that an error is about.

HTTP and gRPC share their validation rules, which name fields as the HTTP API does: ``Service.Port``. ``google.rpc.BadRequest`` needs a path
in the request: ``registration.service.port``.
"""

import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, Final

from google.protobuf import descriptor_pool, message_factory

_OTHER_NAMES: Final = {
    "BindVars": ("template_variable",),
    "BootstrapSecret": ("secret_id",),
    "Coord": ("coordinate",),
    "Coord.Vec": ("coordinate.vec",),
    "DNS.TTL": ("dns_ttl",),
    "ID": ("id", "accessor_id", "service_id", "check_id"),
    "Node": ("node.name", "node"),
    "NodeMeta": ("node_meta", "node.meta"),
    "Service.Service": ("service.service", "service.name"),
    "TemplateName": ("templated_policies.template",),
    "TemplateVariables.Name": ("templated_policies.name",),
    "Token": ("token", "secret"),
    "at": ("at_index",),
    "revive-auth-method": ("revived.auth_methods",),
    "revive-binding-rule": ("revived.binding_rules",),
    "revive-policy": ("revived.policies",),
    "revive-role": ("revived.roles",),
}
"""HTTP field names whose gRPC names differ by more than spelling."""
_MAX_PARTS: Final = 8
_PART: Final = re.compile(r"(\w*)(?:\[([0-9]{1,9})\])?")
_SPELLING: Final = re.compile(r"_(ms|ns|json)$|_|(?<=^check)s$")

type _Path = tuple[Any, ...]
"""Descriptors of fields, from the request inwards."""


def request_field(method: str, request: Any, field: str) -> str:
    """Returns the path of the field in a request of the method, or an empty string if there is no such field.

    The path stops at a map, at a JSON string, and at a list if the item is unknown. If ``request`` is a decoded message, its content
    decides between fields of the same name.
    """
    try:
        kind = descriptor_pool.Default().FindMethodByName(method).input_type
    except KeyError:
        return field  # xDS has no descriptor, and shares no validation rule with HTTP
    if getattr(request, "DESCRIPTOR", None) is not kind:
        request = message_factory.GetMessageClass(kind)()
    parts = field.split(".", _MAX_PARTS)[:_MAX_PARTS]
    while parts:
        name = ".".join(parts)
        found = [each for other in _OTHER_NAMES.get(name, (name,)) for each in _matches(request, other)]
        if found:
            return min(found, key=lambda each: each[0])[1]
        parts.pop()
    return ""


def _matches(request: Any, name: str) -> Iterator[tuple[tuple[int, int], str]]:
    """Yields a rank and the text of each path that contains the parts of the name in order, and ends with the last part.

    The best match has the lowest rank: it passes through the fewest absent messages, and then has the fewest other fields.
    """
    parts = [(_normalized(found[1]), found[2]) for part in name.split(".") if (found := _PART.match(part))]
    for names, path in _paths(request.DESCRIPTOR):
        outer = iter(names[:-1])
        if names[-1] == parts[-1][0] and all(part in outer for part, _ in parts[:-1]):
            absent, text = _follow(request, path, [dict(parts).get(each) for each in names])
            yield (absent, len(path) - len(parts)), text


def _follow(message: Any, path: _Path, indexes: Sequence[str | None]) -> tuple[int, str]:
    """Returns the number of absent messages on the path, and the path as text."""
    absent, names = 0, []
    for field, index in zip(path, indexes, strict=True):
        names.append(field.name)
        value = getattr(message, field.name)
        if field.is_repeated and index and not _is_map(field):
            names[-1] += f"[{index}]"
            value = value[int(index) : int(index) + 1]
        if len(names) == len(path):
            break
        if not field.is_repeated:
            absent += not message.HasField(field.name)
            message = value
        elif len(value) == 1 or index:
            names[-1] += "" if index else "[0]"
            message = value[0] if value else message_factory.GetMessageClass(field.message_type)()
        else:
            absent += 0 if value else len(path) - len(names)
            break
    return absent, ".".join(names)


@cache
def _paths(kind: Any) -> Sequence[tuple[tuple[str, ...], _Path]]:
    """Returns all field paths of a message type, each with its normalized names."""
    paths: list[_Path] = [(field,) for field in kind.fields]
    for path in paths:  # the list grows meanwhile
        if path[-1].message_type is not None and not _is_map(path[-1]):
            paths.extend((*path, field) for field in path[-1].message_type.fields if field not in path)
    return [(tuple(_normalized(field.name) for field in path), path) for path in paths]


def _is_map(field: Any) -> bool:
    return field.message_type is not None and bool(field.message_type.GetOptions().map_entry)


def _normalized(name: str) -> str:
    """Returns the name in lower case, without underscores and unit suffix. HTTP's ``Check`` is an item of ``checks``."""
    return _SPELLING.sub("", name.lower())
