"""Starts containers, and waits until DNS has their services."""

import sys
import time
from collections.abc import Callable
from pathlib import Path

import dns.exception
import dns.message
import dns.query

from tests.support.waiting import eventually

from .podman import LIMIT_S, Machine

ROSTRA = Path(sys.executable).with_name("rostra")


def serve(machine: Machine, port: int, *options: str) -> str:
    """Starts an instance of ``web`` that ignores its stop signal, and returns the ID of its container."""
    return machine.engine("run", "-d", f"-p{port}:80", "-lSERVICE_NAME=web", "--stop-timeout=1", *options, machine.busybox(), "httpd", "-f")


def in_dns(machine: Machine, name: str) -> list[int] | None:
    """Returns the ports of a service; None if the agent does not answer."""
    try:
        response = dns.query.tcp(dns.message.make_query(f"{name}.service.consul", "SRV"), machine.address, 5, 8600)
    except OSError, EOFError, dns.exception.Timeout:
        return None
    return sorted(each.port for records in response.answer for each in records)


def wait_for(what: str, condition: Callable[[], object]) -> None:
    """Prints how long it took, for a run with ``-s``."""
    started = time.monotonic()
    eventually(condition, LIMIT_S, what)
    print(f"{what}: {time.monotonic() - started:.2f} s")
