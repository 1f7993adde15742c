"""Host name and network addresses of this machine."""

import array
import fcntl
import socket
import struct
from collections.abc import Iterable
from functools import cache, partial
from ipaddress import ip_address, ip_network
from pathlib import Path

from msgspec import Struct
lazy import psutil

from rostra.common.model.addresses import PRIVATE_NETWORKS
from rostra.common.system import IS_MACOS
from rostra.config.values import address_family

SIOCGIFCONF, SIOCGIFFLAGS, SIOCGIFNETMASK = 0x8912, 0x8913, 0x891B  # netdevice(7)
IFF_UP, IFF_BROADCAST, IFF_LOOPBACK, IFF_POINTOPOINT, IFF_MULTICAST = 0x1, 0x2, 0x8, 0x10, 0x1000
_FLAGS = {"up": IFF_UP, "broadcast": IFF_BROADCAST, "loopback": IFF_LOOPBACK, "pointopoint": IFF_POINTOPOINT, "multicast": IFF_MULTICAST}
_IFREQ = struct.Struct("16s2x2x4s16x")  # name, family, port, IPv4 address, rest of the union: 40 bytes on 64-bit Linux
_PRIVATE = tuple(map(ip_network, PRIVATE_NETWORKS))
_TRANSLATOR = ip_network("192.0.0.0/29")
"""RFC 7335: IPv6-only hosts with 464XLAT all have the same addresses, for outgoing IPv4 connections."""


class InterfaceAddress(Struct, frozen=True):
    """One address of one network interface."""

    interface: str
    address: str
    prefix: int | None = None
    """Length of the network prefix in bits; None for an address without network."""
    flags: int = IFF_UP
    """Flags of the interface, as in netdevice(7)."""

    @property
    def is_up(self) -> bool:
        return bool(self.flags & IFF_UP)

    @property
    def is_on_loopback(self) -> bool:
        return bool(self.flags & IFF_LOOPBACK)


class Machine(Struct, frozen=True):
    """Host name and addresses of a machine, IPv4 before IPv6, in the kernel's order."""

    host_name: str
    addresses: tuple[InterfaceAddress, ...]
    default_interface: str = ""
    """The interface of the default route."""

    def private(self) -> tuple[InterfaceAddress, ...]:
        """Returns the private IPv4 addresses (RFC 1918, RFC 6598) of interfaces that are up; if there are none, the private IPv6 addresses
        (RFC 4193). Those on a loopback interface come last."""
        found = [one for one in self.addresses if one.is_up and is_private(one.address)]
        found.sort(key=lambda one: one.is_on_loopback)
        return tuple(one for one in found if ":" not in one.address) or tuple(found)

    def ipv6(self) -> tuple[InterfaceAddress, ...]:
        """Returns the public IPv6 addresses of interfaces that are up; if there are none, the private ones."""
        found = tuple(one for one in self.addresses if one.is_up and ":" in one.address and not is_local(one.address))
        return tuple(one for one in found if not is_private(one.address)) or found


def this_machine(*, reads_masks: bool = True) -> Machine:
    """Returns the machine that runs this process. A running agent should skip the IPv4 network masks: the kernel searches the
    interface for each, which takes 0.7 s for 10,000 addresses."""
    if IS_MACOS:
        return Machine(socket.gethostname(), _portable_addresses())
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        addresses = (*_ipv4_addresses(sock, reads_masks=reads_masks), *_ipv6_addresses(sock))
    return Machine(socket.gethostname(), addresses, _default_interface())


def is_private(address: str) -> bool:
    """Whether an address is private."""
    parsed = ip_address(address)
    return any(parsed in network for network in _PRIVATE)


def is_routable(address: str) -> bool:
    """Whether a machine on another link could reach an address."""
    return not is_local(address) and ip_address(address) not in _TRANSLATOR


def needs_zone(address: str) -> bool:
    """Whether an address is a link-local IPv6 address, which cannot be bound or dialed without the name of an interface."""
    return ":" in address and ip_address(address).is_link_local


def first_usable(addresses: Iterable[str]) -> str:
    """Returns the address that represents an interface, or an empty string if it has none yet.

    An address such as 169.254.1.1 is the last resort. 127.0.0.1 is not skipped, because a listener on ``lo`` must not move to an address
    that other machines can reach.
    """
    usable = [address for address in addresses if not needs_zone(address)]
    for address in usable:
        if is_routable(address) or ip_address(address).is_loopback:
            return address
    return usable[0] if usable else ""


def is_local(address: str) -> bool:
    """Whether an address is valid only on this machine or this link: loopback, link-local, unspecified."""
    if ":" in address:
        packed = socket.inet_pton(socket.AF_INET6, address)
        return packed[:15] == bytes(15) or (packed[0] == 0xFE and packed[1] & 0xC0 == 0x80)
    first, second = socket.inet_aton(address)[:2]
    return first in (0, 127) or (first, second) == (169, 254)


def is_unspecified(address: str) -> bool:
    """Whether an address stands for all addresses of this machine: ``0.0.0.0`` or ``::``."""
    family = address_family(address)
    return family is not None and not any(socket.inet_pton(family, address))


def _portable_addresses() -> tuple[InterfaceAddress, ...]:
    """Reads the addresses with psutil, which is a dependency only on macOS."""
    states = psutil.net_if_stats()
    found = []
    for name, addresses in psutil.net_if_addrs().items():
        flags = sum(_FLAGS.get(flag, 0) for flag in states[name].flags.split(",")) if name in states else 0
        for each in addresses:
            if each.family in (socket.AF_INET, socket.AF_INET6):
                prefix = int(ip_address(each.netmask)).bit_count() if each.netmask else None
                found.append(InterfaceAddress(name, each.address.partition("%")[0], prefix, flags))
    return tuple(sorted(found, key=lambda each: ":" in each.address))


def _ipv4_addresses(sock: socket.socket, *, reads_masks: bool) -> list[InterfaceAddress]:
    """Reads the IPv4 addresses with SIOCGIFCONF."""
    records = _ipv4_records(sock)
    flags_of = cache(partial(_flags, sock))
    found = []
    for offset in range(0, len(records), _IFREQ.size):
        record = records[offset : offset + _IFREQ.size]  # with the address, because an interface can have several
        label, packed = _IFREQ.unpack(record)
        name = label.rstrip(b"\0").decode().partition(":")[0]
        prefix = None
        if reads_masks:
            mask = _IFREQ.unpack(_ioctl(sock, SIOCGIFNETMASK, record))[1]
            prefix = int.from_bytes(mask).bit_count()
        found.append(InterfaceAddress(name, socket.inet_ntoa(packed), prefix, flags_of(name)))
    return found


def _ipv4_records(sock: socket.socket) -> bytes:
    """Returns one ``_IFREQ`` for each address. The kernel truncates the list silently, so only a buffer with room left is complete."""
    size = 256 * _IFREQ.size
    while True:
        store = array.array("B", bytes(size))  # the kernel needs a memory address, which only an array provides
        address, _ = store.buffer_info()
        used: int = struct.unpack("iP", fcntl.ioctl(sock.fileno(), SIOCGIFCONF, struct.pack("iP", size, address)))[0]
        if used < size:
            return store[: used - used % _IFREQ.size].tobytes()
        size *= 2


def _ipv6_addresses(sock: socket.socket) -> list[InterfaceAddress]:
    """Reads /proc/net/if_inet6 (proc(5)): address, index, prefix length, scope, flags, name. The file is missing if IPv6 is disabled."""
    return [
        InterfaceAddress(one[5], socket.inet_ntop(socket.AF_INET6, bytes.fromhex(one[0])), int(one[2], 16), _flags(sock, one[5]))
        for one in _fields("/proc/net/if_inet6")
        if len(one) == 6
    ]


def _flags(sock: socket.socket, name: str) -> int:
    flags: int = struct.unpack("H", _ioctl(sock, SIOCGIFFLAGS, _IFREQ.pack(name.encode(), bytes(4)))[16:18])[0]
    return flags


def _ioctl(sock: socket.socket, request: int, record: bytes) -> bytes:
    """Requests data of one interface. Returns zeros if the interface no longer exists."""
    try:
        return fcntl.ioctl(sock.fileno(), request, record)
    except OSError:
        return bytes(len(record))


def _default_interface() -> str:
    """Returns the interface of the IPv4 default route with the lowest metric, else that of the IPv6 default route, else an empty string."""
    ipv4 = [(int(one[6]), one[0]) for one in _fields("/proc/net/route")[1:] if one[1] == one[7] == "00000000"]
    ipv6 = [(int(one[5], 16), one[9]) for one in _fields("/proc/net/ipv6_route") if one[:2] == ["0" * 32, "00"] and one[9] != "lo"]
    return min(ipv4 or ipv6, default=(0, ""))[1]


def _fields(path: str) -> list[list[str]]:
    try:
        return [line.split() for line in Path(path).read_text(encoding="utf-8", errors="replace").splitlines()]
    except OSError:
        return []
