"""Gives each Python process on Linux the known restrictions of macOS. Libraries written in C still use Linux."""

import ctypes
import errno
import fcntl
import importlib
import os
import resource
import socket
import struct
import subprocess
import sys
import sysconfig
import time
import types

MISSING = {
    os: "O_DIRECT O_PATH O_TMPFILE RWF_NOWAIT eventfd fdatasync memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate "
    "sched_getaffinity",
    socket: "AF_NETLINK SOCK_CLOEXEC SOCK_NONBLOCK SOCK_SEQPACKET SO_ACCEPTCONN SO_PEERCRED TCP_INFO TCP_KEEPIDLE TCP_QUICKACK "
    "TCP_USER_TIMEOUT",
    fcntl: "F_SETLEASE",
    resource: "prlimit",
    time: "CLOCK_BOOTTIME",
}
"""Names that macOS lacks, or that do not work there."""
F_FULLFSYNC = 51
LOCAL_PEERCRED = (0, 1)
LINUX_PEERCRED = (socket.SOL_SOCKET, socket.SO_PEERCRED)
IP_PKTINFO = 26
LINUX_PKTINFO = 8
LINUX_ACCEPTCONN = socket.SO_ACCEPTCONN
UNLIMITED = 2**63 - 1
_, HARD_LIMIT = resource.getrlimit(resource.RLIMIT_NOFILE)


def replaces(owner, name):
    """Installs the decorated function, whose first argument is the original."""
    original = getattr(owner, name)
    return lambda function: setattr(owner, name, lambda *args, **options: function(original, *args, **options))


def error(number):
    return OSError(number, os.strerror(number))


def is_hidden(path):
    return str(path).startswith(("/proc", "/sys/", "/dev/shm"))


def audit(event, args):
    if event in ("open", "os.listdir") and is_hidden(args[0]):
        raise error(errno.ENOENT)
    if event in ("socket.bind", "socket.connect", "socket.sendto") and args[0].family == socket.AF_UNIX:
        path = os.fsencode(args[1])
        if path[:1] in (b"", b"\0"):
            raise error(errno.ENOENT)
        if len(path) > 103:
            raise OSError("AF_UNIX path too long")
    if event == "fcntl.ioctl" and args[1] >> 8 == 0x89:  # netdevice(7)
        raise error(errno.EOPNOTSUPP)
    if event == "ctypes.dlsym" and isinstance(args[0], ctypes.CDLL) and args[1] == "prctl":
        raise AttributeError("prctl")
    if event == "os.fork" and "grpc" in sys.modules:
        raise RuntimeError("a fork is unsafe once system frameworks are loaded")


# These choose their implementation at import, and would search for that of macOS.
for name in ("asyncio", "psutil", "shutil", "uuid"):
    importlib.import_module(name)
sysconfig.get_config_vars()
sys.modules["psutil"].PROCFS_PATH = "/./proc"  # not hidden: on macOS, psutil has other sources
sys.modules["_scproxy"] = types.SimpleNamespace(_get_proxies=dict, _get_proxy_settings=lambda: {"exclude_simple": False})

sys.platform = "darwin"
os.process_cpu_count = os.cpu_count  # as the module defines it without sched_getaffinity
sys.addaudithook(audit)
for module, names in MISSING.items():
    for name in names.split():
        vars(module).pop(name, None)


@replaces(os, "confstr")
def _(original, name):
    if name.startswith("CS_GNU_"):
        raise ValueError("unrecognized configuration name")
    return original(name)


@replaces(os.path, "exists")
def _(original, path):
    return not is_hidden(path) and original(path)


@replaces(os.path, "isdir")
def _(original, path):
    return not is_hidden(path) and original(path)


@replaces(fcntl, "fcntl")
def _(original, descriptor, command, *args):
    return os.fsync(descriptor) if command == F_FULLFSYNC else original(descriptor, command, *args)


@replaces(resource, "getrlimit")
def _(original, kind):
    return original(kind)[0], UNLIMITED


@replaces(resource, "setrlimit")
def _(original, kind, limits):
    if limits[0] > 10_240:
        raise ValueError("current limit exceeds maximum limit")
    original(kind, (min(limits[0], HARD_LIMIT), HARD_LIMIT))


@replaces(socket.socket, "getsockopt")
def _(original, sock, *args):
    if args[:2] != LOCAL_PEERCRED:
        return original(sock, *args)
    _, user, _ = struct.unpack("iII", original(sock, *LINUX_PEERCRED, 12))
    return struct.pack("II68x", 0, user)


@replaces(socket.socket, "setsockopt")
def _(original, sock, level, option, value):
    if (level, option) == (socket.SOL_SOCKET, socket.SO_RCVBUF) and value > 1 << 20:
        raise error(errno.ENOBUFS)
    original(sock, level, LINUX_PKTINFO if (level, option) == (socket.IPPROTO_IP, IP_PKTINFO) else option, value)


@replaces(socket.socket, "shutdown")
def _(original, sock, how):
    if sock.getsockopt(socket.SOL_SOCKET, LINUX_ACCEPTCONN):
        raise error(errno.ENOTCONN)
    original(sock, how)


@replaces(subprocess.Popen, "__init__")
def _(original, process, args, *more, **options):
    """An isolated interpreter would not load this file."""
    if list(args[:3]) == [sys.executable, "-I", "-S"]:
        args = [sys.executable, "-P", *args[3:]]
    original(process, args, *more, **options)
