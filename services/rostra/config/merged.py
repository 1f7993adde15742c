"""Merges the values of all sources: lists append, maps merge, all other values replace earlier ones."""

import copy
from collections.abc import Sequence

from msgspec import Struct, field

from rostra.config.key import LISTS, MAPS, Key, Value
from rostra.config.keys import SETTINGS
from rostra.config.raw_values import RawValue

DEFAULT, DEV = "default", "-dev"


class Merged(Struct):
    """Value and origin of each setting by path. ``given`` has the paths that a source has set."""

    values: dict[str, Value]
    origins: dict[str, str]
    given: set[str] = field(default_factory=set)

    def derive(self, path: str, value: Value, origin: str) -> None:
        """Sets a value that follows from other settings or from the machine."""
        self.values[path], self.origins[path] = value, origin

    def origin(self, path: str) -> str:
        """Returns the name of this setting for messages: its source, else its flag, else its path."""
        if path in self.given:
            return self.origins[path].rpartition(", ")[2]
        flags = SETTINGS[path].flags
        return f"-{flags[0]}" if flags else path


def merge(given: Sequence[RawValue], *, is_dev: bool) -> Merged:
    """Merges ``given``, in ascending order of precedence, with the defaults."""
    merged = Merged({}, {})
    for path, key in SETTINGS.items():
        has_dev_default = is_dev and key.dev is not None
        merged.derive(path, key.dev if has_dev_default else copy.copy(key.default), DEV if has_dev_default else DEFAULT)
    for one in given:
        _apply_value(merged, one.key, one)
    return merged


def _apply_value(merged: Merged, key: Key, one: RawValue) -> None:
    path, before = key.path, merged.values[key.path]
    appends = path in merged.given and (key.kind in LISTS or key.kind in MAPS)
    if not appends:
        value, origin = one.value, one.origin
    else:
        value = {**before, **one.value} if key.kind in MAPS else (*before, *one.value)
        origin = f"{merged.origins[path]}, {one.origin}" if one.origin not in merged.origins[path].split(", ") else merged.origins[path]
    merged.derive(path, value, origin)
    merged.given.add(path)
