"""The lock file, ``constraints.txt``."""

from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

LOCK = Path(__file__).parents[2] / "constraints.txt"


def locked_versions():
    """Returns the version of each library for this system, by its normalized name."""
    pins = [Requirement(line) for line in LOCK.read_text().splitlines() if not line.startswith("#")]
    return {pin.name: str(pin.specifier).removeprefix("==") for pin in pins if pin.marker is None or pin.marker.evaluate()}


def not_locked(libraries):
    """Returns the pairs of name and version that the lock file does not have."""
    locked = locked_versions()
    return [(name, version) for name, version in libraries if locked.get(canonicalize_name(name)) != version]
