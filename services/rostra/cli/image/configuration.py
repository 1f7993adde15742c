"""Builds agent flags from the conventions of Consul's image: its configuration directory, environment variables and data volume.

The agent itself reads and validates the configuration files, both at startup and on a reload.
"""

import os
import re
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from rostra.cli.image import data_directory
from rostra.cli.image.mounts import is_on_volume, require_readable
from rostra.cli.output import print_error
from rostra.config.addresses.machine import first_usable, needs_zone, this_machine
from rostra.config.etcd import is_on_etcd
from rostra.config.key import LISTS, MAPS, VARIABLE_PREFIX
from rostra.config.load import read_sources, source_files
from rostra.config.merged import merge
from rostra.config.raw_values import Diagnostics, RawValue
from rostra.config.roles import STATEFUL_ROLES
from rostra.errors import RostraError

CONFIG_DIRECTORY: Final = Path("/consul/config")
LOCAL_CONFIG: Final = "CONSUL_LOCAL_CONFIG"
SHARED_MEMORY: Final = "/dev/shm"  # noqa: S108 (writable even if the root file system is not)


def with_conventions(command: str, flags: Sequence[str], environ: Mapping[str, str], stack: ExitStack) -> list[str]:
    """Returns all flags for a server command. ``stack`` must stay open while it runs. Raises ``RostraError`` for an unusable mount."""
    extended = [*_directory_flags(environ), *_interface_flags(flags, environ), *flags]
    if environ.get(LOCAL_CONFIG, "").strip():
        file = _write_local_config(environ[LOCAL_CONFIG], stack)
        extended.insert(_position_after("config-(file|dir)", extended), f"-config-file={file}")
    files = source_files(extended, environ)
    for file in files:
        require_readable(file)
    if command == "up" or not all(file.is_file() for file in files):  # A pipe can be read only once, so leave it to the agent.
        return extended
    found = Diagnostics()
    is_dev = read_sources(extended, environ, found)
    _report_overrides(found.values)
    # With -dev, there is no data directory. If a file could not be read (``is_partial``), the agent reports that.
    if is_dev or found.is_partial:
        return extended
    return [*_data_flags(command, found.values, source_files(flags, environ), environ), *extended]


def _directory_flags(environ: Mapping[str, str]) -> list[str]:
    directory = Path(environ.get("CONSUL_CONFIG_DIR") or CONFIG_DIRECTORY)
    require_readable(directory)
    if directory == CONFIG_DIRECTORY and not directory.exists():  # A mount at /consul can hide it.
        return []
    for path in (*directory.glob("*.json"), *directory.glob("*.hcl")):
        require_readable(path)
        if path.is_dir():
            print_error(
                f"rostra: {path} is a directory, and is ignored. Docker creates one if the file to mount does not exist on the host"
            )
    return [f"-config-dir={directory}"]


def _interface_flags(flags: Sequence[str], environ: Mapping[str, str]) -> list[str]:
    added = []
    for flag in ("bind", "client"):
        variable, own_variable = f"CONSUL_{flag.upper()}_INTERFACE", f"{VARIABLE_PREFIX}{flag.upper()}_ADDR"
        if not (name := environ.get(variable)):
            continue
        if _position_after(flag, flags) or environ.get(own_variable):
            print_error(f"rostra: {variable} is overridden by -{flag} or {own_variable}")
            continue
        addresses = this_machine().addresses
        address = first_usable(each.address for each in addresses if each.interface == name)
        if not address:
            known = ", ".join(sorted({each.interface for each in addresses if not needs_zone(each.address)}))
            raise RostraError(f"{variable}: interface {name!r} does not exist, or has no address other than fe80::. Use one of: {known}")
        added.append(f"-{flag}={address}")
    return added


def _position_after(pattern: str, flags: Sequence[str]) -> int:
    """Returns the position after the last flag whose name matches, including its value. Returns 0 if no flag matches."""
    matches = (index + (1 if "=" in word else 2) for index, word in enumerate(flags) if re.match(rf"--?{pattern}(=|$)", word))
    return max(matches, default=0)


def _write_local_config(text: str, stack: ExitStack) -> Path:
    """Writes a private file. It has the variable's name, so that the agent's errors name the variable."""
    for parent in (SHARED_MEMORY, None):
        with suppress(OSError):
            file = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rostra-", dir=parent)), f"{LOCAL_CONFIG}.json")
            file.write_bytes(os.fsencode(text))
            return file
    raise RostraError(f"{LOCAL_CONFIG}: neither {SHARED_MEMORY} nor /tmp is writable. Add --tmpfs /tmp")


def _report_overrides(values: Sequence[RawValue]) -> None:
    """Warns about each setting in a file that ``CONSUL_LOCAL_CONFIG`` overrides, because Consul's image may prefer the file."""
    latest: dict[str, RawValue] = {}
    for each in values:
        before = latest.get(each.key.path, each)
        if _file_of(each).stem == LOCAL_CONFIG and before.value != each.value and each.key.kind not in (*LISTS, *MAPS):
            print_error(f"rostra: {before.origin}: {each.key.path} is overridden by {LOCAL_CONFIG}")
        latest[each.key.path] = each


def _data_flags(command: str, values: Sequence[RawValue], named_files: Sequence[Path], environ: Mapping[str, str]) -> list[str]:
    """Returns the ``-data-dir`` flag if one is needed. Raises ``RostraError`` if the data directory is not usable. ``named_files`` are the
    configuration files that the user named. A ``data_dir`` from one of them, a flag or a variable is *explicit*; one from the image's
    configuration directory is not."""
    merged = merge(values, is_dev=False)
    if merged.values["servers"]:  # A replica (a DNS or gateway process without a node) stores nothing.
        return []
    given = [each for each in values if each.key.path == "data_dir"]
    explicit = [each for each in given if not _is_from_file(each) or _file_of(each) in named_files]
    setting = (explicit or given)[-1] if given else None
    directory = configured = Path(setting.value) if setting and setting.value else None
    stores_data = "roles" not in merged.given or not STATEFUL_ROLES.isdisjoint(merged.values["roles"])
    if command == "agent" and stores_data and not is_on_etcd(merged) and (setting is None or _is_from_file(setting)):
        volume = Path(environ["CONSUL_DATA_DIR"]) if environ.get("CONSUL_DATA_DIR") else None
        directory = data_directory.select(configured, volume, is_explicit=bool(explicit))
        if configured not in (None, directory):
            print_error(f"rostra: storing data in {directory}. To use the configured data_dir instead, add -data-dir={configured}")
    if directory is None:
        return []
    data_directory.require_usable(directory)
    if is_on_volume(data_directory.CONSUL_VOLUME) and not is_on_volume(directory):
        print_error(
            f"rostra: {directory} will be lost when the container is removed. "
            f"To use the volume, set -data-dir={data_directory.CONSUL_VOLUME}"
        )
    return [] if given and given[-1].value == str(directory) else [f"-data-dir={directory}"]


def _is_from_file(value: RawValue) -> bool:
    return not value.origin.startswith(("-", VARIABLE_PREFIX))


def _file_of(value: RawValue) -> Path:
    return Path(value.origin.rpartition(":")[0])
