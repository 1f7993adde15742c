"""Creates the secrets of a cluster on etcd."""

import re
from pathlib import Path

from tests.process.harness.machines import Site


def init(site: Site, name: str) -> Path:
    """Runs ``rostra init`` for the first two machines of the site. Returns the directory."""
    servers = ",".join(f"127.0.33.{number}:{site.admission_port}" for number in (1, 2))
    made = site.program.run(site.directory, "init", "-servers", servers, str(site.directory / name))
    assert made.returncode == 0, made.stderr
    site.token = site.token or re.findall("TOKEN=(.*)", (site.directory / name / "admin.env").read_text())[0]
    return site.directory / name
