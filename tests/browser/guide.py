"""A secure cluster from the commands in cluster.md. Only addresses, ports, directories and timers differ."""

import re
import shlex
from pathlib import Path
from typing import NamedTuple

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site
from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..process.admission.secrets import token_in
from ..process.pages.page import steps

GUIDE = Path(__file__).parents[2] / "docs/guides/operate/cluster.md"


class Cluster(NamedTuple):
    """``console`` is the HOST:PORT that ``rostra grant`` has printed, and ``alice`` the token that it has made."""

    site: Site
    server: Machine
    desk: Machine
    console: str
    alice: str


def arguments(command: str) -> list[str]:
    """The words after ``rostra SUBCOMMAND``, without the data directory."""
    return shlex.split(command.replace("\\\n", "").replace("-data-dir /var/lib/rostra", ""))[2:]


def _in_guide(beginning: str, local: dict[str, str]) -> list[str]:
    """The arguments of the first such command, with their local replacements."""
    return [local.get(word, word) for word in arguments(next(step.text for step in steps(GUIDE) if step.text.startswith(beginning)))]


def follow_guide(site: Site) -> Cluster:
    servers = [site.machine(f"server-{number}") for number in (1, 2, 3)]
    first, addresses = servers[0], ",".join(f"{each.host}:{site.admission_port}" for each in servers)
    local = {"10.0.0.1,10.0.0.2,10.0.0.3": addresses, "8501": str(free_port()), "/var/lib/shared/backups": str(site.directory / "backups")}
    first.cli("init", *_in_guide("rostra init", local))
    site.token = token_in(site.directory / "work/secrets")
    for server in servers:
        server.start(*_in_guide("rostra agent -init-from", local | {"0.0.0.0": server.host}))
    desk = site.machine("desk").start(*_in_guide("rostra agent -invite-file", local))
    for machine in site.machines:
        machine.serves()
    eventually(lambda: len(first.voters()) == len(servers), SOON_S)
    console = re.findall("Console: +https://(.*)/ui/", first.cli("grant", *_in_guide("rostra grant", local)))[0]
    return Cluster(site, first, desk, console, re.findall("TOKEN=(.*)", (site.directory / "work/alice.env").read_text())[0])
