"""Rewrites commands as version 0.2.0 would have written them, for use during an upgrade. No I/O.

That version accepted some fields without storing them. While a server of that version is in the cluster, a write with such fields must
still succeed, so it is proposed again without them (docs/design/versions.md#levels). Fields that 0.2.0 refused are kept, and the write is
refused.
"""

from typing import cast

from msgspec.structs import replace

from rostra.common.model.catalog import Node, Registration, Service
from rostra.common.model.changes import CommandGroup
from rostra.common.model.keys import NodeOperation, ServiceOperation, Transaction
from rostra.common.model.queries import SetQuery


def older_form[T](value: T) -> T:
    """Returns a command, or a part of one, without ``Proxy``, ``Connect``, ``Locality`` and the marks of empty lists."""
    older: object = value
    match value:
        case Node():
            older = replace(value, locality=None)
        case Service():
            older = replace(value, proxy="", connect_native=False, locality=None)
        case Registration():
            older = replace(value, node=older_form(value.node), service=older_form(value.service))
        case NodeOperation():
            older = replace(value, node=older_form(value.node))
        case ServiceOperation():
            older = replace(value, service=older_form(value.service))
        case Transaction():
            older = replace(value, operations=tuple(map(older_form, value.operations)))
        case CommandGroup():
            older = replace(value, commands=tuple(map(older_form, value.commands)))
        case SetQuery(query):
            older = replace(value, query=replace(query, service=replace(query.service, written_empty=())))
        case _:
            pass
    return cast("T", older)
