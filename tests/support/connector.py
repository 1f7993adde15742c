"""A ``rostra.common.rpc.channels.Connector`` for roles that run without an agent."""

from grpc import aio

from rostra.common.rpc.channels import connect


class PlainConnector:
    """Connects without TLS."""

    def connect(self, target: str) -> aio.Channel:
        return connect(target)
