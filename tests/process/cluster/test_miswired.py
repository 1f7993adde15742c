"""Processes whose flags lead to another server or role, and roles that return at new addresses."""

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ..deploy.previous import LAST, NoHistory, commit_of, prepared_version
from ..harness.lan import reason_against
from ..matrix.__main__ import UNSHARE
from .split_nodes import SOON_S, Site

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]


def test_a_miswired_process_exits_and_names_the_flag_and_both_nodes(tmp_path):
    with ExitStack() as stack:
        site = Site(tmp_path, stack)
        own, other = (site.split(name, "-bootstrap") for name in ("alpha", "beta"))
        own.start_one("gossip")
        other.start(SOON_S)

        def error_of(part, flag, address):
            own.commands[part] = [*own.command(part, without=flag), f"{flag}={address}"]
            process = own.start_one(part)
            assert process.wait(SOON_S) == 1
            assert f"{flag} {address} points to" in process.output
            assert "alpha" in process.output
            assert "attached to consensus" not in process.output.replace("not attached", "")
            return process.output

        assert "catalog of node beta" in error_of("consensus", "-catalog", other.listeners["catalog"])
        assert "node beta" in error_of("consensus", "-gossip", other.listeners["gossip"])
        assert "points to gossip" in error_of("catalog", "-consensus", own.listeners["gossip"])
        other.running["catalog"].kill()
        assert "consensus of node beta" in error_of("catalog", "-consensus", other.listeners["consensus"])

        own.commands["catalog"].append("-observer")
        own.start_one("catalog")
        other.start_one("catalog")
        eventually(lambda: own.is_ready("catalog"), SOON_S, "an observer follows another node")
        eventually(lambda: other.api.put("/v1/kv/key").is_success, SOON_S)
        other.assert_alive()


def test_consensus_of_the_last_release_works_between_newer_roles(tmp_path):
    try:
        older = prepared_version(commit_of(LAST))
    except NoHistory as error:
        pytest.skip(str(error))
    with ExitStack() as stack:
        server = Site(tmp_path, stack).split("mixed", "-bootstrap")
        current, server.program = server.program, older
        server.start_one("consensus")
        server.program = current
        server.start(SOON_S)
        assert server.api.put("/v1/kv/key").is_success


def test_roles_find_each_other_after_moves_and_swapped_addresses(tmp_path):
    if reason := reason_against():
        pytest.skip(reason)
    command = [*UNSHARE, sys.executable, "-m", f"{__package__}.moving_roles", str(tmp_path)]
    subprocess.run(command, cwd=Path(__file__).parents[3], check=True)
