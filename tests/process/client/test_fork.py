"""The client works in the parent and in the child of a fork."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tests.support.pressure import stretched
from tests.support.process_groups import process_group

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


@pytest.mark.parametrize(
    "case",
    [
        "uwsgi_master_keeps_a_thread_only_while_it_holds_a_lock no-hooks",
        "uwsgi_worker_without_threads_reads_current_values no-hooks",
        "child_warns_if_python_has_missed_the_fork gevent no-hooks",
        "watch_continues_with_what_has_changed gevent no-hooks",
        "watch_continues_with_what_has_changed gevent",
        "call_in_progress_ends_only_in_the_child gevent",
        "lock_is_lost_only_in_the_child",
        "lock_is_lost_only_in_the_child gevent",
        "registration_stays_with_the_parent",
        "child_does_not_keep_a_worker_registered gevent",
        "transport_works_although_a_vanished_thread_was_using_it",
        "first_calls_are_concurrent_after_a_late_patch",
        "daemon_closes_all_descriptors",
        "async_child_leaves_the_connections_of_its_parent no-hooks",
        "child_has_the_last_known_settings_during_an_outage",
        "exit_handler_resolves_a_host_name",
    ],
)
def test_a_fork_at_a_difficult_moment(agent, case, capfd):
    variables = {
        "CONSUL_HTTP_ADDR": agent.http_address,
        "CONSUL_GRPC_ADDR": f"127.0.0.1:{agent.ports.grpc}",
        "GRPC_ENABLE_FORK_SUPPORT": "0",  # gRPC's fork handlers sometimes abort the child
    }
    with process_group([sys.executable, "-Wignore", HERE / "fork_cases.py", *case.split()], variables) as program:
        assert program.wait(stretched(15)) == 0
    assert "Traceback" not in capfd.readouterr().err
