"""What rostra chooses where Consul chooses something else. docs/reference/differences.md#addresses has the common cases."""

from typing import Final

FAILS: Final = "fails"
EITHER: Final = ("fd00:5::9", "2a01:5::9")
"""The order of /proc/net/if_inet6 decides, which differs between namespaces."""

PRIVATE: Final = ("private", "private interfaces")
PUBLIC: Final = ("public", "public interfaces", "public list")
OF_ETH0: Final = ("eth0", "pattern", "forwardable", "advertise eth0")
DETECTED: Final = ("no flag", "bind ::")

DIFFERENCES: Final = {
    "ipv4": {"bind ::": "10.1.2.3"},
    "dual-stack": {"bind ::": "10.1.2.3", "size": "2a01:5::9"},
    "dhcpv6": dict.fromkeys((*DETECTED, "size"), "fd00:5::9"),
    "several-ipv6": {
        **dict.fromkeys((*OF_ETH0, "exclude", "ipv6", "size", "unique"), EITHER),
        **dict.fromkeys(DETECTED, "fd00:5::9"),
    },
    "ipv6-before-ipv4": {**dict.fromkeys(PRIVATE, "fd00:5::9"), "exclude": "10.1.2.3", "bind ::": "10.1.2.3"},
    "late-dhcp-with-docker": {"exclude": "172.17.0.1", "bind ::": "172.17.0.1"},
    "zeroconf-and-ipv4": dict.fromkeys(DETECTED, "10.1.2.3"),
    "zeroconf-and-ipv6": dict.fromkeys((*DETECTED, "size"), "fd00:5::9"),
    "only-zeroconf": {"eth0": "169.254.7.7", "pattern": "169.254.7.7", "no flag": FAILS},
    "wsl": {"bind ::": "172.20.1.5"},
    "private-only-on-lo": dict.fromkeys(DETECTED, "10.255.255.254"),
    "ipv4-on-lo": {**dict.fromkeys(PRIVATE, "fd00:5::9"), **dict.fromkeys(DETECTED, "10.255.255.254")},
    "documentation": {
        **dict.fromkeys((*PUBLIC, *OF_ETH0), "192.0.2.7"),
        "public list": "192.0.2.7 2001:db8::7",
        "size": "2001:db8::7",
        "no flag": FAILS,
        "bind ::": "2001:db8::7",
    },
    "documentation-and-private": {**dict.fromkeys((*PUBLIC, *OF_ETH0), "192.0.2.7"), **dict.fromkeys(DETECTED, "10.1.2.3")},
    "benchmarking": {**dict.fromkeys((*PRIVATE, "private list"), ""), **dict.fromkeys(PUBLIC, "198.18.0.7")},
    "clat": {"size": "2a01:5::9", "no flag": FAILS},
    "down": {"bind ::": "10.1.2.3"},
    "hundreds-on-lo": {"bind ::": "10.1.2.3"},
    "kube-proxy-and-bridge": dict.fromkeys(DETECTED, "10.1.2.3"),
    "kube-proxy": {"bind ::": "10.1.2.3"},
}
"""By host, and then by case."""
