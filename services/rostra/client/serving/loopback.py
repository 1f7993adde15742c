"""Keeps a loopback address out of a cluster that has other machines, where each caller would reach its own machine instead of the instance.
uvicorn and gunicorn listen on 127.0.0.1 by default."""

from ipaddress import ip_address

from rostra.client import Service
from rostra.client.errors import BadSetting, NotReachable
from rostra.client.http import Http, path_of


class LoopbackAddress(BadSetting):
    """The server listens only on an address that other machines of the cluster cannot reach."""


async def refuse_loopback(http: Http, service: Service, timeout: float) -> None:
    """Raises ``LoopbackAddress`` if the service has such an address and the cluster extends beyond this machine. Raises another
    ``ClientError`` if that is not known yet.

    A cluster whose servers all have loopback addresses, such as that of ``rostra agent -dev``, is local. The list of servers is used
    because reading it needs no permission, unlike the agent's address.
    """
    if not _is_loopback(service.address):
        return
    response = await http.request("GET", path_of("status", "peers"), timeout=timeout)
    servers = response.parsed(lambda peers: [peer.rpartition(":")[0].strip("[]") for peer in peers or ()])
    if not servers:
        raise NotReachable("the agent knows no servers yet")
    if not all(map(_is_loopback, servers)):
        raise LoopbackAddress(
            f"service.address: other machines of the cluster cannot reach {service.address}: make the server listen on 0.0.0.0 "
            f"(uvicorn --host, gunicorn --bind), or confirm the address with Service({service.name!r}, address={service.address!r})"
        )


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False
