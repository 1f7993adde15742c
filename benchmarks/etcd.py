"""An etcd cluster for ``consensus.py`` and ``etcd_kv.py``, and calls to its gRPC API (https://etcd.io/docs/v3.5/learning/api/).

Requests that consist of a few byte strings are encoded manually.
"""

import asyncio
import json
import os
import shutil
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import grpc
from consensus_load import LIMIT_S, SIZE, Measured, Servers, free_addresses, summarised
from grpc import aio

from rostra.etcd import wire_pb2

PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"


class TlsFiles(NamedTuple):
    ca: Path
    certificate: Path
    key: Path

    def flags(self) -> dict[str, str]:
        """Enables TLS for clients, and mutual TLS between the servers."""
        return {
            "cert-file": str(self.certificate),
            "key-file": str(self.key),
            "peer-cert-file": str(self.certificate),
            "peer-key-file": str(self.key),
            "peer-trusted-ca-file": str(self.ca),
            "peer-client-cert-auth": "true",
        }


class Etcd(Servers):
    """Servers of one cluster."""

    name = "etcd"

    def __init__(self, directory: Path, count: int, tls: TlsFiles | None = None) -> None:
        super().__init__(count)
        self.directory = directory
        self.tls = tls
        self._peers = free_addresses(count)
        for number in range(count):
            self.start(number)

    @staticmethod
    def is_here() -> bool:
        return shutil.which("etcd") is not None and shutil.which("etcdctl") is not None

    def start(self, number: int) -> None:
        scheme = "https" if self.tls else "http"
        cluster = ",".join(f"n{each}={scheme}://{peer}" for each, peer in enumerate(self._peers))
        address, peer, directory = self.addresses[number], self._peers[number], self.directory / f"n{number}"
        flags: Mapping[str, str] = {
            "name": f"n{number}",
            "data-dir": str(directory),
            "listen-client-urls": f"{scheme}://{address}",
            "advertise-client-urls": f"{scheme}://{address}",
            "listen-peer-urls": f"{scheme}://{peer}",
            "initial-advertise-peer-urls": f"{scheme}://{peer}",
            "initial-cluster": cluster,
            "logger": "zap",
            "log-level": "fatal",
            "quota-backend-bytes": str(8 * 1024**3),
            "auth-token-ttl": "3600",
            "bcrypt-cost": "4",  # speeds up logins, which are not measured
            **(self.tls.flags() if self.tls else {}),
        }
        command = ["etcd", *(f"--{name}={value}" for name, value in flags.items())]
        self.processes[number] = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def leader(self, *, other_than: int | None = None) -> int:
        until = time.monotonic() + LIMIT_S
        while time.monotonic() < until:
            for number, address in enumerate(self.addresses):
                if number != other_than and self._leads(address):
                    return number
            time.sleep(0.005)
        raise SystemExit("no etcd became leader")

    def _leads(self, address: str) -> bool:
        command = ["etcdctl", f"--endpoints=http://{address}", "endpoint", "status", "-w=json", "--command-timeout=500ms"]
        done = subprocess.run(command, capture_output=True, env={**os.environ, "ETCDCTL_API": "3"}, check=False)
        if done.returncode != 0:
            return False
        status = json.loads(done.stdout)[0]["Status"]
        return bool(status["leader"] == status["header"]["member_id"])


def _field(number: int, value: bytes) -> bytes:
    length = len(value)
    return bytes([number << 3 | 2, *([length & 0x7F | 0x80, length >> 7] if length > 127 else [length])]) + value


def _same(data: bytes) -> bytes:
    return data


async def enable_authentication(channel: aio.Channel, users: Sequence[str]) -> list[str]:
    """Creates users who may read and write only the prefix ``USER/``, and returns their tokens."""

    async def call(method: str, request: bytes) -> bytes:
        return await channel.unary_unary(f"/etcdserverpb.Auth/{method}", request_serializer=_same, response_deserializer=_same)(request)

    password, read_write = _field(2, b"benchmark"), b"\x08\x02"
    for name in map(str.encode, ("root", *users)):
        await call("UserAdd", _field(1, name) + password)
        await call("RoleAdd", _field(1, name))
        await call("RoleGrantPermission", _field(1, name) + _field(2, read_write + _field(2, name + b"/") + _field(3, name + b"0")))
        await call("UserGrantRole", _field(1, name) + _field(2, name))
    await call("AuthEnable", b"")
    return [
        wire_pb2.AuthenticateResponse.FromString(await call("Authenticate", _field(1, user.encode()) + password)).token for user in users
    ]


async def put(address: str, in_flight: int, streams: int, seconds: float) -> Measured:
    """Keeps so many puts in flight, each a call of its own over ``streams`` connections."""
    value = os.urandom(SIZE)
    latencies: list[float] = []
    options = [("grpc.use_local_subchannel_pool", 1)]
    channels = [aio.insecure_channel(address, options=options) for _ in range(streams)]
    end = time.perf_counter() + seconds

    async def one(number: int) -> None:
        call = channels[number % streams].unary_unary(PUT, request_serializer=_same, response_deserializer=_same)
        request = _field(1, b"key-%d" % number) + _field(2, value)
        while (began := time.perf_counter()) < end:
            await call(request)
            latencies.append(time.perf_counter() - began)

    await asyncio.gather(*(one(number) for number in range(in_flight)))
    for channel in channels:
        await channel.close()
    return summarised(latencies, seconds)


async def read(address: str, in_flight: int, _consistent: bool, seconds: float) -> Measured:
    """Linearizable reads of a key that is not there: a read index each."""
    latencies: list[float] = []
    async with aio.insecure_channel(address) as channel:
        call = channel.unary_unary(RANGE, request_serializer=_same, response_deserializer=_same)
        end = time.perf_counter() + seconds

        async def one() -> None:
            while (began := time.perf_counter()) < end:
                await call(_field(1, b"none"))
                latencies.append(time.perf_counter() - began)

        await asyncio.gather(*(one() for _ in range(in_flight)))
    return summarised(latencies, seconds)


async def put_until_done(addresses: list[str]) -> float:
    """The moment (CLOCK_MONOTONIC) of the first put that any of the servers acknowledges."""
    request = _field(1, b"key") + _field(2, b"value")
    while True:
        for address in addresses:
            async with aio.insecure_channel(address) as channel:
                call = channel.unary_unary(PUT, request_serializer=_same, response_deserializer=_same)
                try:
                    await call(request, timeout=0.5)
                    return time.monotonic()
                except grpc.RpcError:
                    await asyncio.sleep(0.005)
