"""The data directory: a lock for each role, and the node ID.

A directory that rostra creates has mode 0700. An existing directory keeps its owner and its mode, because they may not be rostra's to
change: a Kubernetes volume belongs to root and to the group of the pod (``fsGroup``), and only root may change it. Secrets do not depend on
the mode of this directory: files in it have mode 0600, directories 0700.
"""

import contextlib
import errno
import logging
import os
import pwd
import stat
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rostra.agent.shared_ports import SharedPorts
from rostra.common.files.durable import make_directory, replace_file
from rostra.common.files.earlier_data import has_earlier_data, mark_as_current
from rostra.common.files.locks import Taken, lock_file
from rostra.common.net.listening import OWN_PORTS, Ports
from rostra.common.text.text_files import decode
from rostra.config.roles import WITHOUT_LISTENER
from rostra.errors import RostraError

log = logging.getLogger("rostra.agent")

MAX_PROCESSES_PER_ROLE: Final = 16


class DataDirectory:
    """The data directory of a process, which holds a lock for each of its roles until it exits.

    Processes that run only the gateway and dns roles store nothing, so several can share the directory. Each gets its own name: the second
    gateway is ``gateway-2``.
    """

    def __init__(self, path: Path, roles: Sequence[str]) -> None:
        self.path = path
        self._locks: list[int] = []
        self._names: dict[str, str] = {}
        self._ports: dict[str, SharedPorts] = {}
        try:
            make_directory(path)
            _require_writable(path)
        except FileExistsError:
            raise RostraError(f"data directory {path} is a file, not a directory") from None
        except PermissionError as error:
            raise RostraError(
                f"data directory {path}: {error.strerror}: the user that rostra runs as ({_user()}) needs write permission"
            ) from None
        except OSError as error:
            raise RostraError(f"data directory {path}: {error.strerror}") from None
        if path.stat().st_mode & stat.S_IWOTH:
            log.warning("data directory is world-writable", extra={"folder": path, "advice": f"chmod o-w {path}"})
        if "catalog" in roles or ("consensus" in roles and not has_earlier_data(path)):
            mark_as_current(path)
        is_shared = WITHOUT_LISTENER.issuperset(roles)
        for role in roles:
            self._lock(role, is_shared=is_shared)
            if is_shared:
                self._names[role] = self._claim_free_name(role)

    def node_id(self, initial: str = "") -> str:
        """Returns the UUID of this node. At the first start, it stores ``initial`` or a random one."""
        file = self.path / "node-id"
        if file.exists():
            text = decode(file.read_bytes(), errors="replace").strip()
            try:
                return str(uuid.UUID(text))
            except ValueError:
                shown = text.strip("\0")[:40]
                raise RostraError(
                    f"{file}: {shown!r} is not a UUID. Start once with -node-id set to the ID that rostra catalog nodes -detailed shows "
                    "for this node, or remove the file to become a new node"
                ) from None
        node_id = initial or str(uuid.uuid4())
        self.store_node_id(node_id)
        return node_id

    def store_node_id(self, node_id: str) -> None:
        """Stores the node ID; it is durable when this returns. An unchanged ID is not written, because the disk may be full."""
        file, content = self.path / "node-id", f"{node_id}\n".encode()
        with contextlib.suppress(OSError):
            if file.read_bytes() == content:
                return
        replace_file(file, content)

    def name(self, role: str) -> str:
        """Returns the name that distinguishes this process from others with the same role."""
        return self._names.get(role, role)

    def socket(self, role: str) -> str:
        """Returns the address of the unix socket in this directory on which the role serves the node's other processes."""
        return f"unix:{self.path / self.name(role)}.sock"

    def ports(self, role: str) -> Ports:
        """Returns the object that opens the role's client ports. If several processes may run the role, it shares the ports with them."""
        if role not in self._names:
            return OWN_PORTS
        if role not in self._ports:
            self._ports[role] = SharedPorts(self.path, role, self._names[role])
        return self._ports[role]

    def release(self) -> None:
        """Releases the locks and the shared ports now. Otherwise the operating system releases them when the process exits."""
        while self._ports:
            self._ports.popitem()[1].close()
        for lock in self._locks:
            os.close(lock)
        self._locks.clear()

    def _lock(self, role: str, *, is_shared: bool) -> None:
        try:
            self._locks.append(lock_file(self.path / f"{role}.lock", is_shared=is_shared))
        except Taken as owner:
            self.release()
            raise RostraError(f"data directory {self.path}: the {role} role is already running in {owner}") from None

    def _claim_free_name(self, role: str) -> str:
        for number in range(1, MAX_PROCESSES_PER_ROLE + 1):
            with contextlib.suppress(Taken):
                self._locks.append(lock_file(self.path / f"{role}-{number}.lock"))
                return role if number == 1 else f"{role}-{number}"
        self.release()
        raise RostraError(f"data directory {self.path}: the limit of {MAX_PROCESSES_PER_ROLE} processes with the {role} role is reached")


def _require_writable(path: Path) -> None:
    if not os.access(path, os.W_OK | os.X_OK, effective_ids=True):
        code = errno.EROFS if os.statvfs(path).f_flag & os.ST_RDONLY else errno.EACCES
        raise OSError(code, os.strerror(code))


def _user() -> str:
    """Returns the name of the user that runs this process, or the number if the user has no name, as in many containers."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())
