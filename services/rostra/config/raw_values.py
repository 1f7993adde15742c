"""Values from all sources before the merge, with their origins, and the problems and warnings found while reading."""

from collections.abc import Callable, Iterable
lazy import difflib

from msgspec import Struct, field

from rostra.common.text.durations import format_duration
from rostra.config.key import Key, Kind, Support, Value


class RawValue(Struct, frozen=True):
    """One value from one source. Messages name its ``origin``: ``agent.hcl:12``, ``-dns-port``, ``ROSTRA_NODE_NAME``."""

    key: Key
    value: Value
    origin: str


class Diagnostics(Struct):
    """Collects values, problems and warnings in the order in which they are found."""

    values: list[RawValue] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    no_effect: list[str] = field(default_factory=list)
    """The warnings that say that a setting has no effect."""
    notes: list[str] = field(default_factory=list)
    """The defaults in effect that are stricter than Consul's, each with the way to change it. An agent does not log them."""
    bad_paths: set[str] = field(default_factory=set)
    """Paths of settings with an invalid value. They must not be reported as missing too."""
    is_partial: bool = False
    """Whether a file could not be read. A missing setting may be in that file, so it is not reported."""
    checks_support: bool = True
    """Whether unsupported settings are reported. False for a command that sends the values to another agent, which checks them itself."""
    unread: list[str] = field(default_factory=list)
    """Warnings about skipped files. They are printed with the problems, because they may explain them."""

    def problem(self, origin: str, message: str) -> None:
        """Reports a problem, which prevents the start."""
        line = f"{origin}: {message}"
        if line not in self.problems:
            self.problems.append(line)

    def warn(self, origin: str, message: str) -> None:
        """Reports a warning, which does not prevent the start."""
        line = f"{origin}: {message}"
        if line not in self.warnings:
            self.warnings.append(line)

    def ignore(self, origin: str, message: str) -> None:
        """Warns that a setting has no effect."""
        self.warn(origin, message)
        if (line := f"{origin}: {message}") not in self.no_effect:
            self.no_effect.append(line)

    def note(self, text: str) -> None:
        self.notes.append(text)

    def skip_file(self, origin: str, message: str) -> None:
        """Warns of a file that is not read. The warning is also printed with the problems."""
        self.warn(origin, message)
        self.unread.append(f"{origin}: {message}")

    def take(self, key: Key, origin: str, read: Callable[[], Value], *, subject: str = "") -> None:
        """Reads one value and stores it, unless it is invalid or this version refuses it. ``subject`` names the key if the origin does
        not."""
        prefix = f"{subject}: " if subject else ""
        try:
            value = read()
        except ValueError as error:
            self.bad_paths.add(key.path)
            self.problem(origin, f"{prefix}expected a {key.kind.value}" if key.secret else f"{prefix}{error}")
            return
        value = self.clamp_to_minimum(key, value, origin, subject=subject)
        if self.check_support(key, value, origin, subject=subject):
            self.values.append(RawValue(key, value, origin))

    def clamp_to_minimum(self, key: Key, value: Value, origin: str, *, subject: str = "") -> Value:
        """Returns ``value``. If it is a duration below the minimum of its key, returns the minimum and adds a warning."""
        if key.kind is not Kind.DURATION or key.minimum is None or value >= key.minimum:
            return value
        minimum = format_duration(key.minimum)
        self.warn(origin, f"{subject}{': ' if subject else ''}{format_duration(value)} is too short: using the minimum of {minimum}")
        return key.minimum

    def check_support(self, key: Key, value: Value, origin: str, *, subject: str = "") -> bool:
        """Returns whether this version accepts the value. A ``REFUSED`` setting is a problem, unless ``key.restricts`` says that this value
        is safe to ignore. Any other unsupported setting causes a warning. Nothing is reported for a value that switches a refused setting
        off, or for the default of a setting that is not ``obsolete``."""
        if not self.checks_support:
            return True
        if key.deprecated:
            self.warn(origin, f"{subject}{' is ' if subject else ''}deprecated: use {key.deprecated}")
        is_default = value == key.default or (not value and not key.default)
        if key.support is Support.WORKS or (is_default and not key.obsolete):
            return True
        if key.support is Support.REFUSED and is_off(value):
            return True
        note = f": {key.note}" if key.note else ""
        if key.support is Support.REFUSED and (key.restricts is None or key.restricts(value)):
            self.bad_paths.add(key.path)
            self.problem(origin, f"{subject}{' is ' if subject else ''}not supported in this version{note}")
            return False
        self.ignore(origin, f"{subject}{' ' if subject else ''}has no effect in this version{note}")
        return True


def is_off(value: Value) -> bool:
    """Whether a value requests nothing: false, empty, zero, a table of such values, or a table with ``enabled = false``. A table within a
    table requests something even if it is empty: ``connect { sidecar_service {} }`` requests a proxy."""
    if isinstance(value, dict):
        return value.get("enabled") is False or not any(item or isinstance(item, dict) for item in value.values())
    return not value


def did_you_mean(name: str, known: Iterable[str], *, prefix: str = "") -> str:
    """Returns `` (did you mean "..."?)`` with the most similar known name, or an empty string if none is similar."""
    nearest = difflib.get_close_matches(name, list(known), n=1, cutoff=0.6)
    return f' (did you mean "{prefix}{nearest[0]}"?)' if nearest else ""
