"""Warns if an instance is registered with a loopback address, so that other machines can discover it but not reach it. uvicorn and gunicorn
listen on 127.0.0.1 by default."""

import asyncio
import logging
from ipaddress import ip_address
from typing import Final

from rostra.client import Service
from rostra.client.errors import ClientError
from rostra.client.http import Http, path_of

log = logging.getLogger("rostra.client.serving")

RETRY_S: Final = 10.0


async def warn_of_loopback(http: Http, service: Service) -> None:
    """Logs a warning if the service has a loopback address and the cluster extends beyond this machine.

    A cluster whose servers all have loopback addresses, such as that of ``rostra agent -dev``, is local. The list of servers is used
    because reading it needs no permission, unlike the agent's address. Waits until the list is not empty.
    """
    if not _is_loopback(service.address):
        return
    while not (servers := await _servers(http)):  # noqa: ASYNC110 - the list cannot be watched
        await asyncio.sleep(RETRY_S)
    if not all(map(_is_loopback, servers)):
        log.warning(
            "%s is registered with the address %s, at which other machines of the cluster cannot reach it. Make the server listen on "
            "0.0.0.0 (uvicorn --host, gunicorn --bind), or confirm the address with Service(%r, address=%r)",
            *(service.name, service.address) * 2,
        )


async def _servers(http: Http) -> list[str]:
    try:
        response = await http.request("GET", path_of("status", "peers"))
        return response.parsed(lambda peers: [peer.rpartition(":")[0].strip("[]") for peer in peers or ()])
    except ClientError:
        return []


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False
