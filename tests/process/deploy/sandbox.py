"""Runs a command as systemd would under a unit with drop-ins: ``python sandbox.py FILE... -- COMMAND``.

It builds ``ProtectProc``, ``MemoryDenyWriteExecute`` and the denials of ``SystemCallFilter`` from systemd.exec(5), with libseccomp. It must
be the first process of new PID and mount namespaces. Beside the command runs ``sleep``, as another user.
"""

import ctypes
import errno
import mmap
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

ALLOW, REFUSE = 0x7FFF0000, 0x00050000 | errno.EPERM
MASKED_EQUAL = 7
WITHOUT_PRIVILEGES = ("setpriv", "--regid=65533", "--clear-groups", "--bounding-set=-all", "--inh-caps=-all")
"""The user stays root, who owns the files of the tests. Without capabilities and group 0, it sees no more processes than others do."""


class Comparison(ctypes.Structure):
    _fields_ = (("argument", ctypes.c_uint), ("operation", ctypes.c_int), ("mask", ctypes.c_uint64), ("value", ctypes.c_uint64))


def settings_of(files: Sequence[str]) -> dict[str, list[str]]:
    """All values of each key. An empty value drops the earlier ones."""
    settings: dict[str, list[str]] = {}
    for line in (line for file in files for line in Path(file).read_text().splitlines() if not line.startswith("#")):
        key, _, value = line.partition("=")
        settings[key] = [*settings.get(key, ()), value] if value else []
    return settings


def calls_in(name: str) -> list[str]:
    if not name.startswith("@"):
        return [name]
    listed = subprocess.run(["systemd-analyze", "syscall-filter", name], capture_output=True, text=True, check=True).stdout
    return [call for line in listed.splitlines()[1:] if line.strip() and "#" not in line for call in calls_in(line.strip())]


def filter_calls(settings: dict[str, list[str]]) -> None:
    denied = [name for value in settings["SystemCallFilter"] if value.startswith("~") for name in value[1:].split()]
    rules: list[tuple[str, tuple[Comparison, ...]]] = [(call, ()) for name in denied for call in calls_in(name)]
    if settings["MemoryDenyWriteExecute"][-1] == "yes":
        for call, permissions in (
            ("mmap", mmap.PROT_WRITE | mmap.PROT_EXEC),
            ("mprotect", mmap.PROT_EXEC),
            ("pkey_mprotect", mmap.PROT_EXEC),
        ):
            rules.append((call, (Comparison(2, MASKED_EQUAL, permissions, permissions),)))
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    context = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
    for call, conditions in rules:
        if (number := seccomp.seccomp_syscall_resolve_name(call.encode())) >= 0:
            array = (Comparison * len(conditions))(*conditions)
            assert seccomp.seccomp_rule_add_array(context, REFUSE, number, len(conditions), array) == 0, call
    assert seccomp.seccomp_load(context) == 0


def main(arguments: list[str]) -> None:
    files, command = arguments[: arguments.index("--")], arguments[arguments.index("--") + 1 :]
    settings = settings_of(files)
    if os.getpid() != 1:
        filter_calls(settings)
        os.execv(command[0], command)
    hidden = "invisible" if settings["ProtectProc"][-1] == "invisible" else "off"
    subprocess.run(["mount", "-t", "proc", "-o", f"hidepid={hidden}", "proc", "/proc"], check=True)
    with subprocess.Popen(["sleep", "600"], user=65534) as other:
        code = subprocess.call([*WITHOUT_PRIVILEGES, sys.executable, "-P", __file__, *arguments])
        other.kill()
    sys.exit(code)


if __name__ == "__main__":
    main(sys.argv[1:])
