"""Defines ``Key``, one row of the table of settings. A row describes a setting with its flag, environment variable and configuration key.

The rows are in ``rows/``, one module for each group; ``keys`` joins them. A row holds everything about its setting, so the code for
parsing, validation, merging, help and the effective configuration exists only once.
"""

import enum
import re
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from rostra.common.model.secret import SECRET_REQUIREMENT

VARIABLE_PREFIX = "ROSTRA_"

type Value = Any
"""A converted value: str, int, float (seconds), bool, tuple, dict or None. ``Settings`` has the exact types."""


class Support(enum.Enum):
    """How this version supports a setting. To change it, edit one word in the row."""

    WORKS = "works"
    HARMLESS = "harmless"
    """Accepted, with a warning that it has no effect."""
    REFUSED = "refused"
    """Not supported in this version: an error at startup."""


class Kind(enum.Enum):
    """Syntax of a value. It also decides how a later value combines with an earlier one: ``LISTS`` append, ``MAPS`` merge, others
    replace."""

    STRING = "string"
    GOSSIP_KEY = "base64-encoded key of 16, 24 or 32 bytes"
    SECRET = SECRET_REQUIREMENT
    BOOL = "bool"
    INT = "int"
    FLOAT = "number"
    DURATION = "duration"
    PORT = "port"
    ADDRESS = "address"
    ADDRESSES = "addresses"
    LISTEN = "address:port"
    STRINGS = "list"
    HOSTS = "hosts"
    NETWORKS = "networks"
    ROLES = "roles"
    TARGETS = "targets"
    MAP = "map"
    DURATIONS = "map of durations"
    TABLE = "table"
    DEFINITIONS = "definitions"
    LIST = "any list"


LISTS = frozenset({Kind.STRINGS, Kind.HOSTS, Kind.NETWORKS, Kind.DEFINITIONS, Kind.LIST})
MAPS = frozenset({Kind.MAP, Kind.DURATIONS})
DOCUMENT_ONLY = frozenset({Kind.DURATIONS, Kind.TABLE, Kind.DEFINITIONS, Kind.LIST})
"""Kinds without environment variable, because a variable can have only one value, or several separated by commas."""
NO_VARIABLE = frozenset({"hcl"})
"""Flags without environment variable. A variable for ``-hcl`` would override flags."""


class Key(Struct, frozen=True):
    """One setting. ``path`` is empty for flags that are not settings (``-config-file``, ``-dev``, ...)."""

    support: Support
    path: str
    kind: Kind
    default: Value
    """Consul's default, unless ``why`` gives the reason for a different one."""
    help: str
    flags: tuple[str, ...] = ()
    field: str = ""
    """Dotted path of the value in ``Settings``; empty if nothing reads it."""
    dev: Value = None
    """The default with ``-dev``; None: the same as without."""
    why: str = ""
    note: str = ""
    """Why the setting has no effect, or why it is refused and what to write instead."""
    restricts: Callable[[Value], bool] | None = None
    """For a refused setting, whether a value would restrict something, so that ignoring it would be unsafe. Other values only cause a
    warning. None means that all values do."""
    deprecated: str = ""
    """The replacement of a deprecated setting."""
    takes_sockets: bool = False
    """Whether an address may also be ``unix://PATH``."""
    secret: bool = False
    reloadable: bool = False
    obsolete: bool = False
    """Whether every value causes a warning, even the default."""
    minimum: float | None = None
    maximum: float | None = None
    zero: float | None = None
    """The value that 0 and negative values stand for, where Consul reads them as "no limit" or as the default."""
    choices: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """The last part of the path."""
        return self.path.rpartition(".")[2]

    @property
    def variable(self) -> str:
        """The environment variable: ``ROSTRA_`` and the path (or the flag) in upper case, with underscores for all other characters. Empty
        if the setting has none."""
        name = self.path or self.flags[0]
        if self.kind in DOCUMENT_ONLY or name in NO_VARIABLE or name.startswith(("service.", "check.")):
            return ""
        return VARIABLE_PREFIX + re.sub(r"[^A-Z0-9]", "_", name.upper())
