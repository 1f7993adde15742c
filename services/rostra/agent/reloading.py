"""Reloads the configuration of a running process. A reload applies all changes or none.

Code that reads a reloadable setting registers a *selector*: a function that returns the values it uses. A key counts as applied if it
changes the result of a selector, so there is no list of keys to maintain.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from msgspec.structs import replace

from rostra.agent.supervision import ServiceManager
from rostra.common.files.disk_threads import on_disk
from rostra.config import Loaded, Settings
from rostra.config.keys import SETTINGS
from rostra.config.rules import HTTP_ALIASES
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")


class Changes(NamedTuple):
    """The configuration keys whose effective value has changed. Those in ``refused`` are not reloadable, and take effect only after a
    restart."""

    reloadable: tuple[str, ...]
    refused: tuple[str, ...]


class _Registration(NamedTuple):
    """The arguments of one call of ``Reloader.register``."""

    select: Callable[[Settings], Any]
    prepare: Callable[[Any], Callable[[], Sequence[str] | None]] | None
    commit: Callable[[Any], Awaitable[None]] | None
    apply: Callable[[Any], None] | None
    always: bool


class Reloader:
    """Reloads the configuration, and passes changed settings to the registered callbacks. ``load`` reads the configuration again."""

    def __init__(self, loaded: Loaded, load: Callable[[], Loaded], manager: ServiceManager) -> None:
        self.loaded = loaded
        """The configuration in effect."""
        self._load = load
        self._manager = manager
        self._registrations: list[_Registration] = []
        self._lock = asyncio.Lock()

    def register[T](
        self,
        select: Callable[[Settings], T],
        *,
        prepare: Callable[[T], Callable[[], Sequence[str] | None]] | None = None,
        commit: Callable[[T], Awaitable[None]] | None = None,
        apply: Callable[[T], None] | None = None,
        always: bool = False,
    ) -> None:
        """Passes the result of ``select`` to a callback when a reload changes it, or at every reload if ``always`` is set. The callbacks
        run in three phases:

        1. ``prepare`` validates the value and reads files, in a thread. It may raise, and changes nothing. It returns a function for
           phase 3, which may return further names to report as applied.
        2. ``commit`` stores the value, or raises and changes nothing. A process can have only one, because it cannot be undone.
        3. ``apply`` must not raise."""
        assert commit is None or not any(each.commit for each in self._registrations)
        self._registrations.append(_Registration(select, prepare, commit, apply, always))

    async def reload(self) -> tuple[Sequence[str], Sequence[str]]:
        """Reloads the configuration. Returns the applied keys, and those that need a restart. If the caller is cancelled, the reload still
        completes."""
        return await asyncio.shield(self._reload())

    async def reload_after(self, started: asyncio.Event) -> None:
        """Reloads as soon as the services have started. Logs an error instead of raising it."""
        await started.wait()
        try:
            await self.reload()
        except RostraError as error:
            log.error("configuration not reloaded", extra={"reason": error})
        except Exception as error:  # otherwise it would stop the file watch, and with it the process
            log.exception("configuration not reloaded", extra={"reason": error})

    async def _reload(self) -> tuple[Sequence[str], Sequence[str]]:
        async with self._lock:
            self._manager.reloading()
            try:
                new = await on_disk(self._load)  # thousands of definitions take seconds to read
                for warning in new.warnings:
                    if warning not in self.loaded.warnings:
                        log.warning("%s", warning)
                keys, needs_restart = changes(self.loaded, new)
                applied = await self._apply(new, keys)
            finally:
                self._manager.reloaded()
        log.info("configuration reloaded", extra={"applied": ", ".join(applied), "needs_restart": ", ".join(needs_restart)})
        return applied, needs_restart

    async def _apply(self, new: Loaded, keys: Sequence[str]) -> list[str]:
        """Applies ``keys`` from ``new``, and returns those that took effect."""
        old = self.loaded
        settings = _updated(old.settings, new.settings, keys)

        def affected() -> list[_Registration]:
            return [each for each in self._registrations if each.always or each.select(settings) != each.select(old.settings)]

        prepared = [await on_disk(each.prepare, each.select(settings)) for each in affected() if each.prepare is not None]
        for registration in affected():
            if registration.commit is not None:
                await registration.commit(registration.select(settings))
        values = {**old.values, **{key: new.values[key] for key in keys}}
        origins = {**old.origins, **{key: new.origins[key] for key in keys}}
        self.loaded = replace(old, settings=settings, warnings=new.warnings, values=values, origins=origins)
        files = [name for finish in prepared for name in finish() or ()]
        for registration in affected():
            if registration.apply is not None:
                registration.apply(registration.select(settings))
        return [key for key in keys if self._differ(settings, _updated(settings, old.settings, [key]))] + files

    def _differ(self, one: Settings, other: Settings) -> bool:
        return any(each.select(one) != each.select(other) for each in self._registrations)


def changes(old: Loaded, new: Loaded) -> Changes:
    """Compares two configurations of one process."""
    changed = [path for path in SETTINGS if old.values[path] != new.values[path]]
    return Changes(
        tuple(path for path in changed if SETTINGS[path].reloadable),
        tuple(path for path in changed if not SETTINGS[path].reloadable),
    )


def _updated(settings: Settings, source: Settings, keys: Iterable[str]) -> Settings:
    """Returns ``settings`` with the values that ``source`` has for these keys."""
    for key in keys:
        row = SETTINGS[SETTINGS[key].deprecated or HTTP_ALIASES.get(key, key)]
        field = row.field or row.path
        settings = _replaced(settings, field, attrgetter(field)(source))
    return settings


def _replaced(group: Any, field: str, value: object) -> Any:
    name, _, rest = field.partition(".")
    return replace(group, **{name: _replaced(getattr(group, name), rest, value) if rest else value})
