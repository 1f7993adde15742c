"""Warns if script checks would inherit a systemd sandbox in which common commands give wrong results (systemd.exec(5)).

The warning is the trouble ``sandboxed``. A trouble is a persistent problem that ``rostra status`` shows.
"""

import mmap
import os

from rostra.common.system import IS_MACOS
from rostra.common.telemetry import troubles


def report_sandbox() -> None:
    """Reports the trouble if this process has one of the restrictions that are safe to probe. They last until the process exits."""
    if IS_MACOS:  # it has no systemd, but both tests would fail there
        return
    found = []
    if not os.path.exists("/proc/1/stat"):
        found.append("Processes of other users are hidden (ProtectProc).")
    try:
        mmap.mmap(-1, mmap.PAGESIZE, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC).close()
    except PermissionError:
        found.append("Node.js and Java cannot run (MemoryDenyWriteExecute).")
    if found:
        troubles.report("sandboxed", " ".join(found))
