"""The clusters that wrote the fixtures. The script and the tests start them with the same flags, as an operator does in an upgrade.

Their addresses are part of the stored data, so each fixture has its own on the loopback network, which no other test uses. The ports are
below those of ``tests.support.ports``.
"""

import socket
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rostra.version import version_order
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..admission.secrets import token_in
from ..harness.defaults import QUICK_PROMOTION, SOON_S
from ..harness.machines import Machine, Site
from . import records
from .records import LOG, SNAPSHOT, Record

PORTS: Final = Ports(http=7500, dns=7600, grpc=7502, server=7300, serf_lan=7301, serf_wan=7302)
ADMISSION_PORT: Final = 7303
MANAGEMENT_TOKEN: Final = "00000000-0000-4000-8000-0000000000aa"
GOSSIP_KEY: Final = "dGhyb3dhd2F5IGtleSBvZiB0aGUgZml4dHVyZXMgMDE="
"""These two are for the clusters that are secured manually."""
ROLES: Final = ("gossip", "consensus", "catalog", "local", "dns", "gateway")
CLAIM_LIMIT_S: Final = 500.0

OPEN: Final = "open"
SECURE: Final = "secure"
RESTORED: Final = "restored"
PROCESSES: Final = "processes"
ETCD: Final = "etcd"
THREE_OPEN: Final = "three-open"
THREE_SECURE: Final = "three-secure"
KINDS: Final = (OPEN, SECURE, RESTORED, PROCESSES, ETCD, THREE_OPEN, THREE_SECURE)
"""fixtures/README.md describes them. The position of a kind determines its addresses."""
ONLY_IN: Final = {THREE_OPEN: ("0.1.0", "0.11.0"), THREE_SECURE: ("0.3.0", "0.11.0")}


@dataclass(frozen=True)
class Fixture:
    """One stopped cluster of one release."""

    release: str
    kind: str

    def __str__(self) -> str:
        return f"{self.release}-{self.kind}"

    def is_at_least(self, release: str) -> bool:
        return version_order(self.release) >= version_order(release)

    @property
    def exists(self) -> bool:
        return self.is_at_least("0.2.0") if self.kind == ETCD else self.release in ONLY_IN.get(self.kind, (self.release,))

    @property
    def is_secure(self) -> bool:
        return self.kind in (SECURE, THREE_SECURE)

    @property
    def has_admission(self) -> bool:
        """A secure cluster of an earlier release has only a gossip key and, if it could, ACLs."""
        return self.is_secure and self.is_at_least("0.3.0")

    @property
    def has_acls(self) -> bool:
        return (self.is_secure or self.kind == ETCD) and self.is_at_least("0.2.0")

    @property
    def servers(self) -> list[str]:
        return ["s1", "s2", "s3"] if self.kind in ONLY_IN else ["s1"]

    @property
    def clients(self) -> list[str]:
        return ["c1"] if self.is_secure else []

    def host(self, number: int) -> str:
        """Returns one of the fixture's addresses, from 1 to 9."""
        return f"127.200.{self.release.split('.')[1]}.{10 * KINDS.index(self.kind) + number}"

    def stage_records(self, stage: str) -> list[Record]:
        """Returns the records that one stage has written through a server."""
        found = [*records.catalog(stage), *records.keys(stage), *records.queries(stage)]
        if stage == SNAPSHOT:
            # The other kinds are saved in Consul's format too, which omits the tags.
            found += records.autopilot(has_tags=self.kind in (PROCESSES, ETCD) and self.is_at_least("0.12.0"))
        if self.has_acls:
            found += records.access(stage)
        return self._existing(found)

    def agentless_records(self, stage: str) -> list[Record]:
        return self._existing(list(records.agentless(stage))) if self.kind in (OPEN, RESTORED) else []

    def agent_records(self, stage: str) -> list[Record]:
        """Returns the records that each agent has in its own directory."""
        found = [] if self.kind == RESTORED else list(records.of_agent(stage))
        if self.has_acls and stage == LOG:
            found += records.default_token()
        return self._existing(found)

    def link_records(self) -> list[Record]:
        return self._existing(list(records.links())) if self.kind == SECURE else []

    def catalog_records(self) -> Iterator[Record]:
        """Yields all records of the replicated log, which a backup has too."""
        for stage in records.STAGES:
            yield from self.stage_records(stage)
            yield from self.agentless_records(stage)
        if self.has_admission:
            yield from self._existing(list(records.members([*self.servers, *self.clients])))
        yield from self.link_records()

    def _existing(self, candidates: list[Record]) -> list[Record]:
        return [each for each in candidates if each.exists_in(self.release)]


def fixtures_of(release: str) -> list[Fixture]:
    return [fixture for kind in KINDS if (fixture := Fixture(release, kind)).exists]


class Cluster:
    """The machines of a fixture. ``directory`` has their data directories and, from ``rostra init``, the directory ``secrets``."""

    def __init__(self, fixture: Fixture, directory: Path) -> None:
        self.fixture = fixture
        self.site = Site(directory, QUICK_PROMOTION, "-retry-interval=1s", *self._security_flags(), ports=PORTS)
        self.secrets = directory / "secrets"
        self.servers = [self._add(name) for name in fixture.servers]
        self.clients = [self._add(name, "-hcl=leave_on_terminate = false") for name in fixture.clients]
        self.first = self.servers[0]
        for machine in (*self.servers[1:], *self.clients):
            machine.flags.append(f"-retry-join={self.first.lan}")
        for server in self.servers:
            server.flags += ["-server", *self._bootstrap_flags(server)]

    def _add(self, name: str, *flags: str) -> Machine:
        machine = self.site.machine(name, *flags, host=self.fixture.host(len(self.site.machines) + 1))
        machine.data = self.site.directory / name
        return machine

    def _security_flags(self) -> Iterator[str]:
        fixture = self.fixture
        if fixture.has_acls:
            yield "-hcl=acl { enable_token_persistence = true }"
        if fixture.has_admission:
            yield f"-admission-port={ADMISSION_PORT}"
            return
        if fixture.is_secure:
            yield f"-encrypt={GOSSIP_KEY}"
        if fixture.has_acls:
            tokens = " ".join(f'{name} = "{MANAGEMENT_TOKEN}"' for name in ("initial_management", "agent", "dns"))
            yield f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}'

    def _bootstrap_flags(self, server: Machine) -> list[str]:
        expect = f"-bootstrap-expect={len(self.servers)}"
        if self.fixture.kind == ETCD:
            return ["-consensus-engine=etcd"]
        if not self.fixture.has_admission:
            return [expect]
        if self.fixture.is_at_least("0.4.0"):
            return [f"-init-from={self.secrets / 'cluster.json'}", expect]
        return ["-init"] if server is self.first else []

    def start(self, machine: Machine, *more: str) -> None:
        """Starts a machine without waiting. ``more`` are flags for this start only."""
        usual = machine.flags
        machine.start(*usual, *more, roles=ROLES if self.fixture.kind == PROCESSES else ("agent",))
        machine.flags = usual

    def log_in(self) -> None:
        """Makes all requests and commands use the management token."""
        if self.fixture.has_admission:
            self.site.token = token_in(self.secrets) if self.secrets.exists() else self.first.admin_token
        elif self.fixture.has_acls:
            self.site.token = MANAGEMENT_TOKEN
        for machine in self.site.machines:
            machine.api.act_for(self.site.token)


def accepts_write(machine: Machine, name: str) -> None:
    """Waits until a write through this agent succeeds, and is read back. Fails early if one of its processes has failed."""

    def is_written() -> bool:
        if any(not each.is_running and each.wait() > 0 for each in machine.processes):
            raise RuntimeError(f"{machine.name} has exited")
        machine.api.register(name, "192.0.2.9")
        return bool(machine.api.get(f"/v1/catalog/node/{name}").json()["Node"])

    eventually(is_written, SOON_S, f"{machine.name} accepts a write")


@contextmanager
def cluster_of(fixture: Fixture, directory: Path) -> Generator[Cluster]:
    """Yields the cluster, not yet started, once no other process uses its addresses. Adds the agents' output to any error."""
    with socket.socket(socket.AF_UNIX) as claim:
        eventually(lambda: claim.bind(f"\0rostra-stored-{fixture}") is None, CLAIM_LIMIT_S, "the fixture's addresses are free")
        cluster = Cluster(fixture, directory)
        with cluster.site:
            try:
                yield cluster
            except BaseException as error:
                error.add_note(cluster.site.output)
                raise
