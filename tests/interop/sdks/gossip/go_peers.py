"""Runs the Go program in ``peer``, and reads the pool's state from an agent."""

import json
import subprocess
import tempfile
from base64 import b64encode
from contextlib import contextmanager
from pathlib import Path

from tests.interop.gossip.peers import STATUSES
from tests.interop.sdks.toolchains import go_program
from tests.support.ports import free_port
from tests.support.waiting import eventually

HOST = "127.0.0.1"
KEY = b64encode(bytes(range(32))).decode()
OTHER_KEY = b64encode(bytes(range(16))).decode()
WAIT_S = 30
AGENT_FLAGS = (f"-encrypt={KEY}", '-hcl=gossip_lan { probe_interval = "1s" probe_timeout = "500ms" suspicion_mult = 4 }')
"""The default timing. That of ``-dev`` marks a live member as failed on a busy machine."""
AGENT_LAYOUTS = ("consul", "agent", "five-processes")


class PeerError(Exception):
    """An error that the Go library returned."""


class Peer:
    def __init__(self, name, address, process):
        self.name = name
        self.address = address
        self._process = process

    def call(self, command, **arguments):
        print(json.dumps({"Command": command, **arguments}), file=self._process.stdin, flush=True)
        response = json.loads(self._process.stdout.readline())
        if response["Error"]:
            raise PeerError(response["Error"])
        return response["Result"]

    def join(self, agent):
        self.call("join", Address=f"{agent.node}/{gossip_address(agent)}")

    def status_of(self, name):
        return self.call("members").get(name, {}).get("Status")

    def kill(self):
        self._process.kill()
        self._process.wait()


@contextmanager
def running_peer(name, library="serf", *, host=HOST, port=None, **options):
    """``options`` are fields of ``memberlist.Config``, and ``Serf`` has those of ``serf.Config``."""
    port = port or free_port(host)
    config = {"Name": name, "BindAddr": host, "BindPort": port, "AdvertisePort": port, "SecretKey": KEY, **options}
    command = [go_program(Path(__file__).with_name("peer")), library, json.dumps(config)]
    with (
        tempfile.TemporaryFile("a+") as log,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as process,
    ):
        try:
            peer = Peer(name, f"{host}:{port}", process)
            peer.call("members")  # returns once the peer listens
            yield peer
        except Exception as error:
            log.seek(0)
            error.add_note(f"--- {name}\n{log.read()[-4000:]}")
            raise
        finally:
            process.kill()


def gossip_address(agent):
    return f"{agent.address}:{agent.ports.serf_lan}"


def members_of(agent):
    """Returns the agent's members by name."""
    return {member["Name"]: member for member in agent.api.get("/v1/agent/members").raise_for_status().json()}


def wait_for_status(agent, name, status):
    def has_status():
        member = members_of(agent).get(name)
        return member and STATUSES[member["Status"]] == status

    eventually(has_status, WAIT_S, f"the agent lists {name} as {status}")
