"""Facts about the machine: what Consul shows, as far as the machine reports it."""

import os
import socket
from pathlib import Path

from rostra.agent.host import host_facts


def test_the_machine_is_described_in_consuls_shape(tmp_path: Path) -> None:
    facts = host_facts(str(tmp_path))
    assert list(facts) == ["Memory", "CPU", "Host", "Disk", "CollectionTime", "Errors"]
    assert facts["Errors"] is None
    assert facts["Host"]["hostname"] == socket.gethostname()
    assert len(facts["CPU"]) == os.cpu_count()
    assert 0 < facts["Memory"]["used"] < facts["Memory"]["total"]
    assert 0 < facts["Disk"]["free"] < facts["Disk"]["total"]
    assert facts["Disk"]["fstype"]


def test_what_cannot_be_read_is_named_and_the_rest_is_there() -> None:
    facts = host_facts("/nowhere")
    assert facts["Disk"] is None
    assert "/nowhere" in facts["Errors"][0]
    assert facts["Memory"]["total"]


def test_a_system_with_an_empty_family_is_its_own_family(tmp_path, monkeypatch):
    monkeypatch.setattr("platform.freedesktop_os_release", lambda: {"ID": "nixos", "ID_LIKE": ""})
    assert host_facts(str(tmp_path))["Host"]["platformFamily"] == "nixos"
