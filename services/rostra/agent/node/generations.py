"""Keeps a replaced consensus or local process from returning with old data (docs/design/processes.md#generations).

The data of a sole role is its *store*. A process *claims* the next *generation* for its store before it changes that store, and gossip
remembers the latest one. A store with an earlier generation has been *replaced*.
"""

import logging
import shutil
import threading
import uuid
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct

from rostra.common.files.durable import changing_directory, make_directory, replace_file
from rostra.v1.processes_pb2 import StoreGeneration

log = logging.getLogger("rostra.agent")

SET_ASIDE: Final = "replaced"
KEY_PREFIX: Final = "generation:"
"""Gossip stores each generation as a key with this prefix, which older releases drop."""


class Generation(Struct, frozen=True):
    number: int = 0
    id: str = ""
    """Distinguishes two copies that have claimed the same number. Empty if the store has claimed nothing, and only knows ``number``."""

    def is_before(self, latest: Generation) -> bool:
        return self.number < latest.number or (self.number == latest.number and self.id not in ("", latest.id))


FIRST: Final = Generation(0, "first")
"""The generation of a store that has data, but has never claimed one."""


class _Record(Struct):
    generation: Generation
    is_replaced: bool = False


class Store:
    """The generation of this process's store for ``role``, which is kept in ``ROLE.generation``. The methods block."""

    def __init__(self, role: str, directory: Path | None) -> None:
        self.generation = Generation()
        self.is_replaced = False
        """Whether another store has claimed a later generation, and this one none since."""
        self.has_claimed = False
        """Whether this run of the process has claimed a generation."""
        self.on_claim: Callable[[], object] = lambda: None
        """Called in the thread that claims."""
        self._role = role
        self._file = None if directory is None else directory / f"{role}.generation"
        self._has_data = False
        self._is_corrupt = False
        self._claiming = threading.Lock()

    def load(self, *, has_data: bool) -> None:
        self._has_data, record = has_data, _Record(FIRST if has_data else Generation())
        try:
            if self._file is not None:
                record = msgspec.json.decode(self._file.read_bytes(), type=_Record)
        except FileNotFoundError:
            pass
        except (OSError, ValueError, msgspec.DecodeError) as error:
            log.warning("failed to read the generation: treating the data as current", extra={"file": self._file, "reason": error})
            self._is_corrupt = True
        self.generation, self.is_replaced = record.generation, record.is_replaced and has_data

    def compare(self, latest: Generation) -> None:
        """Marks the store as replaced if it is before ``latest``, and drops the registrations of local. Raises ``OSError``."""
        if self._is_corrupt or (self.generation.id and not self._has_data):
            self.adopt(latest)
        elif self.generation.is_before(latest):
            if self._role == "local" and self.generation.id and self._file is not None:
                kept = _set_aside(self._file.with_name("local"))
                advice = "to use them again, stop this process, and move the kept files one directory up"
                log.warning(
                    "another process has had this role since the last run: dropping the stored registrations",
                    extra={"kept": kept, "advice": advice},
                )
            self._note(_Record(Generation(latest.number), is_replaced=self._has_data))

    def adopt(self, latest: Generation) -> None:
        """Treats the store as current, because its generation cannot be compared with ``latest``."""
        self._is_corrupt = False
        if self.generation.is_before(latest) or self.is_replaced:
            self._note(_Record(latest if self._has_data or self._role == "local" else Generation(latest.number)))

    def claim(self) -> None:
        """Claims the next generation, once in each run. Raises ``OSError``."""
        with self._claiming:
            if self.has_claimed:
                return
            record = _Record(Generation(self.generation.number + 1, uuid.uuid4().hex))
            self._write(record)
            self.generation, self.is_replaced, self.has_claimed = record.generation, False, True
        self.on_claim()

    def _note(self, record: _Record) -> None:
        self.generation, self.is_replaced = record.generation, record.is_replaced
        with suppress(OSError):  # a full disk must not stop the process; the next start compares again
            self._write(record)

    def _write(self, record: _Record) -> None:
        if self._file is not None:
            replace_file(self._file, msgspec.json.encode(record))


class LatestGenerations:
    """Gossip's record of the latest generation of each role. ``keys`` are the keys of its file."""

    def __init__(self, keys: Iterable[str], roles: Iterable[str]) -> None:
        self.by_role: dict[str, Generation] = {}
        wanted = set(roles)
        for key in keys:
            with suppress(ValueError):  # another kind of key
                role, number, generation_id = key.removeprefix(KEY_PREFIX).split(":")
                if key.startswith(KEY_PREFIX) and role in wanted:
                    self.by_role[role] = Generation(int(number), generation_id)

    @property
    def keys(self) -> list[str]:
        return [f"{KEY_PREFIX}{role}:{each.number}:{each.id}" for role, each in self.by_role.items()]

    def replaced_roles(self, reported: Mapping[str, Generation]) -> list[str]:
        """Returns the roles for which a process would serve old data."""
        return [role for role, each in reported.items() if each.id and role in self.by_role and each.is_before(self.by_role[role])]

    def record(self, roles: Iterable[str], reported: Mapping[str, Generation]) -> bool:
        """Notes the generations of the process that has ``roles``, and returns whether anything has changed. An older release reports
        none, so the latest generation of its role becomes unknown."""
        before = dict(self.by_role)
        for role in roles:
            if role not in reported:
                self.by_role.pop(role, None)
            elif reported[role].id:
                self.by_role[role] = reported[role]
        return self.by_role != before


def must_yield(holder: Mapping[str, Generation], other: Mapping[str, Generation]) -> bool:
    """Whether the process that has a role must give it to another: it has claimed nothing, and the other has the current store."""
    if any(each.id for each in holder.values()):
        return False
    return any(each.id and each.number >= holder[role].number for role, each in other.items() if role in holder)


def generations_to_proto(generations: Mapping[str, Generation]) -> dict[str, StoreGeneration]:
    return {role: StoreGeneration(number=each.number, id=each.id) for role, each in generations.items()}


def generations_from_proto(messages: Mapping[str, StoreGeneration]) -> dict[str, Generation]:
    return {role: Generation(each.number, each.id) for role, each in messages.items()}


def generations_of(stores: Mapping[str, Store]) -> dict[str, StoreGeneration]:
    return generations_to_proto({role: store.generation for role, store in stores.items()})


def _set_aside(directory: Path) -> Path:
    """Moves all files into a subdirectory, which it returns. The other process may only have lacked a volume that was mounted late. The
    directory itself stays, because it may be a mount point."""
    kept = directory / SET_ASIDE
    if files := [each for each in directory.glob("*") if each != kept]:
        with changing_directory(directory):
            shutil.rmtree(kept, ignore_errors=True)
            make_directory(kept)
            with changing_directory(kept):
                for each in files:
                    each.rename(kept / each.name)
    return kept
