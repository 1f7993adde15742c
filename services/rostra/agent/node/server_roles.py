"""RoleService and its client, with which the web console of any node lists a server's roles and their processes."""

from collections.abc import Callable, Sequence
from typing import Any

from rostra.common.model.addresses import reachable_ip
from rostra.common.model.identity import Identity
from rostra.common.model.processes import ProcessState, RoleProcess
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.channels import Connector
from rostra.errors import Unavailable
from rostra.v1 import processes_pb2, processes_pb2_grpc


class ServerRoles(processes_pb2_grpc.RoleServiceServicer):
    """Serves this node's roles, and fetches those of other servers. ``listed`` returns this node's processes, from memory.

    The server port's listener authorizes the caller.
    """

    def __init__(self, identity: Identity, listed: Callable[[], Sequence[processes_pb2.NodeProcess]]) -> None:
        self._identity = identity
        self._listed = listed

    async def ListRoles(self, request: processes_pb2.ListRolesRequest, context: Any) -> processes_pb2.ListRolesResponse:  # noqa: N802
        return self._response()

    async def fetch(self, connector: Connector, node: str, address: str) -> Sequence[RoleProcess]:
        """Returns the roles of the server ``node``, whose server port is at ``address``."""
        if self._identity.server and node == self._identity.name:
            response = self._response()
        else:
            async with connector.connect(address) as channel:
                response = await response_of(processes_pb2_grpc.RoleServiceStub(channel).ListRoles(processes_pb2.ListRolesRequest()))
        if response.node != node:
            raise Unavailable(f"{address} belongs to {response.node}, not to {node}")
        states = {state.value: state for state in ProcessState}
        return [
            RoleProcess(each.role, states.get(each.state, ProcessState.UNKNOWN), each.hostname, each.address, each.version, each.process)
            for each in response.roles
        ]

    def _response(self) -> processes_pb2.ListRolesResponse:
        response = processes_pb2.ListRolesResponse(node=self._identity.name)
        for process in self._listed():
            address = process.advertise_address or reachable_ip(process.address.rpartition(":")[0].strip("[]"))
            for role in process.roles:
                response.roles.add(
                    role=role, state=process.state, hostname=process.host, address=address, version=process.version, process=process.name
                )
        return response
