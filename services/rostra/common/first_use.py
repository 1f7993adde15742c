"""Imports modules lazily, when a running agent first needs them.

``load`` imports them in a thread, because the event loop must not wait for a file. Await it before the first use of a ``lazy import``,
unless that use is during the start or in a thread.

Such an import can fail: the process may be out of file descriptors, or the package may have been upgraded since it started. The caller then
gets ``Unavailable``, and the next use tries again.

To avoid mixing versions, an import hook refuses to load rostra modules after ``version.py`` has changed on disk. It does not cover
third-party libraries.
"""

import os
import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec, module_from_spec
from typing import Any, Final, cast

from rostra import version
from rostra.common.files.disk_threads import on_disk
from rostra.errors import Unavailable

REPLACED: Final = "the installed rostra has changed since this process started: restart it"

_loaded: set[str] = set()
"""The modules that ``load`` has imported. ``sys.modules`` also has those that another thread is still importing."""


async def load(what: str, *modules: str) -> None:
    """Imports the modules of the feature named ``what``. Raises ``Unavailable`` if that fails."""
    for module in modules:
        if module not in _loaded:
            with first_use(what):
                await on_disk(import_module, module)
            _loaded.add(module)


@contextmanager
def first_use(what: str) -> Generator[None]:
    """Wraps the import statements for the feature named ``what``. Raises ``Unavailable`` if they fail."""
    try:
        yield
    except (ImportError, OSError, Unavailable) as error:
        raise Unavailable(f"cannot load {what}: {getattr(error, 'strerror', None) or error}") from None


def lazy_proxy[T](what: str, make: Callable[[], T]) -> T:
    """Returns a proxy for the object that ``make`` imports and returns. ``make`` is called when an attribute is first read."""
    made: list[T] = []

    class Proxy:
        def __getattr__(self, name: str) -> Any:
            if not made:
                with first_use(what):
                    made.append(make())
            return getattr(made[0], name)

    return cast("T", Proxy())


def import_with_lazy(name: str, *lazy_modules: str) -> None:
    """Imports a module of a library as if its own imports from ``lazy_modules`` had the keyword ``lazy``."""
    if name in sys.modules or (spec := find_spec(name)) is None or spec.loader is None:
        return
    module = sys.modules[name] = module_from_spec(spec)
    vars(module)["__lazy_modules__"] = lazy_modules
    spec.loader.exec_module(module)
    if parent := name.rpartition(".")[0]:
        setattr(sys.modules[parent], name.rpartition(".")[2], module)


class _VersionPin:
    """An import hook that loads nothing itself, but rejects rostra's modules once an installer has rewritten or removed ``version.py``."""

    def __init__(self) -> None:
        self.stamp = _stamp()

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name.startswith("rostra.") and _stamp() != self.stamp:
            raise Unavailable(REPLACED)


def pin_version() -> None:
    """Makes every later import from rostra raise ``Unavailable`` if the installation has changed, so that two versions never mix."""
    sys.meta_path.insert(0, _VersionPin())


def check_version() -> None:
    """Raises ``Unavailable`` if the installation has changed since ``pin_version``. Call it before reading a data file of the package."""
    if any(isinstance(hook, _VersionPin) and hook.stamp != _stamp() for hook in sys.meta_path):
        raise Unavailable(REPLACED)


def _stamp() -> tuple[int, int] | None:
    try:
        found = os.stat(version.__file__)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size
