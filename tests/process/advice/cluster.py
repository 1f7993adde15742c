"""A small cluster that is open, has ACLs or is secure, and the steps of its operator."""

import re
import shutil
import signal
import uuid
from contextlib import contextmanager
from pathlib import Path

from tests.process.admission.split_servers import init
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

MODES = ("open", "acls", "secure")
ROOT = "5f0c1c0e-7a55-4f7b-8a43-0d6f4f1f2b9c"
ACLS = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }} }}'
BRISK = '-hcl=gossip_lan { probe_interval = "500ms" probe_timeout = "400ms" suspicion_mult = 6 }'


class Cluster:
    """``server`` is the first server. The key ``kept`` stands for the cluster's data."""

    def __init__(self, site, mode):
        self.site = site
        self.is_secure = mode == "secure"
        self.server = site.machine("server")
        self.secrets = site.directory / "secrets"
        self.key_flags = [f"-key-file={self.secrets}/backup.key"] if self.is_secure else []
        self.value = str(uuid.uuid4())
        if mode == "acls":
            site.flags.append(ACLS)
            site.token = ROOT
        self.bootstrap = (init(site, self.server), "-bootstrap-expect=1") if self.is_secure else ("-server", "-bootstrap-expect=1")

    def start(self, *flags):
        self.server.start(*self.bootstrap, *flags).serves().cli("kv", "put", "kept", self.value)
        return self.server

    def joining(self, *, as_server=False):
        """Returns the flags of a new node."""
        if self.is_secure:
            return (f"-invite={self.server.invite(Server=as_server)}",)
        return (f"-retry-join={self.server.host}", *(["-server"] if as_server else []))

    def add(self, name, *flags, as_server=False):
        machine = self.site.machine(name).start(*self.joining(as_server=as_server), *flags).serves()
        if as_server:
            eventually(lambda: name in self.server.voters(), SOON_S, f"{name} votes")
        return machine

    def save(self, *flags):
        file = self.site.directory / f"{uuid.uuid4()}.snap"
        self.server.cli("snapshot", "save", *flags, str(file))
        return file

    def restore(self, backup):
        self.server.serves().cli("snapshot", "restore", *self.key_flags, str(backup))

    def has_data(self, *machines):
        """Waits until each machine serves the key, and ``rostra status`` has nothing against its identity or progress."""
        for machine in machines:
            assert machine.serves().cli("kv", "get", "kept").strip() == self.value
            eventually(lambda: not any(problems(machine, each) for each in ("identity", "progress")), SOON_S, machine.name)  # noqa: B023


@contextmanager
def cluster_in(directory, mode, *flags):
    with site_in(directory, "-retry-interval=1s", "-serf-wan-port=-1", BRISK, *flags) as site:
        yield Cluster(site, mode)


def problems(machine, subject):
    """Returns the texts and the advice of ``rostra status`` about a subject that is not passing."""
    machine.api.act_for(machine.site.token)
    verdicts = machine.api.get("/v1/console/status", within_s=15).json()["verdicts"]
    return " ".join(f"{each['text']} {each['advice']}" for each in verdicts if each["subject"] == subject and each["state"] != "passing")


def advises(machine, subject, words):
    def find():
        said = problems(machine, subject)
        assert words in said, said
        return said

    return eventually(find, SOON_S, f"{machine.name} advises: {words}")


def logs(machine, words):
    return machine.process.wait_for_line(re.escape(words), SOON_S)


def stop(machine):
    """Stops the agent without leaving the cluster."""
    return machine.stop(signal.SIGUSR2)


def move_away(*paths):
    """Moves files or directories out of the directory that has them."""
    for path in map(Path, paths):
        path.rename(path.parent.with_name(f"{path.name}-{uuid.uuid4()}"))


def use_new_directory(machine):
    """Returns the old one, which stays."""
    old, machine.data = machine.data, machine.data.with_name(f"{machine.data.name}n")
    return old


def copy_directory(original, copy):
    stop(original)
    shutil.copytree(original.data, copy.data, ignore=shutil.ignore_patterns("*.sock"))
    original.start().serves()


def zero(file):
    file.write_bytes(bytes(file.stat().st_size))


def register(machine, service):
    machine.cli("services", "register", f"-name={service}")


def offers(machine, service):
    eventually(lambda: machine.dns.addresses(f"{service}.service.consul") == [machine.host], SOON_S, f"{machine.name} has {service}")
