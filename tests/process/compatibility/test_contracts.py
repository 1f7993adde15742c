"""The gRPC contracts of the release, by the rules ``breaking`` of buf.yaml, and the methods on the public port."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import grpc
import pytest
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

from ..deploy.previous import ROOT
from ..harness.deployment import dev_agent
from .facts import assert_kept

pytestmark = [pytest.mark.ci, pytest.mark.process]

BUF = Path(sys.executable).with_name("buf")
FOUND_VIOLATIONS = 100
"""An exit code of buf."""


def violations(old, new):
    done = subprocess.run([BUF, "breaking", new, "--against", old, "--error-format=json"], capture_output=True, text=True, check=False)
    assert done.returncode == (FOUND_VIOLATIONS if done.stdout else 0), done.stderr
    return {(json.loads(line)["message"],) for line in done.stdout.splitlines()}


def public_methods(agent):
    with grpc.insecure_channel(agent.grpc_address) as channel:
        database = ProtoReflectionDescriptorDatabase(channel)
        services = map(DescriptorPool(database).FindServiceByName, [*database.get_services(), "rostra.v1.ConsensusService"])
        return {(f"{service.name}.{method.name}", "is on the gRPC port") for service in services for method in service.methods}


def test_the_released_contracts_are_only_extended(release):
    assert_kept("contract", violations(release / "proto", ROOT / "proto"), set())


def test_a_removed_field_is_a_violation_and_an_added_one_is_not(tmp_path):
    for name, field in (("without", ""), ("with", "string name = 1;")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "a.proto").write_text(f'syntax = "proto3"; message Hello {{ {field} }}')
        shutil.copy(ROOT / "proto/buf.yaml", tmp_path / name)
    assert violations(tmp_path / "without", tmp_path / "with") == set()
    [(message,)] = violations(tmp_path / "with", tmp_path / "without")
    assert '"name"' in message


def test_each_public_method_stays_public(start_both):
    released, current = map(public_methods, start_both(dev_agent))
    assert ("KeyValueService.PutKey", "is on the gRPC port") in released
    assert_kept("rpc", released, current)
