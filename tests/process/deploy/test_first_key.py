"""The first key, and the first program without an agent, of a cluster that is upgraded server by server. Both are refused until the last
old server is replaced."""

from pathlib import Path

import grpc
import pytest

from rostra.common.model.commands import command_to_proto, level_of
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.errors import Unsupported
from rostra.v1 import catalog_pb2
from rostra.v1.registration_pb2 import RegisterProgramRequest
from rostra.v1.registration_pb2_grpc import RegistrationServiceStub
from tests.support.waiting import eventually

from ..consensus.upgrades import assert_same_states, nodes, propose, roll
from ..harness.machines import Machine, servers_in, started
from ..harness.program import prepared_rostra
from .previous import NoHistory, commit_of, program_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]


PROGRAM = RegisterProgramRequest(
    registration=catalog_pb2.Registration(
        node=catalog_pb2.Node(id="aaaaaaaa-0000-4000-8000-000000000001", name="program", address="127.0.0.1"),
        service=catalog_pb2.Service(name="web"),
    ),
    grace_ms=3_600_000,
)


def register_program(server: Machine) -> grpc.StatusCode:
    with grpc.insecure_channel(f"{server.host}:{server.ports.grpc}") as channel:
        try:
            next(RegistrationServiceStub(channel).RegisterProgram(iter([PROGRAM]), timeout=10))
        except grpc.RpcError as error:
            return error.code()
    return grpc.StatusCode.OK


def test_the_first_key_waits_for_the_last_old_server(tmp_path: Path) -> None:
    try:
        old = program_of(commit_of("0.1.0"), tmp_path / "old")
    except NoHistory as reason:
        pytest.skip(str(reason))
    command = command_to_proto(KeyOperation(KeyVerb.SET, b"first", b"key"), b"1")
    servers = servers_in(tmp_path, 3, first_host=75)
    for server in servers.machines:
        server.program = old
    with started(servers):
        servers.machines[0].api.register("by-the-old-version", "127.0.0.1")
        for server in servers.machines[:2]:
            roll(servers, server, prepared_rostra())

        def put() -> str:
            error = propose(servers.machines[0], command.SerializeToString(), level_of(command)).error
            return str(error) if isinstance(error, Unsupported) else "accepted" if error is None else ""

        refusal = eventually(put, 20, "an answer about the level")
        assert "supports only level 1" in refusal or "understands level 1" in refusal  # the latter if the old server leads
        eventually(lambda: register_program(servers.machines[0]) is grpc.StatusCode.UNIMPLEMENTED, 20, "the program is refused")
        assert "program" not in nodes(servers.machines[0])
        roll(servers, servers.machines[2], prepared_rostra())
        eventually(lambda: put() == "accepted", 30, "the first key is accepted")
        eventually(lambda: register_program(servers.machines[0]) is grpc.StatusCode.OK, 20, "the first program is accepted")
        assert b"first" in assert_same_states(servers, "program")
