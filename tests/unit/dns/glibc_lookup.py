"""Prints the addresses that the C library finds: ``glibc_lookup.py SERVER PORT NAME``.

It runs in a process of its own, since the library keeps its servers for the whole process.
"""

import ctypes
import socket
import struct
import sys


class ResolverState(ctypes.Structure):
    """The beginning of ``struct __res_state`` (resolv.h). It is the only way to give the library a port other than 53."""

    _fields_ = (
        ("retransmit_s", ctypes.c_int),
        ("tries", ctypes.c_int),
        ("options", ctypes.c_ulong),
        ("server_count", ctypes.c_int),
        ("servers", ctypes.c_char * 16 * 3),
    )


def main(server: str, port: str, name: str) -> None:
    library = ctypes.CDLL(None)
    library.__res_state.restype = ctypes.POINTER(ResolverState)
    library.__res_init()
    state = library.__res_state().contents
    state.server_count = 1
    address = struct.pack("=H", socket.AF_INET) + struct.pack("!H4s8x", int(port), socket.inet_aton(server))
    ctypes.memmove(state.servers, address, len(address))
    for *_, found in socket.getaddrinfo(name, 80, socket.AF_INET, socket.SOCK_STREAM):
        print(found[0])


if __name__ == "__main__":
    main(*sys.argv[1:])
