"""What a benchmark ran on, and against which versions."""

import os
import platform
import re
import subprocess
import sys
import sysconfig
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import psutil

from rostra.version import VERSION

NUMBER: Final = re.compile(r"\d+\.\d+[\w.+-]*")
LIMIT_S: Final = 10.0
NOT_HERE: Final = "not installed"


def describe(path: str) -> dict[str, str]:
    """Title to value, in order. Consul is searched in ``path``."""
    memory = psutil.virtual_memory().total / 2**30
    return {
        "date": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
        "machine": f"{_processor()}, {psutil.cpu_count()} cores, {memory:.0f} GiB",
        "system": f"{platform.system()} {platform.release()}",
        "Python": f"{platform.python_version()} ({platform.python_compiler().strip()}), {optimisation() or 'not optimised'}",
        "load average at the start": " ".join(f"{load:.1f}" for load in os.getloadavg()),
        "rostra": f"{VERSION}{_commit()}",
        "Consul": _version(("consul", "version"), path),
    }


def etcd_version(path: str) -> str:
    return _version(("etcd", "--version"), path)


def stolen_s() -> float:
    """The time for which the host of a virtual machine has run others on its cores, for one core."""
    return float(psutil.cpu_times().steal / (psutil.cpu_count() or 1))


def optimisation() -> str:
    """How this Python was optimised. Empty if it was built without profile-guided optimisation."""
    is_debians = "deb_system" in sysconfig.get_scheme_names() and sys.base_prefix == "/usr"
    return optimisation_of(sysconfig.get_config_vars(), is_debians=is_debians)


def optimisation_of(variables: Mapping[str, Any], *, is_debians: bool) -> str:
    """On Debian and Ubuntu, ``variables`` describe the shared library. Their program is a second build, which is optimised."""
    flags = " ".join(str(variables.get(name) or "") for name in ("CONFIG_ARGS", "PY_CORE_CFLAGS")).replace("'", " ").split()
    if variables.get("Py_DEBUG"):
        return ""
    if any(re.fullmatch(r"--enable-optimizations(=yes)?|-fprofile-(instr-)?use(=.*)?", flag) for flag in flags):
        return "with profile-guided optimisation"
    return "Debian's build, with profile-guided optimisation" if is_debians else ""


def _processor() -> str:
    try:
        found = re.search(r"^model name\s*: (.+)$", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    except OSError:
        found = None
    return found[1] if found else platform.machine()


def _commit() -> str:
    directory = Path(__file__).parent
    done = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=directory, capture_output=True, text=True, check=False)
    return f" ({done.stdout.strip()})" if done.returncode == 0 else ""


def _version(command: Sequence[str], path: str) -> str:
    """The first number that it says, or that it is not here."""
    try:
        done = subprocess.run(command, env={**os.environ, "PATH": path}, capture_output=True, text=True, timeout=LIMIT_S, check=False)
    except OSError, subprocess.TimeoutExpired:
        return NOT_HERE
    found = NUMBER.search(done.stdout + done.stderr)
    return found[0] if found else "here"
