"""Hosts for the comparison of addresses. Each is built in an empty network namespace, and its interfaces lead nowhere."""

import socket
import subprocess
from collections.abc import Mapping
from typing import Final

LINK_LOCAL: Final = "fe80::1/64"
THOUSANDS: Final = " ".join(f"10.96.{number // 250}.{number % 250 + 1}/32" for number in range(3000))
HUNDREDS: Final = " ".join(THOUSANDS.split()[:300])
"""For the hosts on which Consul needs up to minutes for thousands."""

HOSTS: Final[Mapping[str, Mapping[str, str]]] = {
    "ipv4": {"eth0": f"10.1.2.3/24 {LINK_LOCAL}"},
    "dual-stack": {"eth0": f"10.1.2.3/24 2a01:5::9/64 {LINK_LOCAL}"},
    "docker": {"docker0": "172.17.0.1/16", "eth0": "10.1.2.3/24 10.1.2.9/24", "eth1": "11.0.0.9/20"},
    "dhcpv6": {"eth0": f"fd00:5::9/128 {LINK_LOCAL}"},
    "slaac": {"eth0": f"2a01:5::9/64 {LINK_LOCAL}"},
    "several-ipv6": {"eth0": f"fd00:5::9/64 2a01:5::9/64 {LINK_LOCAL}"},
    "ipv6-before-ipv4": {"eth0": "fd00:5::9/64", "eth1": "10.1.2.3/24"},
    "late-dhcp": {"eth0": LINK_LOCAL},
    "late-dhcp-with-docker": {"eth0": LINK_LOCAL, "docker0": "172.17.0.1/16"},
    "zeroconf-and-ipv4": {"eth0": "169.254.7.7/16 10.1.2.3/24"},
    "zeroconf-and-ipv6": {"eth0": "169.254.7.7/16 fd00:5::9/64"},
    "only-zeroconf": {"eth0": f"169.254.7.7/16 {LINK_LOCAL}"},
    "wsl": {"lo": "10.255.255.254/32", "eth0": "172.20.1.5/20"},
    "private-only-on-lo": {"lo": "10.255.255.254/32", "eth0": "11.0.0.9/20"},
    "ipv4-on-lo": {"lo": "10.255.255.254/32", "eth0": "fd00:5::9/64"},
    "ipv6-on-lo": {"lo": "2a01:6::1/128", "eth0": "2a01:5::9/64"},
    "documentation": {"eth0": "192.0.2.7/24 2001:db8::7/64"},
    "documentation-and-private": {"eth0": "192.0.2.7/24 10.1.2.3/25"},
    "benchmarking": {"eth0": "198.18.0.7/24"},
    "clat": {"eth0": "192.0.0.2/29 2a01:5::9/64"},
    "down": {"down0": "10.99.0.1/16", "eth0": "10.1.2.3/24"},
    "hundreds-on-lo": {"lo": HUNDREDS, "eth0": "10.1.2.3/24"},
    "kube-proxy-and-bridge": {"eth0": "10.1.2.3/24", "down0": HUNDREDS, "cni0": "10.244.0.1/25"},
    "kube-proxy": {"down0": THOUSANDS, "eth0": "10.1.2.3/24"},
}
"""The addresses of each interface, in the order of their creation. The default route uses ``eth0``, and ``down0`` is down."""


def build(interfaces: Mapping[str, str]) -> None:
    """Creates the interfaces in this process's network namespace."""
    assert [name for _, name in socket.if_nameindex()] == ["lo"], "the namespace is not empty"
    commands = []
    for name, addresses in interfaces.items():
        if name != "lo":
            commands.append(f"link add {name} type bridge")
            commands.append(f"link set {name} addrgenmode none")
        if name != "down0":
            commands.append(f"link set {name} up")
        for address in addresses.split():
            commands.append(f"address add {address} dev {name} {'nodad' if ':' in address else ''}")
    if "." in interfaces["eth0"]:
        commands.append("route add default via 10.0.0.254 dev eth0 onlink")
    else:
        commands.append("route add ::/0 via fe80::fe dev eth0")
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
