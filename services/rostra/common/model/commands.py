"""The registry of the command types in the replicated log. ``COMMANDS`` has one row for each, with its encoding and validation.

A new type needs a message in command.proto, an entry in ``rostra.common.model.changes.Command``, a row here, and a case in
``rostra.catalog.core.state``. The type checker reports a missing case.

A *level* is a version number of the command format. During an upgrade, servers of two versions apply the same log and must reach the same
state (docs/design/versions.md). A command that an older server would not understand, or would apply differently, therefore needs a new
level, and is refused until every server understands that level.

A new type has its level in its row. A new *field* of an existing command or record has its level in ``FIELD_LEVELS``. The newest level is
``COMMAND_LEVEL`` in ``rostra.version``.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, Final, NamedTuple

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import DecodeError, Message
from msgspec import Struct
from msgspec.structs import asdict

from rostra.common.model.access import AdmitNode, BeginAccess, ExpireTokens, NoteMember, RemoveAccess, SetAccess, SetSecrets
from rostra.common.model.access_rules import check_access_record, check_begin_access, check_remove_access, check_set_access, level_of_record
from rostra.common.model.authors import AUTHOR_LEVEL, UNKNOWN, Author, encode_author
from rostra.common.model.autopilot import AutopilotChange
from rostra.common.model.catalog import NO_DEFINITION, CoordinateUpdate, Deregistration, Registration, RestorePart, RestoreTerms, Revived
from rostra.common.model.changes import Command, CommandGroup, RaiseIndexes
from rostra.common.model.check_kinds import CHECK_KINDS
from rostra.common.model.key_history import (
    HISTORY_LEVEL,
    HistoryChange,
    check_history_change,
    history_change_from_proto,
    history_change_to_proto,
)
from rostra.common.model.key_rules import check_create_session, check_destroy_session, check_key_operation, check_transaction, value_sizes
from rostra.common.model.keys import MAX_COMMAND_BYTES, SMALL_COMMAND_BYTES, SMALL_VALUE_BYTES, KeyOperation, Transaction
from rostra.common.model.links import (
    LINK_LEVEL,
    RemoveLink,
    SetLink,
    remove_link_from_proto,
    remove_link_to_proto,
    set_link_from_proto,
    set_link_to_proto,
)
from rostra.common.model.proto import (
    autopilot_change_from_proto,
    autopilot_change_to_proto,
    coordinate_update_from_proto,
    coordinate_update_to_proto,
    deregistration_from_proto,
    deregistration_to_proto,
    registration_from_proto,
    registration_to_proto,
)
from rostra.common.model.proto_access import (
    admit_node_from_proto,
    admit_node_to_proto,
    begin_access_from_proto,
    begin_access_to_proto,
    expire_tokens_from_proto,
    expire_tokens_to_proto,
    note_member_from_proto,
    note_member_to_proto,
    remove_access_from_proto,
    remove_access_to_proto,
    set_access_from_proto,
    set_access_to_proto,
    set_secrets_from_proto,
    set_secrets_to_proto,
)
from rostra.common.model.proto_keys import (
    create_session_from_proto,
    create_session_to_proto,
    destroy_session_from_proto,
    destroy_session_to_proto,
    key_operation_from_proto,
    key_operation_to_proto,
    transaction_from_proto,
    transaction_to_proto,
)
from rostra.common.model.proto_queries import remove_query_from_proto, remove_query_to_proto, set_query_from_proto, set_query_to_proto
from rostra.common.model.queries import RemoveQuery, SetQuery
from rostra.common.model.query_rules import check_remove_query, check_set_query
from rostra.common.model.rules import check_autopilot_change, check_coordinate_update, check_deregistration, check_registration
from rostra.common.model.sessions import CreateSession, DestroySession
from rostra.common.model.virtual_nodes import VIRTUAL_LEVEL, is_virtual
from rostra.errors import BadRequest
from rostra.v1 import command_pb2, snapshot_pb2

MAX_GROUP: Final = 1024
"""The maximum number of commands in a group."""

LARGE_LEVEL: Final = 3
"""The level of a value above ``SMALL_VALUE_BYTES``, and of a command above ``SMALL_COMMAND_BYTES``."""

FIELD_LEVELS: Final[Mapping[str, int]] = {
    "rostra.v1.Command.author": AUTHOR_LEVEL,
    "rostra.v1.RestorePart.has_coordinates": 2,
    "rostra.v1.RestorePart.needs_level_3": 3,
    "rostra.v1.RestorePart.keeps_indexes": 3,
    "rostra.v1.RestorePart.lock_delay_ns": 3,
    "rostra.v1.RestorePart.needs_level_4": 4,
    "rostra.v1.RestorePart.terms": 4,
    "rostra.v1.RestorePart.ancestors": 5,
    "rostra.v1.RestorePart.has_key_batches": 5,
    "rostra.v1.RestorePart.needs_level_5": 5,
    "rostra.v1.RestorePart.needs_level_6": 6,
    "rostra.v1.RestorePart.raises_lock_indexes": 6,
    "rostra.v1.RestorePart.lowest_index": 7,
    "rostra.v1.RestorePart.keeps_virtual": 7,
    "rostra.v1.RestorePart.copy_after_node": 7,
    "rostra.v1.RestorePart.copy_after_id": 7,
    "rostra.v1.RestorePart.level": 9,
    "rostra.v1.StatePreamble.skipped_indexes": 7,
    "rostra.v1.RestoreTerms.revived": 5,
    "rostra.v1.Registration.session": 2,
    "rostra.v1.Session.owns_node": 2,
    "rostra.v1.NodeOperation.name_first": 8,
    "rostra.v1.AutopilotConfiguration.redundancy_zone_tag": 9,
    "rostra.v1.AutopilotConfiguration.upgrade_version_tag": 9,
    "rostra.v1.Node.locality": 3,
    "rostra.v1.Service.proxy_json": 3,
    "rostra.v1.Service.connect_native": 3,
    "rostra.v1.Service.ports": 3,
    "rostra.v1.Service.locality": 3,
    "rostra.v1.QueryFailover.targets": 3,
    "rostra.v1.ServiceQuery.written_empty": 3,
    "rostra.v1.AclToken.name": 3,
    "rostra.v1.AclToken.invitation": 3,
    "rostra.v1.AclAuthMethod.token_name_format": 3,
    "rostra.v1.AdmitNode.date_ns": 4,
    "rostra.v1.AclToken.membership": 4,
    "rostra.v1.AclInvitation.policies": 5,
    "rostra.v1.AclInvitation.for_edges": 6,
    "rostra.v1.AclMembership.is_edge": 6,
    "rostra.v1.AclInvitation.link": 7,
    "rostra.v1.AclMembership.is_link": 7,
    "rostra.v1.AclToken.account": 5,
    "rostra.v1.AclToken.replaces": 10,
    "rostra.v1.AclToken.replaced_digests": 10,
    "rostra.v1.KeyVersion.author_account": 5,
    "rostra.v1.StateFrame.history_prefix": HISTORY_LEVEL,
    "rostra.v1.StateFrame.past_change": HISTORY_LEVEL,
    "rostra.v1.StateFrame.link": LINK_LEVEL,
    **{f"rostra.v1.CheckDefinition.{kind.field}": kind.level for kind in CHECK_KINDS if kind.level > 1},
}
"""The levels of fields that were added to commands or records after level 1. The key is the field's full name in the contract, for example
``rostra.v1.Service.locality``."""


class CommandType[C](Struct, frozen=True):
    """One type of command."""

    field: str
    """The name of its field in ``rostra.v1.Command``, the message that is stored in the log."""
    type: type[C]
    level: int
    """Every server must understand this level before such a command may be in the log: ``COMMAND_LEVEL`` of the first version with this
    type."""
    to_proto: Callable[[C], Message]
    from_proto: Callable[[Any], C]
    check: Callable[[C], None]
    """Raises ``BadRequest`` for a command that every catalog would refuse, whatever its state."""
    is_lossless: Callable[[C], bool] = lambda command: False
    """Whether encoding and decoding gives an equal command. Durations are encoded in whole milliseconds, so they may change."""
    level_of_values: Callable[[C], int] = lambda command: 1
    """Returns the level that a command's values require, if older versions know the fields but cannot handle those values."""


class EncodedCommand(Struct, frozen=True, eq=False):
    """A command as it is stored in the log. ``data`` includes the request ID. ``command`` is what every catalog decodes from ``data``.
    Every server must understand ``level`` before the command may be in the log."""

    data: bytes
    request_id: bytes
    command: Command
    level: int
    author: Author = UNKNOWN


def encode_command(command: Command, request_id: bytes) -> EncodedCommand:
    row, message = _BY_TYPE[type(command)], command_to_proto(command, request_id)
    data = message.SerializeToString()
    decoded = command if row.is_lossless(command) else command_from_proto(message)
    level = max(level_of(message), row.level_of_values(command))
    if len(data) > SMALL_VALUE_BYTES and (len(data) > SMALL_COMMAND_BYTES or max(value_sizes(command), default=0) > SMALL_VALUE_BYTES):
        level = max(level, LARGE_LEVEL)
    return EncodedCommand(data, request_id, decoded, level)


def with_author(encoded: EncodedCommand, author: Author) -> EncodedCommand:
    """Returns the command with its author (the token or component that made the write) appended, or unchanged if it would then be too large
    for the log."""
    data = encoded.data + encode_author(author)
    if len(data) > MAX_COMMAND_BYTES:
        return encoded
    return EncodedCommand(data, encoded.request_id, encoded.command, max(encoded.level, AUTHOR_LEVEL), author)


def check_size(encoded: EncodedCommand) -> None:
    """Raises ``BadRequest`` if a command is too large for the log. Only KV values, including those in a restore, may make it larger than
    ``SMALL_COMMAND_BYTES``."""
    size, command = len(encoded.data), encoded.command
    if size > SMALL_COMMAND_BYTES:
        limit = (
            MAX_COMMAND_BYTES
            if isinstance(command, RestorePart)
            else min(MAX_COMMAND_BYTES, SMALL_COMMAND_BYTES + sum(value_sizes(command)))
        )
        if size > limit:
            raise BadRequest(f"the write of {size} bytes exceeds the limit of {limit} bytes", field="body")


def command_to_proto(command: Command, request_id: bytes = b"") -> command_pb2.Command:
    row = _BY_TYPE[type(command)]
    message = command_pb2.Command(request_id=request_id)
    getattr(message, row.field).CopyFrom(row.to_proto(command))
    return message


def command_from_proto(message: command_pb2.Command) -> Command:
    """Decodes a command. Raises ``BadRequest`` for an unknown type, and for a group with commands that may not be in one."""
    field = message.WhichOneof("kind")
    if field is None:
        raise BadRequest("command.kind is not supported by this version", field="command.kind")
    command: Command = _BY_FIELD[field].from_proto(getattr(message, field))
    return command


def revived_in(message: command_pb2.RestoreTerms | snapshot_pb2.RestoreSnapshotRequest) -> Revived | None:
    """Returns the ACL records that a restore is to bring back to their state in the backup, or None if the message names none."""
    names = [tuple(getattr(message.revived, field)) for field in Revived.__struct_fields__]
    return Revived(*names) if any(names) else None


def check_command(command: Command) -> None:
    """Raises ``BadRequest``, which names the field, for a command that every catalog would refuse, whatever its state."""
    _BY_TYPE[type(command)].check(command)


def is_lossless(command: Command) -> bool:
    """Whether encoding and decoding gives an equal command."""
    return _BY_TYPE[type(command)].is_lossless(command)


def check_proposal(data: bytes) -> None:
    """Raises ``BadRequest`` if ``data`` is not a command that this version knows. Such an entry in the log would stop the catalog."""
    try:
        field = command_pb2.Command.FromString(data).WhichOneof("kind")
    except DecodeError:
        field = None
    if field is None:
        raise BadRequest("the proposal is not a command that this version supports", field="data")


def is_key_write(data: bytes) -> bool:
    """Whether an encoded command is an operation on one key or prefix, and so changes no other kind of record."""
    try:
        return command_pb2.Command.FromString(data).HasField("key")
    except DecodeError:
        return False


def level_of(message: command_pb2.Command) -> int:
    """Returns the highest level of the command's type, of its parts, and of the fields that are set in it."""
    field = message.WhichOneof("kind") or ""
    level = _BY_FIELD[field].level
    if field == "group":
        return max([level, *map(level_of, message.group.commands)])
    return max(level, level_of_fields(getattr(message, field)))


def level_of_fields(message: Message) -> int:
    """Returns the highest level of the fields that are set in the message and its parts."""
    level = 1
    for field in _newer_fields(message.DESCRIPTOR):
        if message.HasField(field.name) if field.has_presence else getattr(message, field.name):
            value = getattr(message, field.name)
            parts = value.values() if field.is_map else [value] if field.has_presence else value
            level = max([level, field.level, *(map(level_of_fields, parts) if field.has_parts else ())])
    return level


class _NewerField(NamedTuple):
    """A field that is in ``FIELD_LEVELS``, or whose value contains such fields. ``has_parts`` is true if the value is or contains
    messages."""

    name: str
    level: int
    has_parts: bool
    has_presence: bool
    is_map: bool


@cache
def _newer_fields(descriptor: Descriptor) -> Sequence[_NewerField]:
    """Returns the fields of a message type that can raise its level. Most types have none, so most writes need no search."""
    found = []
    for field in descriptor.fields:
        part, level, is_map = field.message_type, FIELD_LEVELS.get(field.full_name, 1), False
        if part is not None and part.GetOptions().map_entry:
            part, is_map = part.fields_by_name["value"].message_type, True
        if level > 1 or (part is not None and _newer_fields(part)):
            found.append(_NewerField(field.name, level, part is not None, field.has_presence, is_map))
    return tuple(found)


def _group_to_proto(group: CommandGroup) -> command_pb2.CommandGroup:
    return command_pb2.CommandGroup(commands=[command_to_proto(part) for part in group.commands], aligns_indexes=group.aligns_indexes)


def _group_from_proto(message: command_pb2.CommandGroup) -> CommandGroup:
    parts: list[Registration | Deregistration | CreateSession] = []
    for part in map(command_from_proto, message.commands):
        if not isinstance(part, Registration | Deregistration | CreateSession):
            raise BadRequest("command.group contains a command that is not allowed in a group", field="command.group")
        parts.append(part)
    return CommandGroup(tuple(parts), aligns_indexes=message.aligns_indexes)


def _check_group(group: CommandGroup) -> None:
    if len(group.commands) > MAX_GROUP:
        raise BadRequest(f"the group exceeds the limit of {MAX_GROUP} commands", field="group")
    for part in group.commands:
        check_command(part)


def _restore_to_proto(part: RestorePart) -> command_pb2.RestorePart:
    terms = part.terms and {**asdict(part.terms), "revived": part.terms.revived and asdict(part.terms.revived)}
    return command_pb2.RestorePart(**{**asdict(part), "terms": terms})


def _restore_from_proto(message: command_pb2.RestorePart) -> RestorePart:
    fields = {name: getattr(message, name) for name in RestorePart.__struct_fields__}
    terms = {name: getattr(message.terms, name) for name in RestoreTerms.__struct_fields__}
    terms |= {"ancestors": tuple(message.terms.ancestors), "revived": revived_in(message.terms)}
    fields |= {"ancestors": tuple(message.ancestors), "terms": RestoreTerms(**terms) if message.HasField("terms") else None}
    return RestorePart(**fields)


def _level_of_part(command: Command) -> int:
    """Returns the level that the values of a restore part require, or of a service's registration on a virtual node (one that holds
    registrations made without an agent). Returns 1 for any other command."""
    if isinstance(command, RestorePart):
        return max(1, command.level)
    return VIRTUAL_LEVEL if isinstance(command, Registration) and command.service is not None and is_virtual(command.node) else 1


def _is_lossless(registration: Registration) -> bool:
    """Whether a registration survives encoding unchanged. Decoding fills in a missing ID from the name, and turns tags into a tuple."""
    service = registration.service
    if service is not None and (type(service.tags) is not tuple or service.ports or service.proxy or not (service.id or not service.name)):
        return False
    return all(check.definition == NO_DEFINITION and (check.check_id or not check.name) for check in registration.checks)


COMMANDS: Final[Sequence[CommandType[Any]]] = (
    CommandType(
        "register",
        Registration,
        1,
        registration_to_proto,
        registration_from_proto,
        check_registration,
        is_lossless=_is_lossless,
        level_of_values=_level_of_part,
    ),
    CommandType(
        "deregister",
        Deregistration,
        1,
        deregistration_to_proto,
        deregistration_from_proto,
        check_deregistration,
        is_lossless=lambda removal: True,
    ),
    CommandType(
        "group",
        CommandGroup,
        1,
        _group_to_proto,
        _group_from_proto,
        _check_group,
        is_lossless=lambda group: type(group.commands) is tuple and all(map(is_lossless, group.commands)),
        level_of_values=lambda group: max(map(_level_of_part, group.commands), default=1),
    ),
    CommandType("autopilot", AutopilotChange, 1, autopilot_change_to_proto, autopilot_change_from_proto, check_autopilot_change),
    CommandType("restore", RestorePart, 1, _restore_to_proto, _restore_from_proto, lambda part: None, level_of_values=_level_of_part),
    CommandType("coordinate", CoordinateUpdate, 2, coordinate_update_to_proto, coordinate_update_from_proto, check_coordinate_update),
    CommandType(
        "key", KeyOperation, 2, key_operation_to_proto, key_operation_from_proto, check_key_operation, is_lossless=lambda operation: True
    ),
    CommandType("transaction", Transaction, 2, transaction_to_proto, transaction_from_proto, check_transaction),
    CommandType("create_session", CreateSession, 2, create_session_to_proto, create_session_from_proto, check_create_session),
    CommandType("destroy_session", DestroySession, 2, destroy_session_to_proto, destroy_session_from_proto, check_destroy_session),
    CommandType(
        "set_access",
        SetAccess,
        2,
        set_access_to_proto,
        set_access_from_proto,
        check_set_access,
        level_of_values=lambda command: level_of_record(command.record),
    ),
    CommandType("remove_access", RemoveAccess, 2, remove_access_to_proto, remove_access_from_proto, check_remove_access),
    CommandType("begin_access", BeginAccess, 2, begin_access_to_proto, begin_access_from_proto, check_begin_access),
    CommandType("expire_tokens", ExpireTokens, 2, expire_tokens_to_proto, expire_tokens_from_proto, lambda command: None),
    CommandType("set_query", SetQuery, 2, set_query_to_proto, set_query_from_proto, check_set_query),
    CommandType("remove_query", RemoveQuery, 2, remove_query_to_proto, remove_query_from_proto, check_remove_query),
    CommandType("admit_node", AdmitNode, 3, admit_node_to_proto, admit_node_from_proto, lambda command: check_access_record(command.token)),
    CommandType("note_member", NoteMember, 4, note_member_to_proto, note_member_from_proto, lambda command: None),
    CommandType("set_secrets", SetSecrets, 4, set_secrets_to_proto, set_secrets_from_proto, lambda command: None),
    CommandType("history", HistoryChange, HISTORY_LEVEL, history_change_to_proto, history_change_from_proto, check_history_change),
    CommandType("set_link", SetLink, LINK_LEVEL, set_link_to_proto, set_link_from_proto, lambda command: None),
    CommandType("remove_link", RemoveLink, LINK_LEVEL, remove_link_to_proto, remove_link_from_proto, lambda command: None),
    CommandType(
        "raise_indexes",
        RaiseIndexes,
        10,
        lambda command: command_pb2.RaiseIndexes(lowest_index=command.lowest_index),
        lambda message: RaiseIndexes(message.lowest_index),
        lambda command: None,
    ),
)
_BY_TYPE: Final = {each.type: each for each in COMMANDS}
_BY_FIELD: Final = {each.field: each for each in COMMANDS}
