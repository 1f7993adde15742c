"""A server with a client agent beside it, as they are shipped, and what must be true of them whatever they are sent."""

import contextlib
import dataclasses
import socket
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import dns.message
import dns.query
import grpc
import httpx
from grpc_health.v1 import health_pb2, health_pb2_grpc

from rostra.common.model.troubles import DIVERGED, KINDS
from rostra.gossip.wire.messages import Ping, encode_message
from rostra.v1 import consensus_pb2, consensus_pb2_grpc
from tests.support.waiting import NOT_YET, Stopwatch, eventually

from ...process.harness.http import PLAIN
from ...process.harness.program import this_rostra
from ...process.harness.running import Running
from ...unit.agent.tls.pki import Pki
from .answering import HOST, hostile
from .message import CLIENT_ID, CLUSTER_ID, SERVER_ID, STORE_ID, Message

ADDRESSES: Final = {"server": "127.0.42.1", "client": "127.0.42.2"}
IDS: Final = {"server": SERVER_ID, "client": CLIENT_ID}
LISTENERS: Final = {
    "LAN gossip packet": 8301, "LAN gossip stream": 8301, "WAN gossip packet": 8302, "WAN gossip stream": 8302,
    "DNS packet": 8600, "DNS stream": 8600, "DNS over TLS": 853, "HTTP": 8500, "HTTPS": 8501, "HTTPS without TLS": 8501,
    "gRPC": 8502, "server port": 8300, "metrics": 9102, "role door": 0,
}  # fmt: skip
"""The namespace is ours alone, so all ports are the usual ones."""
SETTINGS: Final = 'ports { grpc = 8502 https = 8501 dns_tls = 853 } performance { raft_multiplier = 1 } max_query_time = "20ms"'
START_LIMIT_S: Final = 20.0
RESPONSE_LIMIT_S: Final = 10.0
MEMORY_MAX_MIB: Final = 600
COMPLAINTS: Final = ("Traceback", "never retrieved", "Exception in callback", "role failed")


class Broken(AssertionError):
    """An agent does not do what it must."""


class Pair:
    """Both agents, from entering to leaving."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._running: dict[str, Running] = {}
        self._ids: dict[bytes, bytes] = {}
        self._others = contextlib.ExitStack()

    def __enter__(self) -> Pair:
        self._others.enter_context(hostile(self._directory / "engine", 1))
        pki = Pki(self._directory / "tls")
        pki.make()
        program = this_rostra()
        # Checks of containers must reach no engine of this machine.
        program = dataclasses.replace(program, environment={**program.environment, "DOCKER_HOST": f"unix://{self._directory}/engine"})
        try:
            for name, address in ADDRESSES.items():
                flags = [f"-node={name}", f"-node-id={IDS[name]}", f"-bind={address}", f"-client={address}", f"-recursor={HOST}"]
                flags += [f"-data-dir={self._directory / name}", f"-metrics-addr={address}:9102", f"-hcl={SETTINGS}"]
                flags += [
                    f'-hcl=tls {{ https {{ cert_file = "{pki.directory}/server.pem" key_file = "{pki.directory}/server-key.pem" }} }}'
                ]
                flags += ["-server", "-bootstrap"] if name == "server" else [f"-retry-join={ADDRESSES['server']}"]
                self._running[name] = Running(program, self._directory / f"{name}-home", ["agent", *flags])
            eventually(self._is_ready, START_LIMIT_S, "both agents serve")
            self._ids = self._learn_ids()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._running.values():
            process.kill()
        self._others.close()

    def address_for(self, message: Message) -> tuple[str, int]:
        return ADDRESSES[message.agent], LISTENERS[message.listener]

    def socket_path(self, message: Message) -> str:
        """Of the role listener that serves the method."""
        service = message.method.split("/")[1].removeprefix("rostra.v1.")
        role = {"GossipService": "gossip", "ConsensusService": "consensus", "AgentService": "local", "DnsService": "dns"}.get(
            service, "catalog"
        )
        return f"unix:{self._directory / message.agent}/{role}.sock"

    def with_ids(self, data: bytes) -> bytes:
        """The message with the IDs that these agents really have."""
        for placeholder, real in self._ids.items():
            data = data.replace(placeholder, real)
        return data

    @property
    def document(self) -> dict[str, Any]:
        """The description of the HTTP API."""
        found: dict[str, Any] = httpx.get(f"http://{ADDRESSES['server']}:8500/v1/openapi.json", **PLAIN).json()
        return found

    def memory_mib(self) -> Mapping[str, int]:
        return {name: _resident_mib(process.pid) for name, process in self._running.items()}

    def check(self) -> None:
        """Raises ``Broken`` unless both run, answer by every protocol, have nothing to complain of, and keep to their memory."""
        for name, process in self._running.items():
            for protocol, ask in PROTOCOLS.items():
                watch = Stopwatch()
                while not self._answers(ask, name):
                    self.inspect(name)
                    if not watch.is_within(RESPONSE_LIMIT_S):
                        raise Broken(f"the {name} does not answer {protocol}:\n{_last(process)}")
            self.inspect(name)

    def inspect(self, name: str) -> None:
        """The part of it that takes no time."""
        process = self._running[name]
        if not process.is_running:
            process.wait()
            raise Broken(f"the {name} has ended:\n{_last(process)}")
        if any(complaint in line for line in (*process.lines, *process.errors) for complaint in COMPLAINTS):
            raise Broken(f"the {name} complains:\n{_last(process)}")
        if (used := _resident_mib(process.pid)) > MEMORY_MAX_MIB:
            raise Broken(f"the {name} has {used} MiB")

    def _answers(self, ask: Callable[[str], bool], name: str) -> bool:
        try:
            return ask(ADDRESSES[name])
        except NOT_YET:
            return False

    def _is_ready(self) -> bool:
        for process in self._running.values():
            if not process.is_running:
                raise RuntimeError(process.output)
        nodes = [httpx.get(f"http://{address}:8500/v1/catalog/nodes", **PLAIN).json() for address in ADDRESSES.values()]
        return all(len(each) == len(ADDRESSES) for each in nodes)

    def _learn_ids(self) -> dict[bytes, bytes]:
        with grpc.insecure_channel(f"{ADDRESSES['server']}:8300") as channel:
            status = consensus_pb2_grpc.ConsensusServiceStub(channel).GetStatus(consensus_pb2.ConsensusServiceGetStatusRequest(), timeout=5)
        return {CLUSTER_ID.encode(): status.cluster_id.encode(), STORE_ID.encode(): status.id.store_id.encode()}


def _http(address: str) -> bool:
    """A forged leader can convince the server that its log has diverged. It then refuses all reads on purpose, which is a response too."""
    response = httpx.get(f"http://{address}:8500/v1/catalog/nodes?stale", **PLAIN, timeout=2)
    return response.status_code == 200 or KINDS[DIVERGED].text in response.text


def _dns(address: str) -> bool:
    return bool(dns.query.udp(dns.message.make_query("server.node.consul.", "A"), address, port=8600, timeout=1))


def _grpc(address: str) -> bool:
    with grpc.insecure_channel(f"{address}:8502") as channel:
        response = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=2)
        return bool(response.status == health_pb2.HealthCheckResponse.SERVING)


def _gossip(address: str) -> bool:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.settimeout(1)
        asking.sendto(encode_message(Ping(sequence=424_242)), (address, 8301))
        return bool(asking.recv(2048))


PROTOCOLS: Final[Mapping[str, Callable[[str], bool]]] = {"HTTP": _http, "DNS": _dns, "gRPC": _grpc, "gossip": _gossip}


def _resident_mib(pid: int) -> int:
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return pages * 4096 // 2**20


def _last(process: Running) -> str:
    """From the first complaint on, else the end."""
    lines = [*process.lines, *process.errors]
    first = next((number for number, line in enumerate(lines) if any(each in line for each in COMPLAINTS)), len(lines) - 20)
    return "\n".join(line[:500] for line in lines[max(0, first - 3) : first + 50])
