"""Runs the HAProxy and nginx files of the guide to separate hosts on 127.0.0.1:8500, with a real DNS server."""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Generator

import pytest

from tests.support.waiting import eventually

from ...process.harness.program import Program
from ...process.harness.running import Running
from ...process.pages.page import steps
from ..stack.isolation import ROOT, in_namespaces, own_directory

PROXIES = ("haproxy", "nginx")
URL = "http://127.0.0.1:8500"
GUIDE = ROOT / "docs/guides/operate/hosts.md"


def with_proxies[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    return in_namespaces(test, _require_programs)


def _require_programs() -> None:
    if missing := [name for name in (*PROXIES, "dnsmasq") if not shutil.which(name)]:
        report = pytest.fail if os.environ.get("REQUIRE_REAL_PEERS") else pytest.skip
        report(f"needs {', '.join(missing)}: tests/support/install-peers and .ci/install packages")


class NameServer:
    """Serves the name ``gateway``, and becomes the resolver of the test's namespaces."""

    def __init__(self) -> None:
        directory = own_directory()
        self._records = directory / "records"
        self._records.touch()
        options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/", f"--addn-hosts={self._records}"]
        self.process = Running(Program(["dnsmasq"]), directory, options)
        eventually(lambda: "read " in self.process.output, 30, "dnsmasq has started")
        settings = directory / "resolv.conf"
        settings.write_text("nameserver 127.0.0.1\n")
        subprocess.run(["mount", "--bind", settings, "/etc/resolv.conf"], check=True)

    def publish(self, *addresses: str) -> None:
        self._records.write_text("".join(f"{address} gateway\n" for address in addresses))
        self.process.send(signal.SIGHUP)


@contextlib.contextmanager
def balancer(proxy: str, *, timeout: str = "11m") -> Generator[NameServer]:
    """Starts the proxy before the name ``gateway`` exists. Adds the proxy's log to a failure."""
    names = NameServer()
    file = own_directory() / "proxy.conf"
    file.write_text(_configuration(proxy).replace("11m", timeout))
    arguments = ["-db", "-f", str(file)] if proxy == "haproxy" else ["-e", "stderr", "-p", str(file.parent), "-c", str(file)]
    process = Running(Program([proxy]), file.parent, arguments)
    try:
        yield names
    except BaseException as error:
        error.add_note(process.output[-3000:])
        raise
    finally:
        process.kill()
        names.process.kill()


def _configuration(proxy: str) -> str:
    files = {step.name: step.text for step in steps(GUIDE) if step.kind == "file"}
    if proxy == "haproxy":
        return files["haproxy.cfg"].replace("bind :8500", "bind 127.0.0.1:8500")
    site = files["rostra.conf"].replace("listen 8500", "listen 127.0.0.1:8500").replace("10.0.0.254", "127.0.0.1")
    paths = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    return f"daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {paths}\n{site} }}"
