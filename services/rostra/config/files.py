"""Reads configuration files and directories, in ascending order of precedence, and the fragments of ``-hcl``."""

import functools
import os
import stat
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from rostra.common.text.document import Node, SyntaxProblem, Table, read_hcl, read_json
from rostra.common.text.text_files import decode
from rostra.config.definitions import read_definitions
from rostra.config.flags import Flag
from rostra.config.key import Kind
from rostra.config.keys import FLAGS, SETTING_TABLES, SETTINGS
from rostra.config.raw_values import Diagnostics, RawValue, did_you_mean
from rostra.config.values import described, from_document, shown

READERS: dict[str, Callable[[str], Table]] = {"json": read_json, "hcl": read_hcl}
_NO_FORMAT = "the file name must end in .hcl or .json, unless -config-format is set"
SIZE_MAX = 16 << 20  # enough for generated definitions, and small enough for memory
_piped: dict[tuple[Path, int], bytes] = {}
"""The content of each pipe, by path and inode. A pipe is empty once read, but an agent loads again after admission and at a reload."""


def read_files(flags: Sequence[Flag], config_format: str, diagnostics: Diagnostics) -> None:
    """Reads the files of ``-config-file`` and ``-config-dir`` in the order of the command line. ``config_format`` applies to all files."""
    for flag, file in list_files(flags, config_format, diagnostics):
        _read_file(file, flag, config_format, diagnostics)


def list_files(flags: Sequence[Flag], config_format: str, diagnostics: Diagnostics) -> Iterator[tuple[str, Path]]:
    """Yields the flag name and the path of each configuration file. A file that is named twice is yielded once, at its last position."""
    found: dict[tuple[str, str], tuple[str, Path]] = {}
    for flag in flags:
        if flag.key in (FLAGS["config-file"], FLAGS["config-dir"]):
            path = Path(flag.text)  # as in Consul, both flags accept files and directories
            for file in _files_in(path, flag.name, config_format, diagnostics) if path.is_dir() else (path,):
                identity = (os.path.realpath(file.parent), file.name)
                found.pop(identity, None)
                found[identity] = flag.name, file
    yield from found.values()


def read_fragments(fragments: Sequence[str], diagnostics: Diagnostics) -> None:
    """Reads the ``-hcl`` fragments. As in Consul, they override all other sources, wherever they are on the command line."""
    for number, text in enumerate(fragments, start=1):
        read_text(text, f"-hcl[{number}]" if len(fragments) > 1 else "-hcl", "hcl", diagnostics)


def read_text(text: str, file: str, config_format: str, diagnostics: Diagnostics) -> None:
    """Reads one document. ``file`` is its name in messages."""
    try:
        table = READERS[config_format](text)
    except SyntaxProblem as error:
        diagnostics.is_partial = True
        diagnostics.problem(f"{file}:{error.line}:{error.column}", str(error))
        return
    _read_table("", table, file, diagnostics)


def _files_in(directory: Path, flag: str, config_format: str, diagnostics: Diagnostics) -> Iterator[Path]:
    """Yields the files of a directory in lexical order, without its subdirectories. If ``config_format`` is empty, skips files with another
    extension, with a warning."""
    try:
        names = sorted(directory.iterdir())
    except OSError as error:
        diagnostics.is_partial = True
        diagnostics.problem(f"{flag} {directory}", (error.strerror or str(error)).lower())
        return
    for path in names:
        if path.is_dir():
            continue
        if path.is_file() and (config_format or path.suffix.removeprefix(".") in READERS):
            yield path
        else:
            reason = _NO_FORMAT if path.is_file() else "broken symbolic link, or not a regular file"
            diagnostics.skip_file(f"{flag} {directory}", f"skipping {path.name}: {reason}")


def _read_file(path: Path, flag: str, config_format: str, diagnostics: Diagnostics) -> None:
    kind = config_format or path.suffix.removeprefix(".").lower()
    try:
        status = path.stat()  # a missing file is reported before a wrong file name
        if kind not in READERS:
            raise ValueError(_NO_FORMAT)
        with path.open("rb") as file:
            data = file.read(SIZE_MAX + 1)
        if stat.S_ISFIFO(status.st_mode):
            data = _piped[path, status.st_ino] = data or _piped.get((path, status.st_ino), b"")
        if len(data) > SIZE_MAX:
            raise ValueError(f"the file exceeds the limit of {SIZE_MAX >> 20} MiB")
        text = decode(data)
    except OSError as error:
        message = (error.strerror or str(error)).lower()
    except ValueError as error:
        message = str(error)
    else:
        read_text(text, str(path), kind, diagnostics)
        return
    diagnostics.is_partial = True
    diagnostics.problem(f"{flag} {path}", message)


def _read_table(prefix: str, table: Table, file: str, diagnostics: Diagnostics) -> None:
    """Reads each entry of a table of settings. Keys may be in any case, as in Consul."""
    for written, node in table.entries:
        path = prefix + written.lower()
        if path not in SETTINGS and path not in SETTING_TABLES:
            diagnostics.problem(f"{file}:{node.line}", f"unknown key {shown(prefix + written)}{_suggestion(prefix, written)}")
        elif node.value is None:
            continue
        elif path in SETTINGS:
            _read_setting(path, node, file, diagnostics)
        elif (inner := node.table()) is not None:
            _read_table(f"{path}.", inner, file, diagnostics)
        else:
            diagnostics.problem(f"{file}:{node.line}", f"{path}: expected a table, not {described(node.plain())}")


def _suggestion(prefix: str, written: str) -> str:
    siblings = {path[len(prefix) :].partition(".")[0] for path in SETTINGS if path.startswith(prefix)}
    return did_you_mean(written.lower(), sorted(siblings), prefix=prefix)


def _read_setting(path: str, node: Node, file: str, diagnostics: Diagnostics) -> None:
    key, origin = SETTINGS[path], f"{file}:{node.line}"
    if key.kind is Kind.DEFINITIONS:
        if definitions := read_definitions(key, node, file, diagnostics):
            diagnostics.values.append(RawValue(key, definitions, origin))
        return
    diagnostics.take(key, origin, functools.partial(from_document, key, node.plain()), subject=path)
