"""A disk that loses power: the writes and syncs that a process made in one directory, as ``strace`` saw them, and what a cut leaves of
them.

On disk permanently is what was followed by an fdatasync of its file, and what went through a descriptor opened with O_DSYNC. Of anything
else a cut keeps any part, in sectors, in any combination; and so of the last write, which had not returned yet.
"""

import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

SECTOR = 512
CALLS = "openat,pwrite64,pwritev,writev,write,lseek,fdatasync,fsync"


@dataclass(frozen=True, slots=True)
class Written:
    """Bytes at an offset of a file. ``durable``: on disk when the call returned."""

    file: str
    offset: int
    data: bytes
    durable: bool


@dataclass(frozen=True, slots=True)
class Synced:
    """Everything written to the file before is on disk."""

    file: str


@dataclass(frozen=True, slots=True)
class Said:
    """The process reported that something was done: a number, on standard output."""

    number: int


type Step = Written | Synced | Said


def record(command: Sequence[str], directory: Path, trace: Path) -> list[Step]:
    """Runs the command to its end under strace."""
    subprocess.run(["strace", "-qq", "-xx", "-s", "100000000", "-e", f"trace={CALLS}", "-o", trace, *command], check=True, timeout=100)
    return list(_steps(trace.read_text(), directory))


def _steps(trace: str, directory: Path) -> Iterator[Step]:
    descriptors: dict[int, tuple[str, bool]] = {}  # the files of the directory, and whether they were opened with O_DSYNC
    positions: dict[int, int] = {}
    for line in trace.splitlines():
        call, _, rest = line.partition("(")
        result = int(match[1]) if (match := re.search(r"\) += (-?\d+)", line)) else -1
        if result < 0:
            continue
        strings = [bytes.fromhex(each.replace("\\x", "")) for each in re.findall(r'"((?:\\x[0-9a-f]{2})*)"', rest)]
        numbers = re.sub(r'"[^"]*"', "", rest).split(")")[0].split(",")
        if call == "openat":
            descriptors.pop(result, None)
            if strings and (path := Path(os.fsdecode(strings[0]))).parent == directory:
                descriptors[result] = path.name, "O_DSYNC" in rest
            continue
        descriptor = int(numbers[0])
        if call == "write" and descriptor == 1 and strings[0].startswith(b"done "):
            yield Said(int(strings[0].split()[1]))
        if descriptor not in descriptors:
            continue
        file, durable = descriptors[descriptor]
        match call:
            case "lseek":
                positions[descriptor] = result
            case "fdatasync" | "fsync":
                yield Synced(file)
            case "pwrite64" | "pwritev":
                yield Written(file, int(numbers[-1]), b"".join(strings), durable)
            case "write" | "writev":
                yield Written(file, positions[descriptor], b"".join(strings), durable)


def without_syncs(steps: Sequence[Step]) -> list[Step]:
    """The same process, had it never waited for the disk."""
    return [replace(step, durable=False) if isinstance(step, Written) else step for step in steps if not isinstance(step, Synced)]


def cut(steps: Sequence[Step], rng: Random) -> dict[str, bytes]:
    """What is in each file after a cut of power at the end of these steps."""
    disk: dict[str, bytearray] = {step.file: bytearray() for step in steps if isinstance(step, Written)}
    pending: list[Written] = []
    for step in steps:
        match step:
            case Synced(file):
                for each in pending:
                    if each.file == file:
                        _put(disk[file], each.offset, each.data)
                pending = [each for each in pending if each.file != file]
            case Written(file, durable=True) if step is not steps[-1]:
                _put(disk[file], step.offset, step.data)
            case Written():
                pending.append(step)
    share = rng.choice([0.0, 0.1, 0.5, 0.9, 1.0])
    for each in pending:
        for start in range(0, len(each.data), SECTOR):
            if rng.random() < share:
                _put(disk[each.file], each.offset + start, each.data[start : start + SECTOR])
    return {file: bytes(content) for file, content in disk.items()}


def _put(disk: bytearray, offset: int, data: bytes) -> None:
    if len(disk) < offset:
        disk.extend(bytes(offset - len(disk)))
    disk[offset : offset + len(data)] = data
