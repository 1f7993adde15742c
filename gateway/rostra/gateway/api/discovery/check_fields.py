"""Helpers for the fields of ``CheckDefinition`` that have the same name and value in Consul's API, so that they need not be listed in every
struct."""

from collections.abc import Callable, Iterator
from operator import attrgetter, itemgetter
from typing import Any, cast

from msgspec import Struct, defstruct, field

from rostra.common.model.check_kinds import CHECK_KINDS


def with_check_kind_fields[S: Struct](struct: type[S]) -> type[S]:
    """Decorates a struct of the API: adds a text field for each kind of check that the struct does not list itself."""
    listed = struct.__struct_fields__
    fields = [
        (kind.field, str, field(name=kind.api_name, default="")) for kind in CHECK_KINDS if kind.api_name and kind.field not in listed
    ]
    extended = defstruct(struct.__name__, fields, bases=(struct,), namespace={"__doc__": struct.__doc__}, module=struct.__module__)
    return cast("type[S]", extended)


def copier[S: Struct](source: type[S], target: type[Struct]) -> Callable[[S], Iterator[tuple[str, Any]]]:
    """Returns a function that yields the name and value of each field that both structs have and that is set in its argument. ``header``
    and ``args`` are excluded."""
    names = [name for name in source.__struct_fields__ if name in target.__struct_fields__ and name not in ("header", "args")]
    values, is_set = attrgetter(*names), itemgetter(1)
    return lambda struct: filter(is_set, zip(names, values(struct), strict=True))
