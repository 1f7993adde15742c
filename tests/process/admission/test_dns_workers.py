"""DNS workers in a secure cluster."""

from pathlib import Path

import psutil

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually


def test_a_worker_reports_no_certificate_that_its_parent_renews_and_prints_no_trace(tmp_path: Path) -> None:
    with site_in(tmp_path, "-hcl=dns_config { workers = 2 }") as site:
        server = site.first("server")

        def listening_worker() -> psutil.Process | None:
            return next((each for each in psutil.Process(server.processes[0].pid).children() if each.net_connections("udp")), None)

        first = eventually(listening_worker, SOON_S)
        first.terminate()
        eventually(lambda: not first.is_running() and listening_worker(), SOON_S)  # one worker has now run from start to stop
        (member,) = server.api.get("/v1/agent/members").json()
        assert "cert_dns" not in member["Tags"]
        assert "handshaker.cc" not in server.processes[0].output
