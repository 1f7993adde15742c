"""``rostra up -servers 3 -clients 2``, for tests that kill servers. The browser can reach the first client."""

import signal
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from tests.support.ports import Ports

from ..process.harness.program import prepared_rostra
from ..process.harness.running import Running

SOON_S = 60.0
QUICK = '-hcl=gossip_lan { probe_interval = "300ms", probe_timeout = "100ms" }'


@contextmanager
def three_servers(directory: Path) -> Generator[Ports]:
    ports = Ports.free()
    data = tempfile.TemporaryDirectory()  # the path of tmp_path is too long for the sockets
    flags = ["-servers=3", "-clients=2", f"-data-dir={data.name}", QUICK, *ports.flags()]
    starter = Running(prepared_rostra(), directory, ["up", *flags])
    try:
        starter.wait_for_line("the cluster is ready", SOON_S)
        yield ports
        starter.send(signal.SIGINT)
        starter.wait(SOON_S)
    finally:
        starter.kill()
        data.cleanup()
