"""Validates and converts the arguments of the client's public functions and dataclasses, according to their type annotations.

A value with one obvious meaning is converted: ``"10s"`` to seconds, text to bytes, a single tag to a tuple, None to the default. Anything
else raises ``BadSetting``, which names the argument. A message never shows a value that could be a secret.
"""

import inspect
import math
import operator
import os
import re
import sys
from annotationlib import Format
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from functools import cache, partial, reduce, wraps
from typing import Any, Final, cast
lazy import json

from rostra.client.errors import BadSetting

type Convert = Callable[[str, Any], Any]
"""A converter: takes an argument's name and value, and returns the converted value or raises ``BadSetting``."""
type Moment = int | datetime
"""A point in the key history: a log index or a time. A time without a zone is local time."""

UNITS_S: Final = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
DURATION_PART: Final = r"(\d+(?:\.\d+)?|\.\d+)(ns|us|µs|ms|s|m|h)"
"""The pattern for one number and unit in a duration such as ``1m30s``."""


def checked[Function: Callable[..., Any]](function: Function) -> Function:
    """Decorates a function so that the arguments of each call are validated and converted."""

    def call(*args: Any, **options: Any) -> Any:
        converters, names = _converters(function), _positional_names(function)
        positional = [converters[name](name, value) for name, value in zip(names, args, strict=False)]
        keywords = {name: converters.get(name, _unchanged)(name, value) for name, value in options.items()}
        return function(*positional, *args[len(names) :], **keywords)

    async def async_call(*args: Any, **options: Any) -> Any:
        return await call(*args, **options)

    return cast(Function, wraps(function)(async_call if inspect.iscoroutinefunction(function) else call))


def check_fields(value: Any) -> None:
    """Validates the fields of a frozen dataclass, and converts them in place."""
    for name, convert in _converters(value.__class__).items():
        object.__setattr__(value, name, convert(name, getattr(value, name)))


def seconds(name: str, value: Any) -> float:
    """Converts a number, a ``timedelta``, or text such as ``"10"`` and ``"1m30s"`` to seconds."""
    if hasattr(value, "total_seconds"):
        return float(value.total_seconds())
    if isinstance(value, str) and re.fullmatch(f"(?:{DURATION_PART})+", value):
        return sum(float(number) * UNITS_S[unit] for number, unit in re.findall(DURATION_PART, value))
    with suppress(TypeError, ValueError, OverflowError):
        if not math.isnan(number := float(value)):
            return value if isinstance(value, int) else number
    raise BadSetting(f'{name}: expected seconds, as in 10 or "1m30s", not {value!r:.60}')


def _whole_number(name: str, value: Any) -> int:
    try:
        return int(value) if isinstance(value, str) else operator.index(value)
    except TypeError, ValueError:
        raise BadSetting(f"{name}: expected an integer, not {value!r:.60}") from None


def _moment(name: str, value: Any) -> Moment:
    with suppress(BadSetting):
        return value if isinstance(value, datetime) else _whole_number(name, value)
    raise _wrong_type(name, "an index or a datetime", value)


def _boolean(name: str, value: Any) -> bool:
    if isinstance(value, str | bytes):  # "false" would be true
        raise BadSetting(f"{name}: expected True or False, not {value!r:.60}")
    return bool(value)


def _text(name: str, value: Any) -> str:
    if isinstance(value, str):
        return value
    with suppress(TypeError, UnicodeError):
        plain: str | bytes = os.fspath(value)
        return plain if isinstance(plain, str) else plain.decode()
    raise _wrong_type(name, "text", value)


def _bytes(name: str, value: Any) -> bytes:
    if isinstance(value, bytes):
        return value
    with suppress(TypeError, UnicodeError):
        return value.encode() if isinstance(value, str) else bytes(memoryview(value))
    raise _wrong_type(name, "bytes or text", value)


def _status(name: str, value: Any) -> Any:
    if value not in ("passing", "warning", "critical"):
        raise BadSetting(f'{name}: expected "passing", "warning" or "critical", not {value!r:.60}')
    return value


def _mapping(convert_item: Convert, name: str, value: Any) -> Mapping[str, Any]:
    try:
        given = dict(value)
    except TypeError, ValueError:
        raise _wrong_type(name, "a dictionary", value) from None
    converted = {key: item if item is None else convert_item(f"{name}[{key!r}]", item) for key, item in given.items()}
    return value if isinstance(value, Mapping) and converted == given else converted


def _json(name: str, value: Any) -> Any:
    try:
        json.dumps(value)
    except (TypeError, ValueError) as error:
        raise BadSetting(f"{name}: expected what JSON can hold: {error}") from None
    return value


def _sequence(convert_item: Convert, name: str, value: Any) -> Any:
    """Converts a single item or an iterable to a tuple. A list that needs no conversion stays a list, so that it compares as the caller
    expects."""
    if isinstance(value, str | bytes) or not isinstance(value, Iterable):
        return () if value == "" else (convert_item(name, value),)
    given = tuple(value)
    converted = tuple(convert_item(f"{name}[{position}]", item) for position, item in enumerate(given))
    return value if isinstance(value, list) and converted == given else converted


def _instance_of(kinds: tuple[type, ...], name: str, value: Any) -> Any:
    if not isinstance(value, kinds):
        module = "rostra.client.sync" if kinds[0].__module__.endswith(".sync") else "rostra.client"
        raise _wrong_type(name, f"{module}.{kinds[0].__name__}", value)
    return value


def _unchanged(name: str, value: Any) -> Any:
    return value


def _wrong_type(name: str, expected: str, value: object) -> BadSetting:
    return BadSetting(f"{name}: expected {expected}, not {'None' if value is None else type(value).__name__}")


SIMPLE_CONVERTERS: Final[Mapping[str, Convert]] = {
    "float": seconds, "int": _whole_number, "bool": _boolean, "str": _text, "bytes | str": _bytes, "Status": _status,
    "Mapping[str, str]": partial(_mapping, _text), "Mapping[str, Any]": partial(_mapping, _json), "Moment": _moment,
}  # fmt: skip
"""The converters for simple types, by the text of the annotation. Any other annotation is ``Sequence[…]``, or names classes in the
function's module."""


@cache
def _converters(owner: Callable[..., Any]) -> Mapping[str, Convert]:
    """Returns the converter for each parameter of a function or dataclass."""
    module = sys.modules[owner.__module__]
    return {name: _converter(parameter, module) for name, parameter in _parameters(owner).items()}


@cache
def _positional_names(function: Callable[..., Any]) -> list[str]:
    return [name for name, each in _parameters(function).items() if each.kind is each.POSITIONAL_OR_KEYWORD]


def _parameters(owner: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    """Returns the parameters with their annotations as text. Do not call it during an import: it resolves the lazy names in them."""
    return inspect.signature(owner, annotation_format=Format.STRING).parameters


def _converter(parameter: inspect.Parameter, module: Any) -> Convert:
    """Returns the converter for one parameter. It replaces None with the parameter's default, if there is one."""
    annotation, default = parameter.annotation, parameter.default
    if annotation is parameter.empty or annotation == "Any":
        return _unchanged
    convert = _by_annotation(annotation.removesuffix(" | None"), module)
    if annotation == "bool":
        return convert
    if annotation.endswith(" | None"):
        default = None
    elif annotation.startswith("Mapping"):
        return lambda name, value: {} if value is None else convert(name, value)
    elif default is parameter.empty:
        return convert
    return lambda name, value: default if value is None else convert(name, value)


def _by_annotation(annotation: str, module: Any) -> Convert:
    if annotation in SIMPLE_CONVERTERS:
        return SIMPLE_CONVERTERS[annotation]
    if annotation.startswith("Sequence["):
        return partial(_sequence, _by_annotation(annotation.removeprefix("Sequence[").removesuffix("]"), module))
    return partial(_instance_of, tuple(reduce(getattr, kind.split("."), module) for kind in annotation.split(" | ")))
