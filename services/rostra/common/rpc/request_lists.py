"""Limits the number of items in the lists and maps of a gRPC request, by walking its protobuf descriptor. The limits are in
``rostra.common.model.list_limits``."""

from functools import cache
from typing import Any, Final, NamedTuple

from google.protobuf.message import Message

from rostra.common.model.list_limits import LOWEST_LIMIT, MAX_ITEMS, MAX_LOCAL_CHECKS, ItemCounter

NOT_COUNTED: Final = (
    # Between servers. Their messages carry the log, which is never refused.
    "rostra.v1.RaftService.",
    "rostra.v1.ConsensusService.",
    # Between the processes of a node. Gossip passes their metrics on without converting them, and limits the size of a description.
    "rostra.v1.ProcessService.Report",
    # Batches of many clients' requests, which must not wait or fail together. These methods apply the limits themselves.
    "rostra.v1.AgentlessService.ReportReplica",
    "rostra.v1.BatchService.",
    "rostra.v1.CatalogStreamService.Write",
    "rostra.v1.KeyValueService.GetKeys",
    "rostra.v1.SessionService.RenewSessions",
    # Receives raw bytes, and applies the limits itself.
    "envoy.service.discovery.",
)
"""The prefixes of the full names of methods whose requests are not counted here."""
LOWER_LIMITS: Final = {"rostra.v1.RegisterServiceRequest.checks": MAX_LOCAL_CHECKS + 1}
"""Fields with a lower limit than ``MAX_ITEMS``. One more check is allowed, because HTTP has the field ``Check`` in addition to
``Checks``."""
LONG_WRITE_BYTES: Final = 16 * 1024
"""The size above which a write waits for a time slice. The writes behind it wait too, so the limit is above the size of usual
registrations."""


class _Field(NamedTuple):
    """A list or map with its ``limit``, or a single message (limit 0). ``has_lists`` is whether its messages can have lists."""

    name: str
    limit: int
    has_lists: bool
    is_map: bool


def has_counted_lists(method: str, example: Message) -> bool:
    """Whether the requests of a method are counted. ``example`` is any request of that method."""
    return not method.startswith(NOT_COUNTED) and _has_lists(example.DESCRIPTOR)


def count_lists(request: Message) -> None:
    """Raises ``BadRequest``, which names the field, if the request has too many items."""
    if request.ByteSize() > LOWEST_LIMIT:
        _count(request, "", ItemCounter())


def is_long_write(write: Any) -> bool:
    """Whether a write of the Write stream may take so long to convert that it must wait for a time slice of the event loop
    (``time_slices``)."""
    return not write.command.HasField("key") and write.ByteSize() > LONG_WRITE_BYTES


def _count(message: Any, path: str, count: ItemCounter) -> None:
    for name, limit, has_lists, is_map in _fields(message.DESCRIPTOR):
        if not limit:
            if message.HasField(name):
                _count(getattr(message, name), f"{path}{name}.", count)
        elif items := getattr(message, name):
            count.add(path + name, len(items), limit)
            for number, item in enumerate(items.values() if is_map else items) if has_lists else ():
                _count(item, f"{path}{name}[{number}].", count)


@cache
def _fields(kind: Any) -> tuple[_Field, ...]:
    """Returns the fields of a type of message that are lists or can contain some."""
    found = []
    for field in kind.fields:
        inner = field.message_type
        is_map = inner is not None and inner.GetOptions().map_entry
        has_lists = _has_lists(inner.fields_by_name["value"].message_type if is_map else inner)
        if field.is_repeated or has_lists:
            found.append(_Field(field.name, LOWER_LIMITS.get(field.full_name, MAX_ITEMS) if field.is_repeated else 0, has_lists, is_map))
    return tuple(found)


@cache
def _has_lists(kind: Any, outer: tuple[Any, ...] = ()) -> bool:
    if kind is None or kind in outer:
        return False
    return any(field.is_repeated or _has_lists(field.message_type, (*outer, kind)) for field in kind.fields)
