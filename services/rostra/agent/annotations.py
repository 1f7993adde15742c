"""Frees the annotations of rostra's functions in a server process.

Python keeps a second function, with its own code, for each annotated one. The services never read it. It is freed as soon as its module is
loaded, so that the next module reuses the memory.

The fields of structs keep their annotations. msgspec evaluates those when it creates the class, so a field that names another service's
class imports it under ``TYPE_CHECKING``, not lazily.
"""

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import FunctionType, ModuleType


def drop_function_annotations() -> None:
    """Makes later imports from rostra drop the annotations of functions and methods. Those of fields stay."""
    sys.meta_path.insert(sys.meta_path.index(PathFinder), _Finder())


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        if not name.startswith("rostra.") or name.startswith("rostra.client"):  # the client validates arguments by their annotations
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        names = vars(module)
        for value in names.values():
            is_own_class = isinstance(value, type) and value.__module__ == self.name
            for member in vars(value).values() if is_own_class else (value,):
                function = member.fget if isinstance(member, property) else member
                if isinstance(function, FunctionType) and function.__globals__ is names:
                    function.__annotate__ = None
