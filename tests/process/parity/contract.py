"""The methods of the gRPC port and their fields, from the descriptors."""

import importlib
import pkgutil
from collections.abc import Container, Iterator
from typing import Any, Final

from google.protobuf.descriptor import Descriptor, FieldDescriptor, MethodDescriptor
from google.protobuf.message_factory import GetMessageClass

import rostra.v1
from rostra.common.listener.who_may_call import ListenerKind, offered

type Path = tuple[FieldDescriptor, ...]


def _public_methods() -> Iterator[tuple[str, MethodDescriptor]]:
    for module in pkgutil.iter_modules(rostra.v1.__path__):
        if module.name.endswith("_pb2"):
            for service in importlib.import_module(f"rostra.v1.{module.name}").DESCRIPTOR.services_by_name.values():
                for method in service.methods:
                    if (name := f"{service.name}/{method.name}") in PUBLIC:
                        yield name, method


PUBLIC: Final = {path.removeprefix("/").removeprefix("rostra.v1.") for path in offered(ListenerKind.GRPC_PORT)}
METHODS: Final = dict(_public_methods())
"""The public methods of ``rostra.v1``, by ``SERVICE/METHOD``. ``PUBLIC`` also names those of standard protocols."""


def request_of(method: str, fields: dict[str, Any]) -> Any:
    return GetMessageClass(METHODS[method].input_type)(**fields)


def copy_of(message: Any) -> Any:
    return type(message).FromString(message.SerializeToString())


def name_of(field: FieldDescriptor) -> str:
    return field.full_name.removeprefix("rostra.v1.")


def is_map(field: FieldDescriptor) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def inner_type(field: FieldDescriptor) -> Descriptor | None:
    """Returns the message type of a field, of its items or of its map values."""
    return field.message_type.fields_by_name["value"].message_type if is_map(field) else field.message_type


def paths(message: Descriptor, without: Container[str] = ()) -> Iterator[Path]:
    """Yields the path to each field at any depth, except to and through the named ones."""
    for field in message.fields:
        if name_of(field) not in without:
            yield (field,)
            if inner := inner_type(field):
                yield from ((field, *rest) for rest in paths(inner, without))


def set_fields(message: Any) -> Iterator[tuple[Any, FieldDescriptor]]:
    """Yields each field that is set, at any depth, with the message that has it."""
    for field, value in message.ListFields():
        yield message, field
        if inner_type(field):
            for inner in value.values() if is_map(field) else value if field.is_repeated else [value]:
                yield from set_fields(inner)


def options_field(method: str) -> str:
    """Returns the name of the request's ``ReadOptions``, if it has them."""
    fields = METHODS[method].input_type.fields
    return next((field.name for field in fields if field.message_type and field.message_type.name == "ReadOptions"), "")


def may_wait(method: str) -> bool:
    """Whether the method has the form of a blocking call or a watch."""
    return method not in METHODS or METHODS[method].server_streaming or bool(options_field(method)) or "/Wait" in method
