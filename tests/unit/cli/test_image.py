"""The image's entry point, with temporary directories in place of the container's. The agent's own loader reads the resulting flags."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from rostra.cli.image import configuration, data_directory, mounts
from rostra.cli.image.entry import full_command, starts_server
from rostra.config import Settings, load
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.config.load import source_files
from rostra.config.values import ALL_ROLES
from rostra.errors import ConfigError, RostraError

ACL = '{"acl": {"enabled": true, "default_policy": "deny"}}'


@pytest.fixture(autouse=True)
def container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(configuration, "CONFIG_DIRECTORY", Path("config"))
    monkeypatch.setattr(data_directory, "CONSUL_VOLUME", Path("data"))
    monkeypatch.setattr(data_directory, "ROSTRA_VOLUME", Path("lib"))
    monkeypatch.setattr(mounts, "MOUNT_TABLE", Path("mountinfo"))
    Path("config").mkdir()
    for name in ("data", "lib"):
        mount(name, source=f"/volumes/{'0a' * 32}/_data")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def mount(name: str, source: str = "/volumes/named/_data") -> None:
    Path(name).mkdir(exist_ok=True)
    with open("mountinfo", "a") as table:
        table.write(f"2 1 8:1 {source} {Path(name).resolve()} rw - ext4 /dev/sda1 rw\n")


def write(name: str, **values: Any) -> None:
    Path(name).write_text(json.dumps(values))


def deny(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """File modes do not restrict root, which may run these tests."""
    monkeypatch.setattr(os, "access", lambda path, _: Path(path).resolve() != Path(name).resolve())
    monkeypatch.setattr(os, "geteuid", lambda: 10001)


def start(line: str, **variables: str) -> Settings:
    command, *flags = line.split()
    variables.setdefault("CONSUL_BIND_INTERFACE", "lo")
    with ExitStack() as stack:
        flags = configuration.with_conventions(command, flags, variables, stack)
        return load(flags, variables, role=command if command in ALL_ROLES else None).settings


@pytest.mark.parametrize(
    ("given", "run"),
    [
        ("agent -dev", "rostra agent -dev"),
        ("consul agent -dev", "rostra agent -dev"),
        ("-server -bootstrap", "rostra agent -server -bootstrap"),
        ("--version", "rostra --version"),
        ("join a", "rostra join a"),
        ("membres", "rostra membres"),
        ("sh -c true", "sh -c true"),
    ],
)
def test_command_selects_the_program(given: str, run: str) -> None:
    assert full_command(given.split()) == run.split()


def test_only_servers_get_flags() -> None:
    assert all(starts_server(line.split()) for line in ("agent", "gateway", "catalog -data-dir=d", "up", "up -servers 3"))
    assert not any(starts_server(line.split()) for line in ("", "members", "catalog nodes", "agent -h", "up -kill server-1"))


@pytest.mark.ci
@pytest.mark.parametrize("line", ["agent", "agent -dev", "agent -dev --", *(f"{role} -data-dir=d" for role in (*ALL_ROLES, "up"))])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_every_server_reads_the_variable_and_the_directory(line: str, mark: str) -> None:
    assert start(line, CONSUL_LOCAL_CONFIG=mark + ACL).acl.enabled
    Path("config/acl.json").write_text(mark + ACL, encoding="utf-8")
    assert start(line).acl.enabled


@pytest.mark.parametrize("text", [ACL[:-1], f"'{ACL}'", "[1]", '{"acls": {}}', "{\udcff}"])
def test_invalid_variable_prevents_the_start(text: str) -> None:
    with pytest.raises(ConfigError, match="CONSUL_LOCAL_CONFIG"):
        start("agent", CONSUL_LOCAL_CONFIG=text)


def test_variable_overrides_files_but_not_flags(capsys: pytest.CaptureFixture[str]) -> None:
    write("config/z.json", datacenter="file")
    identity = start("agent -node flag -config-dir config", CONSUL_LOCAL_CONFIG='{"datacenter": "variable", "node_name": "n"}').identity
    assert (identity.datacenter, identity.node_name) == ("variable", "flag")
    assert "config/z.json:1: datacenter is overridden" in capsys.readouterr().err


@pytest.mark.parametrize(("flag", "last"), [("-config-dir=data/../config/", "b"), ("-config-file=config/a.json", "a")])
def test_file_named_twice_is_read_once_at_its_last_position(flag: str, last: str) -> None:
    for name in "ab":
        write(f"config/{name}.json", node_name=name, service={"name": name})
    assert start(f"agent {flag}").identity.node_name == last


def test_reload_keeps_the_variable_and_finds_new_files(stack: ExitStack) -> None:
    flags = configuration.with_conventions("agent", ["-dev"], {"CONSUL_LOCAL_CONFIG": ACL}, stack)
    [private] = source_files(flags, {})
    assert private.parent.stat().st_mode & 0o077 == 0
    write("config/new.json", node_name="new")
    settings = load(flags, {}).settings
    assert (settings.acl.enabled, settings.identity.node_name) == (True, "new")
    stack.close()
    assert not private.exists()


def test_piped_configuration_reaches_the_agent(stack: ExitStack) -> None:
    reader, writer = os.pipe()
    stack.callback(os.close, reader)
    with open(writer, "w") as pipe:
        pipe.write("acl { enabled = true }")
    assert start(f"agent -dev -config-format=hcl -config-file=/dev/fd/{reader}").acl.enabled


@pytest.mark.parametrize("name", ["config", "config/acl.json", "data"])
def test_unusable_mount_gets_the_fix(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    write("config/acl.json")
    mount("data")
    deny(monkeypatch, name)
    with pytest.raises(RostraError, match=f"chown -R 10001.* of {name}, .*--user"):
        start("agent")


def test_broken_link_prevents_the_start() -> None:
    Path("config/acl.hcl").symlink_to("../on-the-host")
    with pytest.raises(RostraError, match="Mount that path too"):
        start("agent -dev")


def test_only_the_default_directory_may_be_missing() -> None:
    Path("config").rmdir()
    assert start("agent -dev").dev
    with pytest.raises(ConfigError, match="absent"):
        start("agent -dev", CONSUL_CONFIG_DIR="absent")


def test_interface_variables_yield_to_flags() -> None:
    write("config/a.json", client_addr="127.0.0.5")
    assert start("agent", CONSUL_CLIENT_INTERFACE="lo").addresses.client == ("127.0.0.1",)
    assert start("agent -client 127.0.0.2", CONSUL_CLIENT_INTERFACE="lo").addresses.client == ("127.0.0.2",)
    with pytest.raises(RostraError, match=r"CONSUL_BIND_INTERFACE: interface 'absent0' does not exist.*lo"):
        start("agent", CONSUL_BIND_INTERFACE="absent0")


@pytest.mark.parametrize(("first", "second"), [("fe80::1", "fd00::9"), ("169.254.7.7", "10.1.2.3")])
def test_interface_variables_prefer_a_routable_address(first: str, second: str, monkeypatch: pytest.MonkeyPatch) -> None:
    machine = Machine("h", (InterfaceAddress("eth0", first), InterfaceAddress("eth0", second), InterfaceAddress("eth1", "fe80::2")))
    monkeypatch.setattr(configuration, "this_machine", lambda: machine)
    addresses = start("agent", CONSUL_BIND_INTERFACE="eth0", CONSUL_CLIENT_INTERFACE="eth0").addresses
    assert (addresses.bind, addresses.client) == (second, (second,))
    with pytest.raises(RostraError, match=r"interface 'eth1' does not exist, or has no address other than fe80::. Use one of: eth0$"):
        start("agent", CONSUL_BIND_INTERFACE="eth1")


@pytest.mark.parametrize(
    ("flag", "variables"),
    [
        ("-data-dir=old", {}),
        ('-hcl=data_dir="old"', {}),
        ("-config-file=./old.json", {}),
        ("", {"ROSTRA_DATA_DIR": "old"}),
        ("", {"ROSTRA_CONFIG_FILE": "old.json"}),
    ],
)
def test_container_of_an_earlier_release_keeps_its_data_directory(flag: str, variables: dict[str, str]) -> None:
    write("old.json", data_dir="old")
    write("config/a.json", data_dir="ignored-before")
    assert start(f"agent {flag}", CONSUL_LOCAL_CONFIG='{"data_dir": "other"}', **variables).server.data_dir == "old"


@pytest.mark.parametrize("line", ["agent -dev", "dns -servers=127.0.0.1", "agent -roles=dns -catalog=127.0.0.1:1"])
def test_stateless_process_gets_no_data_directory(line: str) -> None:
    Path("data/serf").mkdir()
    assert start(line).server.data_dir == ""


def test_default_is_the_volume_that_is_mounted_or_has_data() -> None:
    assert start("agent").server.data_dir == "data"
    mount("lib")
    assert start("agent").server.data_dir == "lib"
    mount("data")
    assert start("agent").server.data_dir == "data"
    Path("lib/gossip").mkdir()
    assert start("agent").server.data_dir == "lib"
    assert start("agent", CONSUL_DATA_DIR="other").server.data_dir == "other"


def test_volume_replaces_a_data_dir_that_was_never_used(monkeypatch: pytest.MonkeyPatch) -> None:
    write("config/a.json", data_dir="opt/consul")
    assert start("agent").server.data_dir == "data"
    deny(monkeypatch, ".")
    assert start("agent -config-dir=config").server.data_dir == "data"
    mount("opt")
    assert start("agent").server.data_dir == "opt/consul"


@pytest.mark.parametrize("line", ["agent", "agent -server -bootstrap -config-file=a.json"])
def test_consuls_data_gets_migration_advice_and_is_untouched(line: str) -> None:
    write("a.json", data_dir="never-used")
    Path("data/serf").mkdir()
    with pytest.raises(RostraError, match=r"from-consul\.md.*-data-dir=data"):
        start(line)
    assert os.listdir("data") == ["serf"]
    assert start(f"{line} -data-dir=data").server.data_dir == "data/rostra-data"
