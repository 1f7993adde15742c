"""Proposes commands, and reads them from etcd."""

from typing import Any

from rostra.consensus.core.model import EntryKind

from .servers import Cluster, OneServer


async def propose(server: OneServer, *commands: str, **options: Any) -> list[Any]:
    return await server.consensus.propose([command.encode() for command in commands], **options)


def commands_in(cluster: Cluster) -> list[str]:
    return [command.decode() for batch in cluster.batches().values() if batch.kind == EntryKind.COMMAND for command in batch.commands]


async def propose_all(server: OneServer, count: int) -> None:
    for number in range(count):
        await propose(server, f"{server.name}{number}")
