"""The cache behind ``client.keys.settings``, which gives an application the values below a KV prefix as its configuration.

A watch keeps each prefix up to date. If the token loses the permission to read a key, the key keeps its last value.
"""

import logging
import posixpath
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial

from rostra.client.connection import RawResponse
from rostra.client.errors import Forbidden
from rostra.client.http import Http, path_of_key
from rostra.client.values import Entry
from rostra.client.watched_cache import WatchedCache, WatchedValue
from rostra.client.watching import Watcher

log = logging.getLogger("rostra.client")


@dataclass(frozen=True, slots=True)
class SettingValues:
    """The values below a prefix, by key name relative to the prefix."""

    by_name: Mapping[str, str]
    is_filtered: bool
    """Whether the token lacks the permission to read some keys below the prefix."""
    retained: frozenset[str] = frozenset()
    """The names of keys that the token may no longer read, and whose last values are retained."""

    def __bool__(self) -> bool:
        return bool(self.by_name)


type SettingsCache = WatchedCache[str, SettingValues]


def new_settings_cache(http: Http) -> SettingsCache:
    """Returns the cache that ``Keys.settings`` reads. The caller must close it."""

    def create_entry(prefix: str) -> WatchedValue[SettingValues]:
        watcher = Watcher(http, path_of_key(prefix), {"recurse": ""}, warns=False)
        return WatchedValue(f"settings under {prefix}", watcher, partial(_parse, prefix), partial(_keep_hidden, http, prefix))

    return WatchedCache(create_entry)


def _parse(prefix: str, response: RawResponse) -> SettingValues:
    entries = (entry for entry in response.each(Entry.from_json) if entry.value or not entry.key.endswith("/"))  # skip directory markers
    by_name = {_relative(prefix, entry.key): entry.value.decode(errors="surrogateescape") for entry in entries}
    return SettingValues(by_name, response.is_filtered)


def _relative(prefix: str, key: str) -> str:
    """Removes the prefix. If ``/a//b/`` has no keys, the agent returns those of ``a/b/``."""
    if not key.startswith(prefix):
        prefix = posixpath.normpath(prefix).lstrip("/") + "/"
    return key.removeprefix(prefix)


async def _keep_hidden(http: Http, prefix: str, last: SettingValues | None, new: SettingValues) -> SettingValues:
    """Adds the last values of the keys that are now hidden from the token. Warns when results are first filtered, and whenever another key
    becomes hidden."""
    if not new.is_filtered:
        return new
    last = last or SettingValues({}, is_filtered=False)
    kept = {name: value for name, value in last.by_name.items() if name not in new.by_name and not await _is_deleted(http, prefix + name)}
    if lost := kept.keys() - last.retained:
        log.warning("settings under %s: the token can no longer read %d of them; using their last known values", prefix, len(lost))
    elif not last.is_filtered:
        state = "some may be hidden" if new else "none were found, and all may be hidden"
        log.warning('settings under %s: %s: the token needs key_prefix "%s" { policy = "read" }', prefix, state, prefix)
    return replace(new, by_name={**new.by_name, **kept}, retained=frozenset(kept))


async def _is_deleted(http: Http, key: str) -> bool:
    """Whether the key was deleted. A list omits deleted and hidden keys alike; reading the single key distinguishes them."""
    try:
        return (await http.request("GET", path_of_key(key), accepted=(200, 404))).status == 404
    except Forbidden:
        return False
