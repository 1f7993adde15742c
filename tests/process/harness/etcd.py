"""A real etcd cluster, and what its operators and its accidents do to it."""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import grpc

from rostra.etcd import wire_pb2
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .program import Program
from .running import Running

NETWORK: Final = "127.39.0"
START_LIMIT_S: Final = 20.0
COMMAND_LIMIT_S: Final = 30.0
PATIENTLY: Final = ("--dial-timeout=20s", "--command-timeout=20s")
"""The defaults of etcdctl, 2 s and 5 s, are too short for a busy machine."""
QUICKLY: Final = ("--dial-timeout=1s", "--command-timeout=1s")
"""For a command that is retried, or may fail."""
BIG: Final = 1 << 20
FILLER: Final = "filler/"
ROOT: Final = "root:secret"


@dataclass(frozen=True)
class Files:
    """Certificates: authority, certificate and key of every member."""

    ca: Path
    cert: Path
    key: Path


class Member:
    """One etcd. Its process comes and goes; its directory and addresses stay."""

    def __init__(self, directory: Path, name: str, host: str, files: Files | None) -> None:
        self.name = name
        self.directory = directory
        self.data = directory / "data"
        self.client = f"{host}:{free_port(host)}"
        self.peer = f"http://{host}:{free_port(host)}"
        self.url = f"{'https' if files else 'http'}://{self.client}"
        self.process: Running | None = None

    def running(self) -> Running:
        assert self.process is not None
        return self.process

    @property
    def is_up(self) -> bool:
        return self.process is not None and self.process.is_running

    def kill(self) -> None:
        self.running().kill()

    def pause(self) -> None:
        self.running().send(signal.SIGSTOP)

    def resume(self) -> None:
        self.running().send(signal.SIGCONT)


class Etcd:
    """``flags`` are for every member. ``quota_bytes``: the size at which the database takes no more."""

    def __init__(
        self, directory: Path, count: int = 3, flags: Sequence[str] = (), *, quota_bytes: int = 0, files: Files | None = None
    ) -> None:
        self.directory = directory
        self.files = files
        self.members = [Member(directory / f"e{number}", f"e{number}", f"{NETWORK}.{number}", files) for number in range(1, count + 1)]
        self.user = ""
        # The tests cut no power, so nothing is lost without fsync, and a busy disk delays nobody.
        self._flags = ["--log-level=warn", "--unsafe-no-fsync", "--bcrypt-cost=4", f"--quota-backend-bytes={quota_bytes}", *flags]
        if files is not None:
            self._flags += [f"--trusted-ca-file={files.ca}", f"--cert-file={files.cert}", f"--key-file={files.key}", "--client-cert-auth"]

    @property
    def endpoints(self) -> list[str]:
        """HOST:PORT of every member."""
        return [member.client for member in self.members]

    def start(self) -> None:
        for member in self.members:
            if not member.is_up:
                self.start_one(member)
        self.wait_until_healthy()

    def start_one(self, member: Member) -> None:
        """Starts it, and waits for nothing."""
        command = [
            f"--name={member.name}",
            f"--data-dir={member.data}",
            f"--listen-client-urls={member.url}",
            f"--advertise-client-urls={member.url}",
            f"--listen-peer-urls={member.peer}",
            f"--initial-advertise-peer-urls={member.peer}",
            f"--initial-cluster={self._cluster}",
            *self._flags,
        ]
        member.process = Running(Program(["etcd"]), member.directory, command)

    def wait_until_healthy(self) -> None:
        """Waits until every running member serves a linearizable read, so it knows the leader and has applied all earlier writes."""

        def serves(member: Member) -> bool:
            return self.ctl("get", "nothing", *QUICKLY, at=[member]) is not None

        eventually(lambda: all(serves(member) for member in self.members if member.is_up), START_LIMIT_S, "etcd answers")

    def stop(self) -> None:
        """The end of it."""
        for member in self.members:
            if member.process is not None:
                member.kill()

    def wait_for_leader(self) -> Member:
        return eventually(self.leader, START_LIMIT_S, "a member of etcd leads")

    def leader(self) -> Member:
        """The member that leads, asked of those that run."""
        for member in self.members:
            if member.is_up:
                status = self.status(member)
                if status["leader"] == status["header"]["member_id"]:
                    return member
        raise LookupError("no member of etcd leads")

    def status(self, member: Member) -> dict[str, Any]:
        """What ``etcdctl endpoint status`` says of one member."""
        (found,) = json.loads(self.ctl("endpoint", "status", "-w=json", *QUICKLY, at=[member]))
        return dict(found["Status"])

    def ctl(self, *arguments: str, at: Sequence[Member] = (), stdin: str = "") -> str:
        """The output of an ``etcdctl`` command, which must succeed."""
        where = ",".join(member.url for member in at or [each for each in self.members if each.is_up])
        command = ["etcdctl", f"--endpoints={where}", *PATIENTLY, *arguments]
        if self.files is not None:
            command += [f"--cacert={self.files.ca}", f"--cert={self.files.cert}", f"--key={self.files.key}"]
        if self.user:
            command.append(f"--user={self.user}")
        return run(command, stdin)

    @property
    def revision(self) -> int:
        return int(self.status(self.leader())["header"]["revision"])

    def compact(self) -> None:
        """Forgets all history up to this moment."""
        self.ctl("compact", str(self.revision), *QUICKLY)

    def leases(self) -> list[str]:
        """The numbers of all leases."""
        return self.ctl("lease", "list").split()[3:]

    def fill(self, value_bytes: int = BIG) -> None:
        """Writes until the database has reached its quota."""
        with self._channel_to(self.wait_for_leader()) as channel:
            fill(channel, self.user, value_bytes)

    def _channel_to(self, member: Member) -> grpc.Channel:
        if self.files is None:
            return grpc.insecure_channel(member.client)
        ca, key, cert = (path.read_bytes() for path in (self.files.ca, self.files.key, self.files.cert))
        return grpc.secure_channel(member.client, grpc.ssl_channel_credentials(ca, key, cert))

    def make_space(self) -> None:
        """What an operator does about a full database: compact, defragment each member, end the alarm."""
        deleted = json.loads(self.ctl("del", "--prefix", FILLER, "-w=json"))
        try:
            self.ctl("compact", "--physical", str(deleted["header"]["revision"]))
        except OSError as error:
            if "has been compacted" not in str(error):  # by a server with etcd.compact
                raise

        def all_have_shrunk() -> bool:
            """Only one member has confirmed the compaction. The others may still be running it."""
            self.ctl("defrag")
            sizes = [each["Status"]["dbSize"] for each in json.loads(self.ctl("endpoint", "status", "-w=json"))]
            return bool(max(sizes) - min(sizes) < BIG)

        eventually(all_have_shrunk, START_LIMIT_S, "every member has freed the space")
        self.ctl("alarm", "disarm")

    def switch_auth_on(self, prefix: str, user: str, password: str) -> None:
        """From now on only root may do everything, and ``user`` what is below the prefix."""
        for command in auth_commands(prefix, user, password):
            self.ctl(*command)
        self.user = ROOT

    def save(self, path: Path) -> None:
        """A backup with all acknowledged writes."""
        self.wait_until_healthy()
        self.ctl("snapshot", "save", str(path), at=self.members[:1])

    def restore(self, path: Path) -> None:
        """Stops every member and starts a new etcd cluster from the backup, at the same addresses."""
        for member in self.members:
            member.kill()
            shutil.rmtree(member.data)
            run([
                "etcdutl", "snapshot", "restore", str(path), f"--name={member.name}", f"--data-dir={member.data}",
                f"--initial-cluster={self._cluster}", f"--initial-advertise-peer-urls={member.peer}",
            ])  # fmt: skip
        self.start()

    @property
    def _cluster(self) -> str:
        return ",".join(f"{member.name}={member.peer}" for member in self.members)

    def output(self) -> str:
        return "\n".join(f"--- {member.name}\n{member.running().output}" for member in self.members if member.process is not None)


def auth_commands(prefix: str, user: str, password: str) -> list[list[str]]:
    """The arguments of ``etcdctl`` that switch access control on, with ``ROOT`` and one user."""
    return [
        ["user", "add", ROOT],
        ["user", "grant-role", "root", "root"],
        ["role", "add", user],
        ["role", "grant-permission", user, "--prefix=true", "readwrite", prefix],
        ["user", "add", f"{user}:{password}"],
        ["user", "grant-role", user, user],
        ["auth", "enable"],
    ]


def fill(channel: grpc.Channel, user: str = "", value_bytes: int = BIG) -> None:
    """Writes keys below ``FILLER`` until the database has reached its quota. No compaction frees them. ``user`` is ``NAME:PASSWORD``."""
    metadata = [("token", _log_in(channel, user))] if user else []
    put = channel.unary_unary(
        "/etcdserverpb.KV/Put",
        request_serializer=wire_pb2.PutRequest.SerializeToString,
        response_deserializer=wire_pb2.PutResponse.FromString,
    )
    value = os.urandom(value_bytes)
    for number in range(10_000):
        try:
            put(wire_pb2.PutRequest(key=f"{FILLER}{number}".encode(), value=value), timeout=COMMAND_LIMIT_S, metadata=metadata)
        except grpc.RpcError as error:
            if "space exceeded" not in str(error):
                raise
            return
    raise AssertionError("etcd has no quota")


def _log_in(channel: grpc.Channel, user: str) -> str:
    name, _, password = user.partition(":")
    authenticate = channel.unary_unary(
        "/etcdserverpb.Auth/Authenticate",
        request_serializer=wire_pb2.AuthenticateRequest.SerializeToString,
        response_deserializer=wire_pb2.AuthenticateResponse.FromString,
    )
    return str(authenticate(wire_pb2.AuthenticateRequest(name=name, password=password), timeout=COMMAND_LIMIT_S).token)


def run(command: Sequence[str], stdin: str = "") -> str:
    """The output of a command. Raises ``OSError`` if it fails."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=COMMAND_LIMIT_S, check=False)
    if done.returncode != 0:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


@contextmanager
def started(etcd: Etcd) -> Generator[Etcd]:
    """It runs until the end."""
    try:
        etcd.start()
        yield etcd
    except BaseException as error:
        error.add_note(etcd.output()[-4000:])
        raise
    finally:
        etcd.stop()
