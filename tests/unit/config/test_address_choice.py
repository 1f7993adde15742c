"""The address that an agent chooses on unusual hosts. tests/interop/addresses compares these with Consul."""

import struct
from ipaddress import ip_interface
from types import SimpleNamespace

import pytest

from rostra.config import Loaded, load
from rostra.config.addresses.machine import _IFREQ, IFF_LOOPBACK, IFF_UP, InterfaceAddress, Machine, _fields, _ipv4_records
from rostra.config.addresses.templates import expand_template
from rostra.errors import ConfigError

FLAGS = {"lo": IFF_UP | IFF_LOOPBACK, "down0": 0}
WSL_LOOPBACK = "127.0.0.1/8 10.255.255.254/32"
HUNDREDS = " ".join(f"10.96.{number // 100}.{number % 100}" for number in range(300))


def host(**interfaces: str) -> Machine:
    addresses = []
    for name, texts in interfaces.items():
        for each in map(ip_interface, texts.split()):
            addresses.append(InterfaceAddress(name, str(each.ip), each.network.prefixlen, FLAGS.get(name, IFF_UP)))
    return Machine("h", tuple(addresses), default_interface="eth0")


def start(machine: Machine, *flags: str) -> Loaded:
    return load(["-data-dir=/data", *flags], {}, machine=machine)


@pytest.mark.parametrize(
    ("action", "eth0", "chosen"),
    [
        ("GetInterfaceIP `eth0`", "fd00::9/128 fe80::1/64", "fd00::9"),
        ("GetInterfaceIP `eth0`", "fe80::1/64 fd00::9/64", "fd00::9"),
        ("GetInterfaceIP `eth`", "169.254.7.7/16 10.1.2.3/24", "10.1.2.3"),
        ("GetInterfaceIP `eth0`", "192.0.0.2/29 2a01::9/64", "2a01::9"),
        ("GetPublicIP", "192.0.0.2/29 2a01::9/64", "2a01::9"),
        ("GetAllInterfaces | include `flag` `forwardable` | attr `address`", "192.0.0.2/29 2a01::9/64", "2a01::9"),
        ("GetDefaultInterfaces | attr `address`", "fe80::1/64 fd00::9/64", "fd00::9"),
        ("GetDefaultInterfaces | sort `size` | attr `address`", "10.1.2.3/24 fe80::1/64", "10.1.2.3"),
        ("GetAllInterfaces | include `rfc` `5735` | attr `address`", "10.0.2.15/24 192.0.2.7/24", "192.0.2.7"),
    ],
)
def test_a_template_chooses_a_reachable_address(action: str, eth0: str, chosen: str) -> None:
    assert expand_template(f"{{{{ {action} }}}}", host(lo="127.0.0.1/8", eth0=eth0)).text == chosen


@pytest.mark.parametrize(
    ("action", "eth0", "chosen"),
    [
        ("GetInterfaceIP `lo`", "10.1.2.3/24", "127.0.0.1"),
        ("GetInterfaceIP `eth0`", "169.254.1.1/32 fe80::1/64", "169.254.1.1"),
        ("GetInterfaceIP `eth0`", "fd00::5/64 fd00::9/64 fd00::1/64", "fd00::5"),
        ("GetPrivateInterfaces | include `rfc` `5735` | attr `address`", "10.1.2.3/24", "10.1.2.3"),
        ("GetAllInterfaces | exclude `rfc` `5735` | attr `address`", "10.1.2.3/24 11.0.0.9/24", "11.0.0.9"),
    ],
)
def test_a_template_keeps_a_working_address_that_consul_would_not_choose(action: str, eth0: str, chosen: str) -> None:
    assert expand_template(f"{{{{ {action} }}}}", host(lo=WSL_LOOPBACK, eth0=eth0)).text == chosen


@pytest.mark.parametrize(
    ("flag", "problem"), [("-advertise", "this machine has no private address"), ("-bind", "no address on this machine matches")]
)
def test_an_agent_does_not_start_before_dhcp(flag: str, problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        start(host(eth0="fe80::1/64"), flag, "{{ GetInterfaceIP `eth0` }}")


def test_advertising_a_link_local_address_warns() -> None:
    result = start(host(eth0="169.254.7.7/16"), "-advertise={{ GetInterfaceIP `eth0` }}")
    assert "-advertise: advertising the link-local address 169.254.7.7: other nodes may be unable to reach it" in result.warnings


def test_a_private_address_on_loopback_yields_to_another() -> None:
    machine = host(lo=WSL_LOOPBACK, eth0="172.20.1.5/20")
    assert start(machine).settings.addresses.advertise == "172.20.1.5"
    assert any("instead of 10.255.255.254" in warning for warning in start(machine).warnings)
    assert load(["-servers=a"], {}, role="dns", machine=machine).settings.addresses.advertise == "172.20.1.5"


@pytest.mark.parametrize("eth0", ["11.0.0.9/24", "fd00::9/64"])
def test_the_only_private_ipv4_address_is_kept_on_loopback_with_a_warning(eth0: str) -> None:
    result = start(host(lo=WSL_LOOPBACK, eth0=eth0))
    assert result.settings.addresses.advertise == "10.255.255.254"
    assert any("on a loopback interface" in warning for warning in result.warnings)


def test_a_node_that_binds_ipv6_keeps_its_address_beside_one_on_loopback() -> None:
    assert start(host(lo=WSL_LOOPBACK, eth0="172.20.1.5/20 2a01::9/64"), "-bind=::").settings.addresses.advertise == "2a01::9"


@pytest.mark.parametrize("address", ["10.1.2.3", "fd00::9"])
@pytest.mark.parametrize("flag", ["-node=a", "-bind={{ GetPrivateIP }}"])
def test_a_second_private_address_behind_hundreds_only_warns(address: str, flag: str) -> None:
    result = start(host(eth1=address, down0=HUNDREDS, cni0="10.244.0.1/16"), flag)
    assert result.settings.addresses.advertise == address
    assert any(f"{verb} {address}," in warning for warning in result.warnings for verb in ("advertising", "using"))


def test_a_refusal_does_not_list_hundreds_of_addresses() -> None:
    with pytest.raises(ConfigError, match=r"10.96.0.9 \(eth0\) and 290 more\): choose one"):
        start(host(eth0=HUNDREDS))


def test_an_interface_name_may_be_any_text(tmp_path) -> None:
    (tmp_path / "if_inet6").write_bytes("01 40 büro0\n".encode())
    assert _fields(str(tmp_path / "if_inet6")) == [["01", "40", "büro0"]]


def test_all_addresses_are_read_although_the_kernel_truncates_the_list(monkeypatch):
    needed = 600 * _IFREQ.size

    def ioctl(descriptor, request, argument):
        size, address = struct.unpack("iP", argument)
        return struct.pack("iP", min(size, needed), address)

    monkeypatch.setattr("rostra.config.addresses.machine.fcntl", SimpleNamespace(ioctl=ioctl))
    assert len(_ipv4_records(SimpleNamespace(fileno=lambda: -1))) == needed
