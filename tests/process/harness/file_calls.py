"""Finds the calls with which the event loop of an agent waits for a file or a pipe, between its start and its stop.

Each forked agent reports them to the file in ``VARIABLE``, which the fixture ``no_file_calls`` sets. It sees Python's audit events and the
functions in ``UNAUDITED``, not what a C library does. To examine another process test, set that variable to an absolute path.

Files in memory are excused because no disk is involved, and source lines because the executable is paged in from the same disk. A script
starts on the loop, which must not run while the open file limit is lowered.
"""

import os
import ssl
import stat
import sys
import threading
from functools import wraps

VARIABLE = "LOOP_FILE_CALLS"
EVENTS = {"open", *(f"os.{name}" for name in ("chmod", "chown", "link", "listdir", "mkdir", "remove", "rename", "rmdir", "scandir"))}
UNAUDITED = ("stat", "lstat", "access", "statvfs", "fstatvfs", "fsync", "fdatasync", "read", "write", "pread", "pwrite")
IN_MEMORY = ("/proc/", "/sys/", "/dev/", "/memfd:")
READERS_OF_CODE = ("linecache", "subprocess")


def report_to(path):
    """Runs in the agent, before its first line."""
    from rostra.agent.process import Process

    report = open(path, "ab", buffering=0)  # noqa: SIM115 (until the process ends)
    loop_thread = None
    seen = set()

    def note(call, target):
        if threading.get_ident() != loop_thread or not _can_wait(target):
            return
        locations, frame = [], sys._getframe()
        while frame := frame.f_back:
            module = frame.f_globals.get("__name__", "")
            if module.startswith(READERS_OF_CODE):
                return
            if module.startswith("rostra."):
                locations.append(f"{module.removeprefix('rostra.')}:{frame.f_lineno}")
        if (where := " < ".join(locations[:5])) not in seen:
            seen.add(where)
            report.write(f"{where}: {call} {target}\n".encode())

    def watch(owner, name, target=lambda *arguments, **_: arguments[0]):
        function = getattr(owner, name)

        @wraps(function)
        def watched(*arguments, **options):
            note(name, target(*arguments, **options))
            return function(*arguments, **options)

        setattr(owner, name, watched)

    async def run_roles(process, run=Process._run_roles):
        nonlocal loop_thread
        loop_thread = threading.get_ident()
        try:
            await run(process)
        finally:
            loop_thread = None

    Process._run_roles = run_roles
    for name in UNAUDITED:
        watch(os, name)
    watch(sys.stdout, "write", lambda _: 1)
    watch(sys.stderr, "write", lambda _: 2)
    watch(ssl.SSLContext, "load_cert_chain", lambda _, certfile, *more, **options: certfile)
    watch(ssl.SSLContext, "load_verify_locations", lambda _, cafile=None, *more, **options: cafile)
    sys.addaudithook(lambda event, arguments: note(event, arguments[0]) if event in EVENTS else None)


def _can_wait(target):
    if isinstance(target, int):
        if not stat.S_ISREG(os.fstat(target).st_mode):
            return os.get_blocking(target)
        target = os.readlink(f"/proc/self/fd/{target}")
    return target not in (None, "", "/") and not os.fsdecode(target).startswith(IN_MEMORY)
