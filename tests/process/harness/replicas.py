"""A replica of DNS, of the gateway or of both: one process that has only the addresses of servers."""

from pathlib import Path

from tests.support.ports import Ports

from .deployment import Deployment


class Replica(Deployment):
    """``servers`` are deployments, or the text of ``-servers``. ``start`` returns when the replica says that it is ready. ``node`` is only
    the beginning of its name. Its one process is ``only``, and has the name ``replica``."""

    def __init__(
        self, directory: Path, servers: str | list[Deployment], *flags: str, roles: str = "dns,gateway", node: str = "edge"
    ) -> None:
        ports = Ports.free()
        if not isinstance(servers, str):
            servers = ",".join(f"{server.address}:{server.ports.server}" for server in servers)
        command = ["agent", f"-roles={roles}"] if "," in roles else [roles]
        command += [f"-servers={servers}", f"-node={node}", *ports.flags("http", "dns", "grpc"), *flags]
        super().__init__(directory, node, ports, {"replica": command})

    def _is_ready(self) -> bool:
        self.assert_running_or_say_why()
        return self.is_ready("replica")
