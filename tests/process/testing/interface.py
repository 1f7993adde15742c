"""Prints as JSON what programs can call in the ``rostra.client`` and ``rostra.testing`` that this interpreter imports.

By each name: its kind, and its parameters as name, kind and default. It starts only from the public modules, so an internal class counts
under the attribute or method that returns it."""

import dataclasses
import importlib
import inspect
import json
from collections.abc import Iterator
from typing import Any

PACKAGES = ("rostra.client", "rostra.testing")
WITH_REGISTERED = ("stream", "sync", "serving.asgi", "serving.grpc", "serving.wsgi")
PARTS = ("agent", "catalog", "health", "keys", "sessions")
INTERNAL = ("to_json", "from_json", "set_network", "assert_unharmed", "wait_until_ready")
"""Methods that only rostra calls. The reference omits them."""
PROTOCOLS = ("__enter__", "__exit__", "__aenter__", "__aexit__", "__call__")


def call(function: Any) -> list[Any]:
    inner = inspect.unwrap(function)
    kind = "awaited" if inspect.iscoroutinefunction(inner) else "looped" if inspect.isasyncgenfunction(inner) else "called"
    parameters = inspect.signature(function).parameters.values()
    return [kind, [[each.name, each.kind.name, None if each.default is each.empty else repr(each.default)] for each in parameters]]


def members(kind: type) -> Iterator[tuple[str, list[Any]]]:
    if dataclasses.is_dataclass(kind) or kind.__name__ == "Client":  # users create no other objects
        yield "()", call(kind)
    for base in kind.__mro__[1:]:
        if issubclass(base, Exception):
            yield f" is a {base.__name__}", ["value", []]
    for name in dir(kind):
        if name in PROTOCOLS or not (name.startswith("_") or name in INTERNAL):
            member = getattr(kind, name)
            yield f".{name}", call(member) if inspect.isfunction(member) else ["value", []]


def public_values() -> Iterator[tuple[str, Any]]:
    for path in PACKAGES:
        package = importlib.import_module(path)
        yield from ((f"{path}.{name}", getattr(package, name)) for name in package.__all__)
    errors = vars(importlib.import_module("rostra.client.errors"))
    yield from ((f"rostra.client.errors.{name}", errors[name]) for name in errors.keys() & importlib.import_module("rostra.client").__all__)
    for path in ("rostra.client", "rostra.client.sync"):
        client = importlib.import_module(path).Client("127.0.0.1:8500")  # it does not connect
        yield f"{path}.Client", type(client)
        yield from ((f"{path}.Client.{part}", type(getattr(client, part))) for part in PARTS)
        yield f"{path}.Client.lock()", type(client.lock("key"))
        yield f"{path}.Client.election()", type(client.election("key"))
    for path in ("rostra.client.stream", "rostra.client.sync"):
        yield f"{path}.Registration", importlib.import_module(path).Registration


def names() -> Iterator[tuple[str, list[Any]]]:
    for path, value in public_values():
        yield path, ["value", []]
        if inspect.isclass(value):
            yield from ((path + end, found) for end, found in members(value))
    for name in WITH_REGISTERED:
        yield f"rostra.client.{name}.registered", call(importlib.import_module(f"rostra.client.{name}").registered)


def definitions() -> Iterator[tuple[str, list[Any]]]:
    """Yields each function and constructor that a public module defines or exports, whether or not the reference shows it."""
    for path in (*PACKAGES, *(f"rostra.client.{name}" for name in WITH_REGISTERED)):
        module = importlib.import_module(path)
        own = [name for name, value in vars(module).items() if getattr(value, "__module__", "") == path and not name.startswith("_")]
        for name in (*own, *getattr(module, "__all__", ())):
            value = getattr(module, name)
            if inspect.isfunction(function := value.__init__ if inspect.isclass(value) else value):
                yield f"{path}.{name}", call(function)


if __name__ == "__main__":
    file = importlib.import_module("rostra.client").__file__
    print(json.dumps({"file": file, "names": dict(names()), "definitions": dict(definitions())}))
