"""The READMEs of ``services``, ``gateway`` and ``proto`` name everything in their directories."""

import importlib
import re
from pathlib import Path

import pytest

from rostra.common.listener.who_may_call import ListenerKind, offered
from rostra.common.model.processes import NODE_ROLES

ROOT = Path(__file__).parents[2]


def links_of(text):
    return re.findall(r"\]\(([^)]+)\)", text)


def rows_of(directory):
    lines = (ROOT / directory / "README.md").read_text().splitlines()
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines if line.startswith("|")]


@pytest.mark.parametrize(("directory", "parent"), [("services", "rostra"), ("gateway", "rostra"), ("gateway", "rostra/gateway")])
def test_each_package_is_named(directory, parent):
    packages = {f"{parent}/{file.parent.name}" for file in (ROOT / directory / parent).glob("*/__init__.py")}
    assert packages
    assert packages - set(links_of((ROOT / directory / "README.md").read_text())) == set()


def test_each_service_has_its_command_and_entry_point():
    rows = [" ".join(row) for row in rows_of("services") + rows_of("gateway")]
    for role in NODE_ROLES:
        assert [row for row in rows if row.startswith(f"[{role}]") and f"`rostra {role}`" in row and f"compose/{role}.py)" in row], role


def test_each_contract_is_named_once():
    named = [link for _, files, _ in rows_of("proto") for link in links_of(files)]
    assert sorted(named) == sorted(str(file.relative_to(ROOT / "proto")) for file in (ROOT / "proto").rglob("*.proto"))


def test_a_contract_is_called_public_if_the_port_for_applications_offers_it():
    public = {path.split("/")[1] for path in offered(ListenerKind.GRPC_PORT)}
    for _, files, claim in rows_of("proto"):
        for link in (link for link in links_of(files) if link.startswith("rostra/v1/")):
            services = importlib.import_module(link.removesuffix(".proto").replace("/", ".") + "_pb2").DESCRIPTOR.services_by_name
            if services:
                assert any(service.full_name in public for service in services.values()) == (claim != "no"), link
