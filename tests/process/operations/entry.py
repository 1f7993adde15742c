"""The entry point of a container: sets its host name, mounts /etc/hosts and the hints, and runs rostra."""

import os
import socket
import subprocess

from rostra.cli import entry
from tests.process.harness.fork_server import call
from tests.process.pages.machines import KINDS


def main():
    call("unshare", KINDS["uts"] | KINDS["mnt"])
    socket.sethostname(os.environ["HOSTNAME"])
    subprocess.run(["mount", "--bind", os.environ["HOSTS"], "/etc/hosts"], check=True)
    if hints := os.environ["HINTS"]:
        subprocess.run(["mount", "--bind", "-o", "X-mount.mkdir", hints, f"{os.environ['ROSTRA_DATA_DIR']}/hints"], check=True)
    return entry.main()
