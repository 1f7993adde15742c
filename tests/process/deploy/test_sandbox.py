"""Script checks in the sandbox of the systemd unit, with and without the drop-in that lifts it."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..harness.deployment import HOST
from ..harness.http import Api
from ..harness.program import Program, this_rostra
from ..harness.running import Running

pytestmark = pytest.mark.process

UNITS = Path(__file__).parents[3] / "deploy" / "systemd"
NAMESPACES = ("unshare", "--mount", "--pid", "--fork", "--kill-child")
CHECKS = (["pgrep", "-x", "sleep"], ["node", "-e", "1"], ["java", "-version"], ["ionice", "-c3", "true"])
"""Each of them succeeds in a shell. Those that this machine lacks are left out."""


@pytest.mark.parametrize("has_drop_in", [False, True], ids=["unit", "drop-in"])
def test_script_checks_are_true_or_the_agent_says_why_not(has_drop_in: bool, tmp_path: Path) -> None:
    if os.geteuid() != 0 or not all(map(shutil.which, ("unshare", "setpriv", "systemd-analyze", "ionice"))):
        pytest.skip("needs root, util-linux and systemd-analyze")
    if subprocess.run([*NAMESPACES, "--mount-proc", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    commands = {name: [path, *words] for name, *words in CHECKS if (path := shutil.which(name))}
    checks = [{"name": name, "args": args, "interval": "5s", "timeout": "60s"} for name, args in commands.items()]
    (tmp_path / "checks.json").write_text(json.dumps({"enable_local_script_checks": True, "checks": checks}))
    files = [UNITS / "rostra.service", *([UNITS / "scripts.conf"] if has_drop_in else [])]
    sandbox = [*NAMESPACES, sys.executable, "-P", Path(__file__).with_name("sandbox.py"), *files, "--"]
    command = ["env", f"NOTIFY_SOCKET={tmp_path}/notify", *map(str, sandbox), sys.executable, "-m", "rostra.cli"]
    ports = Ports.free()
    flags = ["-dev", "-log-level=info", f"-bind={HOST}", f"-config-file={tmp_path}/checks.json", *ports.flags()]
    agent = Running(Program(command), tmp_path, ["agent", *flags])
    try:
        with closing(Api(f"{HOST}:{ports.http}")) as api:

            def all_have_run() -> dict[str, bool]:
                found = api.get("/v1/agent/checks").json()
                have_run = all(check["Output"] or check["Status"] != "critical" for check in found.values())
                return {name: check["Status"] == "passing" for name, check in found.items() if have_run}

            assert eventually(all_have_run, 60.0, "all checks have run") == dict.fromkeys(commands, has_drop_in)
        status = this_rostra().run(tmp_path, "status", f"-http-addr={HOST}:{ports.http}").stdout
        for text in (" ".join(status.split()), agent.output):
            assert [word in text for word in ("scripts.conf", "ProtectProc", "MemoryDenyWriteExecute")] == [not has_drop_in] * 3, text
    except BaseException as error:
        error.add_note(agent.output)
        raise
    finally:
        agent.kill()
