"""Determines which forwarded or virtual addresses reach an admission port of this cluster, by probing them. It sends no secret.

The ``authority`` of the cluster secrets is the CA certificate against which the servers are verified.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from rostra.agent.admission.exchange import ShowAuthority, send_request
from rostra.agent.tls.connector import CertificateNames
from rostra.common.admission.cluster_file import ClusterFile
from rostra.common.net.client_tls import client_context
from rostra.errors import Unavailable


async def forwarded_addresses(addresses: Sequence[str], cluster: ClusterFile, server_count: int) -> list[str]:
    """Returns the addresses that present a server certificate from the cluster's current CA.

    A removed server, or the original of a restored cluster, can have the same CA. So if all ``server_count`` servers respond at
    ``cluster.servers``, the certificate must also be one of theirs.
    """
    found = await _certificates(addresses, cluster)
    if not found:
        return []
    own = await _certificates(cluster.servers, cluster)
    return [address for address, certificate in found.items() if len(own) < server_count or certificate in own.values()]


async def _certificates(addresses: Sequence[str], cluster: ClusterFile) -> dict[str, bytes]:
    """Returns the verified certificate at each address that has one."""
    context = client_context(authorities=cluster.cluster_secrets.authority)
    name = CertificateNames.of(cluster.datacenter, cluster.cluster_secrets.domain).server
    found: dict[str, bytes] = {}

    async def probe(address: str) -> None:
        def request(certificate: bytes) -> ShowAuthority:
            found[address] = certificate
            return ShowAuthority()

        with suppress(Unavailable):
            await send_request(address, context, name, request)

    await asyncio.gather(*map(probe, addresses))
    return found
