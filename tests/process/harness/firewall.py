"""The kernel's stateful firewall on hosts of a ``Lan``. Its rules and settings exist only in their namespaces."""

import asyncio
import contextlib
import shutil
import subprocess
from collections.abc import AsyncGenerator, Collection
from typing import Final

from .lan import COMMAND_LIMIT_S, Host

RULES: Final = [f"{way} lo -p tcp -m conntrack --ctstate INVALID -j DROP" for way in ("INPUT ! -i", "OUTPUT ! -o")]


def reason_against() -> str:
    """Returns why hosts can have no firewall here, or nothing."""
    return "" if shutil.which("iptables") else "needs iptables on PATH"


@contextlib.asynccontextmanager
async def forgetting(hosts: Collection[Host], limit_s: int) -> AsyncGenerator[None]:
    """Drops, in silence, the packets of each TCP connection that was idle for ``limit_s``.

    Entering takes that long: the firewall learns the existing connections from their packets.
    """
    learn = [_setting("timeout_established", limit_s), _setting("be_liberal", 1)]
    await asyncio.to_thread(_run, hosts, *(f"iptables -w -A {rule}" for rule in RULES), *learn)
    try:
        await asyncio.sleep(limit_s)
        await asyncio.to_thread(_run, hosts, _setting("loose", 0))
        yield
    finally:
        await asyncio.to_thread(_run, hosts, *(f"iptables -w -D {rule}" for rule in RULES), _setting("loose", 1))


def _setting(name: str, value: int) -> str:
    return f"echo {value} >/proc/sys/net/netfilter/nf_conntrack_tcp_{name}"


def _run(hosts: Collection[Host], *commands: str) -> None:
    for host in hosts:
        subprocess.run(["ip", "netns", "exec", host.namespace, "sh", "-ec", "\n".join(commands)], check=True, timeout=COMMAND_LIMIT_S)
