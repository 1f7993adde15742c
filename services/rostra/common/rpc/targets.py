"""Converts addresses to gRPC's form, for addresses that gRPC would misinterpret."""

import contextlib
import os
import socket
from collections.abc import Generator
from functools import cache
from ipaddress import ip_address
from typing import Final

from rostra.common.system import IS_MACOS
from rostra.errors import RostraError

UNIX: Final = "unix:"
_ESCAPES: Final = str.maketrans({"%": "%25", "#": "%23", "?": "%3F"})
ANY_IPV4: Final = "0.0.0.0"  # noqa: S104 - only compared


def to_grpc(address: str) -> str:
    """Returns an address in gRPC's form. ``HOST:PORT`` is unchanged.

    For gRPC, the path of ``unix:PATH`` is part of a URI (its doc/naming.md; RFC 3986), so special characters are escaped. Escaping does not
    work for a comma, which separates paths. In that case the directory is replaced by its ``/proc/self/fd`` path.
    """
    if not address.startswith(UNIX):
        return address
    directory, name = os.path.split(address.removeprefix(UNIX))
    if "," in directory:
        if IS_MACOS:
            raise RostraError(f"{directory}: a comma in a unix socket path is supported only on Linux; use another directory")
        with contextlib.suppress(FileNotFoundError):
            directory = f"/proc/self/fd/{_descriptor(directory)}"
    return UNIX + os.path.join(directory, name).translate(_ESCAPES)


def to_target(address: str) -> str:
    """Returns the target for a channel, like ``to_grpc``. A host name gets the scheme ``dns``, because gRPC would take a host such as
    ``dns`` for a scheme."""
    return f"dns:///{address}" if host_name(address) and "/" not in address else to_grpc(address)


def host_name(address: str) -> str:
    """Returns the host of ``HOST:PORT`` if it is a name, and an empty string for an IP address or a unix socket."""
    host = "" if address.startswith(UNIX) else address.rpartition(":")[0].strip("[]")
    try:
        ip_address(host)
    except ValueError:
        return host
    return ""


@cache
def _descriptor(directory: str) -> int:
    """Returns a descriptor of the directory. It stays open while the process runs, since gRPC may reconnect at any time."""
    return os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)


@contextlib.contextmanager
def bind_ipv4_only(address: str) -> Generator[None]:
    """Keeps gRPC from also binding the IPv6 port while it binds ``0.0.0.0:PORT`` within the block.

    gRPC treats 0.0.0.0 as all addresses of both families. It tries IPv6 first, and uses only IPv4 if that fails, so this function occupies
    the IPv6 port meanwhile.
    """
    host, _, port = address.rpartition(":")
    with contextlib.ExitStack() as held:
        if host == ANY_IPV4 and port != "0":
            with contextlib.suppress(OSError):  # no IPv6 on this machine, or another process has the port there
                holder = held.enter_context(socket.socket(socket.AF_INET6, socket.SOCK_STREAM))
                holder.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                holder.bind(("::", int(port)))
        yield
