"""The etcd cluster that has the log of the servers, each member on a host of its own, and what its administrator does to it."""

import contextlib
import json
import secrets
import shutil
import subprocess
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any, Final

import grpc

from tests.support.waiting import eventually

from ..harness.etcd import FILLER, ROOT, auth_commands, fill, run
from ..harness.lan import Host
from ..harness.program import Program
from ..tls.pki import Pki
from .machine import Machine

CLIENT_PORT: Final = 2379
PEER_PORT: Final = 2380
QUOTA_BYTES: Final = 300_000_000
LIMIT_S: Final = 60.0
USER: Final = "rostra"
PREFIX: Final = "/rostra/"


class Etcd:
    """Servers and members use the network that is harmed, the administrator the other one. Without hosts, there is no etcd.
    The servers log in with a password, and with ``has_tls`` they verify the members."""

    def __init__(self, hosts: Sequence[Host], directory: Path, *, has_tls: bool) -> None:
        self._cluster = ",".join(f"{host.name}={_peer_url(host)}" for host in hosts)
        self._password = directory / "etcd-password"
        self._snapshot = directory / "etcd.snapshot"
        self._scheme = "https" if has_tls else "http"
        self._settings = f'compact = true user = "{USER}" password_file = "{self._password}"'
        tls = []
        if hosts and has_tls:
            pki = Pki(directory / "etcd-pki")
            certificate, key = pki.make("server", *(f"-additional-ipaddress={host.address}" for host in hosts))
            tls = [f"--cert-file={certificate}", f"--key-file={key}"]
            self._settings += f' ca_file = "{pki.ca_file}"'
        self.members = [self._member(host, directory / host.name, tls) for host in hosts]

    def flags_of_server(self, number: int) -> list[str]:
        """Each server begins at another member."""
        start = number % len(self.members)
        endpoints = [f"-etcd-endpoint={self._client_url(member.host)}" for member in (*self.members[start:], *self.members[:start])]
        return ["-consensus-engine=etcd", f"-hcl=etcd {{ {self._settings} }}", *endpoints]

    @contextlib.contextmanager
    def running(self) -> Generator[None]:
        with contextlib.ExitStack() as stack:
            for member in self.members:
                stack.callback(member.kill)
                member.start()
            if self.members:
                self._switch_auth_on()
            yield

    def _switch_auth_on(self) -> None:
        eventually(lambda: self._ctl("put", "ready", "yes", user=""), LIMIT_S, "etcd takes writes")
        self._password.write_text(secrets.token_hex(8))
        for command in auth_commands(PREFIX, USER, self._password.read_text()):
            self._ctl(*command, "--command-timeout=25s", user="")

    def change_password(self) -> None:
        """In etcd and in the file. A server has the new one after a reload or a restart."""
        password = secrets.token_hex(8)
        self._insist("user", "passwd", USER, "--interactive=false", stdin=f"{password}\n")
        self._password.write_text(password)

    def save(self) -> None:
        """Makes the snapshot for ``restore``."""
        self._insist("snapshot", "save", str(self._snapshot), at=[self.leader()])

    def restore(self) -> None:
        """Replaces the data of every member by the snapshot. The members must be off."""
        for member in self.members:
            shutil.rmtree(member.data)
            run(["etcdutl", "snapshot", "restore", str(self._snapshot), *self._identity(member.host, member.directory)])

    def accept_restore(self, datacenter: str) -> None:
        """The guide's step after a restore: the servers of this datacenter go on with what etcd has."""
        self._insist("del", f"{PREFIX}{datacenter}/cluster")

    def leader(self) -> Machine:
        def find() -> Machine | None:
            states = zip(self.members, self._states(), strict=True)
            return next((member for member, state in states if state["leader"] == state["header"]["member_id"]), None)

        return eventually(find, LIMIT_S, "a member of etcd leads")

    def revoke_and_compact(self) -> None:
        """Ends all leases, and forgets all history, as far as another fault allows it."""
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            for lease in self._ctl("lease", "list").split()[3:]:
                self._ctl("lease", "revoke", lease)
            self._compact()

    def fill(self) -> None:
        """Writes until the database has reached its quota, unless another fault prevents it."""
        with contextlib.suppress(grpc.RpcError), grpc.insecure_channel(_endpoint(self.members[0])) as channel:
            fill(channel, ROOT)

    def fill_surely(self) -> None:
        eventually(lambda: self.fill() or "NOSPACE" in self._ctl("alarm", "list"), LIMIT_S, "etcd is full")

    def make_space(self) -> None:
        """Follows the guide, until the alarm stays off."""

        def attempt() -> bool:
            self._ctl("del", "--prefix", FILLER)
            self._compact()
            self._ctl("defrag", "--command-timeout=20s")
            self._ctl("alarm", "disarm")
            return all(state["dbSize"] < QUOTA_BYTES / 2 for state in self._states()) and not self._ctl("alarm", "list")

        eventually(attempt, LIMIT_S, "etcd has space again")

    def _compact(self) -> None:
        revision = json.loads(self._ctl("get", "nothing", "-w=json"))["header"]["revision"]
        try:
            self._ctl("compact", "--physical", str(revision))
        except OSError as error:
            if "has been compacted" not in str(error):
                raise

    def _states(self) -> list[dict[str, Any]]:
        return [each["Status"] for each in json.loads(self._ctl("endpoint", "status", "-w=json"))]

    def _insist(self, *arguments: str, **more: Any) -> None:
        eventually(lambda: self._ctl(*arguments, **more) is not None, LIMIT_S, f"etcdctl {arguments[0]} succeeds")

    def _ctl(self, *arguments: str, user: str = ROOT, at: Sequence[Machine] = (), stdin: str = "") -> str:
        return run(["etcdctl", f"--endpoints={','.join(map(_endpoint, at or self.members))}", f"--user={user}", *arguments], stdin)

    def _member(self, host: Host, directory: Path, tls: Sequence[str]) -> Machine:
        command = [
            *self._identity(host, directory),
            f"--listen-client-urls={self._client_url(host)},http://{host.client_address}:{CLIENT_PORT}",
            f"--advertise-client-urls={self._client_url(host)}",
            f"--listen-peer-urls={_peer_url(host)}",
            f"--quota-backend-bytes={QUOTA_BYTES}",
            "--log-level=error",
            "--bcrypt-cost=4",
            "--unsafe-no-fsync",  # a killed process loses nothing without it, and a busy disk delays nobody
            *tls,
        ]
        return Machine(host, host.program(Program(["etcd"])), directory, command)

    def _identity(self, host: Host, directory: Path) -> list[str]:
        """The flags that a start and a restore share."""
        peers = [f"--initial-advertise-peer-urls={_peer_url(host)}", f"--initial-cluster={self._cluster}"]
        return [f"--name={host.name}", f"--data-dir={directory / 'data'}", *peers]

    def _client_url(self, host: Host) -> str:
        return f"{self._scheme}://{host.address}:{CLIENT_PORT}"


def _endpoint(member: Machine) -> str:
    return f"{member.host.client_address}:{CLIENT_PORT}"


def _peer_url(host: Host) -> str:
    return f"http://{host.address}:{PEER_PORT}"
