"""Docker health check: probes the container's process at the address that its command line or ROSTRA_METRICS_ADDR sets for
metrics and health. A process without that address is considered healthy while it runs.

It runs every 10 s in each container, and imports are most of its cost. So it uses a bare socket.
"""

import os
import socket
import sys
from collections.abc import Mapping, Sequence

TIMEOUT_S = 2


def address(command: Sequence[str], environ: Mapping[str, str]) -> str:
    """Returns the address to probe, or an empty string if there is none."""
    found = environ.get("ROSTRA_METRICS_ADDR", "")
    for word, following in zip(command, [*command[1:], ""], strict=True):
        name, equals, value = word.partition("=")
        if name in ("-metrics-addr", "--metrics-addr"):
            found = value if equals else following
    return found


def problem(asked: str, timeout_s: float) -> str:
    """Returns why the process at ``HOST:PORT`` is not alive; empty if it is."""
    host, _, port = asked.rpartition(":")
    try:
        with socket.create_connection((host.strip("[]") or None, int(port)), timeout_s) as connection, connection.makefile("rb") as answer:
            connection.sendall(f"GET /health/live HTTP/1.1\r\nHost: {asked}\r\nConnection: close\r\n\r\n".encode())
            status = answer.readline(200).decode(errors="replace").strip()
    except (OSError, ValueError) as error:
        return f"{asked}: {error}"
    return "" if status.split()[1:2] == ["200"] else f"{asked}: {status or 'no response'}"


def _read(path: str) -> str:
    try:
        with open(path, errors="replace") as file:
            return file.read()
    except OSError:  # the process has exited
        return ""


def main() -> int:
    pids = [*_read("/proc/1/task/1/children").split(), "1"]  # an agent that a shell has started is a child of the entry point
    asked = address("".join(_read(f"/proc/{pid}/cmdline") for pid in pids).split("\0"), os.environ)
    if asked and (reason := problem(asked, TIMEOUT_S)):
        print(reason)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
