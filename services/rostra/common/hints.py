"""Hints: numbers in shared memory, by which the role processes on one host detect without a gRPC call that nothing has changed
(docs/design/processes.md#hints).

The owner (``Hint``) publishes a new number before the change is visible anywhere: a read index (for a ``HintReader``), or a count of
changes (for a ``CountReader``). A reader that sees the same number as before may reuse its last barrier or response. Each number is
published with a deadline, and for a *scope*: a text, such as a cluster ID, that the reader must name too. A hint only saves a call:
whenever it cannot be trusted, the reader gets None and calls the owner over gRPC.

A frequent change is counted only for its *subjects*, such as the ID of a service, so that it does not affect the readers of other subjects.

The shared page is an anonymous file, so a stalled disk cannot block its owner. Readers get it from a unix socket that is named after the
owner's process, together with a pipe that closes when the owner exits. SELinux may block these sockets between containers; reads then work
without hints.
"""

import asyncio
import logging
import math
import mmap
import os
import secrets
import select
import socket
import struct
import weakref
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final
from zlib import crc32

from prometheus_client import Counter

from rostra.common.files.disk_threads import on_disk
from rostra.common.files.memory_files import open_in_memory
from rostra.common.loop.beats import next_beat
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.processes import ProcessState
from rostra.common.net.accepting import PAUSE_S
from rostra.common.net.listening import Ownership, bind_path, remove_closed_socket
from rostra.common.part import Part
from rostra.common.system import uptime_s
from rostra.errors import RostraError
from rostra.v1.processes_pb2 import NodeProcess

log = logging.getLogger("rostra.agent")

type HintValue = tuple[object, int]
"""The identity of a shared page, and the number on it. Numbers from different pages are unrelated."""

DIRECTORY: Final = "hints"
"""The subdirectory of the data directory for the sockets. It contains nothing else, so containers can share it and keep their data
separate."""
RETRY_S: Final = 1.0
HANDSHAKE_TIMEOUT_S: Final = 0.05
"""A slower handshake is repeated, because the reader must subtract its duration from every deadline."""
RENEW_S: Final = 2.0
"""The period of a process's housekeeping, so that renewing a count needs no wake-up of its own."""
COUNT_VALID_S: Final = 3.0
"""A count expires unless its owner renews it, so that readers notice a service that hangs."""
CHECKS: Final = "/checks"
"""The subject of each change of a local check. Its other subjects are the ID and the name of its service, which are empty for the node."""
EVENTS: Final = "/events"
"""The subject of a new user event."""

_VALUE: Final = struct.Struct("=Qd")
_NUMBER: Final = struct.Struct("=16sI")
"""A number on the page: its value and deadline, then a checksum of these and the scope. The checksum also detects a torn read."""
_INDEX_OFFSET: Final = 0
_READ_COUNT_OFFSET: Final = _NUMBER.size
"""The offset of a byte in which readers count their reads, so that a follower knows that its read grant (its permission to serve reads
without calling the leader) is still in use. Increments may be lost."""
_COUNT_OFFSET: Final = 24
_SLOTS_OFFSET: Final = 48
_SLOT_BYTES: Final = 8
"""A slot counts the changes of the subjects with the same hash. It is one aligned machine word, so a read of it is not torn."""
_SLOTS: Final = 499
_ONLY_KEYS_OFFSET: Final = _SLOTS_OFFSET + _SLOTS * _SLOT_BYTES
"""The number here has the read index in its scope, so a reader never combines it with another one."""
_PAGE_BYTES: Final = _ONLY_KEYS_OFFSET + _NUMBER.size
_CLOCK: Final = struct.Struct("=d")
_ID_DIGITS: Final = 7
"""A socket's name is the role's initial and this many digits of the process ID. Its path then fits wherever ``consensus.sock`` does."""
_UP: Final = frozenset(state.value for state in ProcessState if state.is_up)

SAVED_READS: Final = Counter(
    "rostra_hinted_reads", "Reads that reused the previous consistency check or response because nothing had changed", ["reused"]
)


class Publishers:
    """Tracks which process may publish the hint for each role of this node: the one that the gossip role, which keeps the list of the
    node's processes, has accepted for it. No process may publish while the gossip role does not respond."""

    def __init__(self) -> None:
        self.own_id = secrets.token_hex(8)
        self.ids: dict[str, str] = {}
        """The ID of the accepted process, by role."""
        self.listeners: list[Callable[[], None]] = []

    def update(self, processes: Iterable[NodeProcess]) -> None:
        self.ids = {role: each.id for each in processes if each.state in _UP for role in each.roles}
        for listener in self.listeners:
            listener()


class Hint(Part):
    """The publishing side of a hint. Without a ``directory``, it is not shared, and only this process reads it. ``node_id`` is the scope of
    its count."""

    def __init__(self, role: str, directory: Path | None, publishers: Publishers, node_id: str = "") -> None:
        self.name = f"hint of {role}"
        self.process_id = publishers.own_id
        self._role = role
        self._publishers = publishers
        self._path = directory and _socket_path(directory, role, self.process_id)
        self._node_id = node_id
        self._last = 0, 0.0, "", 0
        self._page: mmap.mmap | bytearray = bytearray(_PAGE_BYTES)
        self._count = 1
        self._shared: tuple[socket.socket, list[int]] | None = None
        self._resources = ExitStack()
        publishers.listeners += (lambda: self.publish(*self._last), self._publish_count)

    def publish(self, number: int, deadline: float, scope: str, only_keys_after: int = 0) -> None:
        """Publishes a read index, valid until ``deadline`` on the ``uptime_s`` clock, for readers that expect the same ``scope``. The
        number 0 withdraws it. The entries after the index ``only_keys_after`` write nothing but keys; 0 if that is unknown."""
        self._last = number, deadline, scope, only_keys_after
        if 0 < only_keys_after < number:  # otherwise no reader gains from it
            self._write(_ONLY_KEYS_OFFSET, only_keys_after, deadline, f"{scope}/{number}")
        self._write(_INDEX_OFFSET, number, deadline, scope)

    def count_change(self, *subjects: str) -> None:
        """Counts a change of these subjects. A change without subjects affects all readers."""
        for slot in map(_slot_of, subjects):
            self._page[slot] = (int.from_bytes(self._page[slot]) + 1).to_bytes(_SLOT_BYTES)
        if not subjects:
            self._count += 1
            self._publish_count()

    def mark(self, *subjects: str) -> object:
        """Like ``CountReader.mark``, for a reader in this process."""
        return self._count, *[self._page[_slot_of(each)] for each in subjects]

    def _publish_count(self) -> None:
        self._write(_COUNT_OFFSET, self._count, uptime_s() + COUNT_VALID_S, self._node_id)

    def _write(self, offset: int, number: int, deadline: float, scope: str) -> None:
        is_admitted = self._publishers.ids.get(self._role) == self.process_id
        value = _VALUE.pack(number if is_admitted else 0, deadline)
        self._page[offset : offset + _NUMBER.size] = _NUMBER.pack(value, crc32(value + scope.encode()))

    def take_reads(self) -> int:
        """Returns the number of reads since the last call, and resets it."""
        reads, self._page[_READ_COUNT_OFFSET] = self._page[_READ_COUNT_OFFSET], 0
        return reads

    async def start(self) -> None:
        if self._path is None:
            return
        try:
            file = self._resources.enter_context(open_in_memory()).fileno()
            os.write(file, self._page)
            self._page = mmap.mmap(file, 0)
            # Readers get the read end of this pipe, and see it close when this process exits.
            lifeline, _ = map(self._close_on_stop, os.pipe())
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            for earlier in self._path.parent.glob(self._role[0] + "[0-9a-f]" * _ID_DIGITS):
                remove_closed_socket(str(earlier))
            self._resources.callback(remove_closed_socket, str(self._path))
            listener = self._resources.enter_context(bind_path("hint", str(self._path), Ownership(mode=0o600)))
            listener.listen()
            self._shared = listener, [file, lifeline]
        except (OSError, RostraError) as error:
            log.info(
                "shared memory unavailable: other processes will use an RPC for each read", extra={"part": self.name, "reason": str(error)}
            )

    async def run(self) -> None:
        listener, descriptors = self._shared or await asyncio.get_running_loop().create_future()
        await run_until_first_ends(hint_readers=self._accept_readers(listener, descriptors), hint_renewal=self._renew_count())

    async def _renew_count(self) -> None:
        while True:
            self._publish_count()
            await next_beat(RENEW_S)

    async def _accept_readers(self, listener: socket.socket, descriptors: list[int]) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(listener)
                with connection:
                    socket.send_fds(connection, [_CLOCK.pack(uptime_s())], descriptors)
            except ConnectionError:
                pass  # the reader has given up
            except OSError:
                await asyncio.sleep(PAUSE_S)

    async def stop(self) -> None:
        self._resources.close()

    def _close_on_stop(self, descriptor: int) -> int:
        self._resources.callback(os.close, descriptor)
        return descriptor


class _MappedPage:
    """The mapped page of another process. The constructor blocks, and raises ``OSError``, ``ValueError`` or ``struct.error``."""

    def __init__(self, path: Path, owner: str) -> None:
        self.owner = owner
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(HANDSHAKE_TIMEOUT_S)
            requested_at = uptime_s()
            connection.connect(str(path))
            clock, descriptors, _, _ = socket.recv_fds(connection, _CLOCK.size, 2)
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
            weakref.finalize(self, os.close, descriptor)
        if uptime_s() - requested_at > HANDSHAKE_TIMEOUT_S:
            raise TimeoutError
        file, lifeline = descriptors
        self.clock_lead_s: float = _CLOCK.unpack(clock)[0] - requested_at
        """The maximum by which the owner's clock is ahead of this process's clock. A container can have its own clock offset."""
        self.memory = mmap.mmap(file, 0)
        self.owner_exit = select.poll()
        self.owner_exit.register(lifeline, select.POLLIN)

    def number(self, offset: int, scope: str) -> int:
        """Returns the number at this offset, or 0 if it is not valid."""
        value, checksum = _NUMBER.unpack_from(self.memory, offset)
        number, deadline = _VALUE.unpack(value)
        return number if checksum == crc32(value + scope.encode()) and uptime_s() + self.clock_lead_s < deadline else 0


class _PageReader:
    """The reading side of a hint, in another process. It connects on first use, and only to the process that ``Publishers`` lists for the
    role."""

    def __init__(self, role: str, directory: Path, publishers: Publishers) -> None:
        self._role = role
        self._directory = directory
        self._publishers = publishers
        self._page: _MappedPage | None = None
        self._retry_at = 0.0

    def _current_page(self) -> _MappedPage | None:
        page, owner = self._page, self._publishers.ids.get(self._role)
        if page is None or page.owner != owner or page.owner_exit.poll(0):
            if owner and uptime_s() >= self._retry_at:
                self._page, self._retry_at = None, math.inf
                on_disk(self._connect, owner)
            return None
        return page

    def _connect(self, owner: str) -> None:
        with suppress(OSError, ValueError, struct.error):
            self._page = _MappedPage(_socket_path(self._directory, self._role, owner), owner)
        self._retry_at = uptime_s() + RETRY_S


class HintReader(_PageReader):
    """Reads the read index of consensus."""

    def mark(self, scope: str) -> HintValue | None:
        """Returns the hint's value, which is valid for requests that arrived before this call. Returns None if the owner must be called
        instead."""
        page = self._current_page()
        if page is None or not (number := page.number(_INDEX_OFFSET, scope)):
            return None
        page.memory[_READ_COUNT_OFFSET] = min(page.memory[_READ_COUNT_OFFSET] + 1, 255)
        return page, number

    def has_only_key_writes(self, earlier: HintValue, later: HintValue, scope: str) -> bool:
        """Whether nothing but keys was written between two values of the hint. Returns False if ``later`` is no longer current, and for
        the page of version 0.12."""
        page = self._page
        if page is None or not (earlier[0] is later[0] is page) or len(page.memory) < _PAGE_BYTES:
            return False
        return 0 < page.number(_ONLY_KEYS_OFFSET, f"{scope}/{later[1]}") <= earlier[1] <= later[1]


class CountReader(_PageReader):
    """Reads the count of changes of a role of the node ``node_id``."""

    def __init__(self, role: str, directory: Path, publishers: Publishers, node_id: str) -> None:
        super().__init__(role, directory, publishers)
        self._node_id = node_id

    def mark(self, *subjects: str) -> object:
        """Returns a value that changes with these subjects, and with each change that has none. Returns None if the owner must be called
        instead. The page of version 0.12 is shorter, and has no such count."""
        page = self._current_page()
        if page is None or len(page.memory) < _PAGE_BYTES or not (count := page.number(_COUNT_OFFSET, self._node_id)):
            return None
        return page, count, *[page.memory[_slot_of(each)] for each in subjects]


def _slot_of(subject: str) -> slice:
    start = _SLOTS_OFFSET + crc32(subject.encode(errors="replace")) % _SLOTS * _SLOT_BYTES
    return slice(start, start + _SLOT_BYTES)


def read_scope(cluster_id: str, process_id: str) -> str:
    """Returns the scope under which a read index is published. It includes the ID of the consensus process that the reader is connected to,
    because another process may have a different log."""
    return cluster_id + process_id


def _socket_path(directory: Path, role: str, process_id: str) -> Path:
    return directory / DIRECTORY / (role[0] + process_id[:_ID_DIGITS])
