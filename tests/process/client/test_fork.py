"""The client works in the parent and in the child of a fork."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tests.support.pressure import stretched

pytestmark = [pytest.mark.process, pytest.mark.ci]

HERE = Path(__file__).parent


@pytest.mark.parametrize("kind", ["sync", "gevent", "async", "same-loop"])
def test_a_child_that_uses_closes_or_ignores_the_client_does_not_disturb_its_parent(agent, kind):
    environment = os.environ | {"CLIENT": kind, "CONSUL_HTTP_ADDR": agent.http_address}
    command = [sys.executable, "-Wignore", HERE / "forking.py"]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=stretched(60))
    assert done.returncode == 0, done.stderr
    assert kind in ("async", "same-loop") or not done.stderr  # asyncio reports the tasks of a loop that the program abandons


@pytest.mark.parametrize("kind", ["sync", "gevent", "async"])
def test_gunicorn_with_preload(agent, kind, tmp_path):
    """Each worker serves one request. The master uses the client before it starts the next one."""
    (hooks := tmp_path / "hooks.py").write_text("import forking\ndef pre_fork(server, worker): forking.use()\n")
    environment = os.environ | {"HOME": str(tmp_path), "PYTHONPATH": str(HERE), "CLIENT": kind, "CONSUL_HTTP_ADDR": agent.http_address}
    with socket.create_server(("127.0.0.1", 0)) as port:
        flags = [
            "--preload",
            "--workers=2",
            "--max-requests=1",
            f"--bind=fd://{port.fileno()}",
            f"--config={hooks}",
            f"--worker-class={'gevent' if kind == 'gevent' else 'sync'}",
        ]
        with subprocess.Popen(
            [sys.executable, "-m", "gunicorn", *flags, "forking:app"], env=environment, pass_fds=[port.fileno()]
        ) as master:
            try:
                for _ in range(5):
                    assert httpx.get(f"http://127.0.0.1:{port.getsockname()[1]}", timeout=stretched(15), trust_env=False).text == "used"
            finally:
                master.terminate()
