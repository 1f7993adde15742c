"""The addresses that a real Consul 1.8.7 and rostra choose on the same host, with each template function and without a template."""

import json
import re
import subprocess
from functools import partial
from urllib.parse import unquote_plus

import pytest

from rostra.config import review
from rostra.config.addresses.interfaces import functions_of
from rostra.config.addresses.machine import Machine, this_machine
from rostra.config.addresses.templates import expand_template
from tests.interop.addresses.differences import DIFFERENCES, EITHER, FAILS
from tests.interop.addresses.hosts import HOSTS, build
from tests.interop.stack.isolation import in_namespaces

pytestmark = [pytest.mark.interop("consul"), pytest.mark.process]
on_own_host = partial(in_namespaces, prepare=lambda: None)

ETH0 = "GetAllInterfaces | include `name` `eth0`"
FIRST = "attr `address`"
ACTIONS = {
    "private": "GetPrivateIP",
    "private list": "GetPrivateIPs",
    "private interfaces": f"GetPrivateInterfaces | {FIRST}",
    "public": "GetPublicIP",
    "public list": "GetPublicIPs",
    "public interfaces": f"GetPublicInterfaces | {FIRST}",
    "eth0": "GetInterfaceIP `eth0`",
    "eth0 list": "GetInterfaceIPs `eth0`",
    "pattern": "GetInterfaceIP `^eth`",
    "lo": "GetInterfaceIP `lo`",
    "all": "GetAllInterfaces | join `address` ` `",
    "default": f"GetDefaultInterfaces | {FIRST}",
    "exclude": f"GetAllInterfaces | exclude `name` `lo` | {FIRST}",
    "forwardable": f"{ETH0} | include `flag` `forwardable` | {FIRST}",
    "ipv6": f"{ETH0} | include `type` `IPv6` | limit 1 | join `address` ` `",
    "offset": f"{ETH0} | offset -1 | {FIRST}",
    "size": f"{ETH0} | sort `size` | {FIRST}",
    "unique": f"{ETH0} | unique `name` | join `address` ` `",
    "math": f"{ETH0} | include `type` `IPv4` | math `network` `+1` | {FIRST}",
    "rfc 5735": f"GetAllInterfaces | include `rfc` `5735` | {FIRST}",
}
STARTS = {
    "no flag": [],
    "bind ::": ["-bind=[::]"],
    "advertise eth0": ["-advertise={{ GetInterfaceIP `eth0` }}"],
}


def expanded_by_consul(directory):
    """Expands all actions in one run, except the one that can fail."""
    together = {case: action for case, action in ACTIONS.items() if case != "default"}
    results = dict(zip(together, quoted_by_consul(together.values(), directory).split(";"), strict=True))
    return results | {"default": quoted_by_consul([ACTIONS["default"]], directory)}


def quoted_by_consul(actions, directory):
    """The brackets make the result an invalid address, which ``validate`` quotes."""
    template = ";".join(f"{{{{ {action} | urlquery }}}}" for action in actions)
    file = directory / "template.json"
    file.write_text(json.dumps({"data_dir": "data", "bind_addr": "127.0.0.1", "advertise_addr": f"<{template}>"}))
    errors = subprocess.run(["consul", "validate", file], capture_output=True, text=True, check=False).stderr
    if "No default interface" in errors:
        return FAILS
    found = re.search(r"invalid ip address: <(.*)>", errors)
    assert found, errors
    return unquote_plus(found[1])


def advertised_by_consul(flags, directory):
    command = ["consul", "agent", f"-data-dir={directory}", "-hcl=disable_update_check = true", *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as agent:
        try:
            return next((line.split()[2] for line in agent.stdout if "Cluster Addr:" in line), FAILS)
        finally:
            agent.kill()


def advertised_by_rostra(flags, machine):
    result = review(["-data-dir=data", *flags], {}, machine=machine)
    return FAILS if result.problems else result.values["advertise_addr"]


def expected_addresses(host, case, consuls):
    """Returns what rostra must choose on this host, given Consul's results for all cases."""
    if case == "lo" or (case == "rfc 5735" and not consuls[case]):
        return "127.0.0.1"
    if case == "default" and consuls[case] == FAILS:  # Consul ignores an IPv6 default route
        case = "unique"
    return DIFFERENCES.get(host, {}).get(case, consuls[case])


def test_every_function_is_compared():
    assert set(functions_of(Machine("h", ()))) <= set(" ".join(ACTIONS.values()).split())


@pytest.mark.parametrize("host", [pytest.param(host, marks=pytest.mark.ci) if host == "kube-proxy" else host for host in HOSTS])
@on_own_host
def test_rostra_chooses_the_address_that_consul_does(host, tmp_path):
    build(HOSTS[host])
    machine = this_machine()
    consuls = expanded_by_consul(tmp_path)
    consuls |= {case: advertised_by_consul(flags, tmp_path) for case, flags in STARTS.items()}
    ours = {case: expand_template(f"{{{{ {action} }}}}", machine).text for case, action in ACTIONS.items()}
    ours |= {case: advertised_by_rostra(flags, machine) for case, flags in STARTS.items()}
    for case, chosen in ours.items():
        expected = expected_addresses(host, case, consuls)
        if expected is EITHER:
            assert chosen in EITHER, case
        else:  # Consul's sort is not stable
            assert sorted(chosen.split()) == sorted(expected.split()), case
