"""An application container that registers through the gateway replicas of a Compose file."""

import json

from rostra.version import VERSION

from .compose import curl
from .discovery import wait_for
from .podman import Machine

APPLICATION = """
import signal, socket
from rostra.client import Check, Service
from rostra.client.sync import Client

with socket.create_server(("", 8080)), Client(timeout=120) as client:
    check = Check(tcp=f"{socket.gethostbyname(socket.gethostname())}:8080", interval=2)
    client.agent.register(Service("web", port=8080, checks=[check]))
    signal.pause()
"""


def check_agentless_application(machine: Machine, network: str, gateway: str, token: str) -> None:
    """The container's address must reach the replicas, and a runner must notice when the container starts and exits."""

    def instances() -> list[tuple[str, str]]:
        found = json.loads(curl(machine, "/v1/health/service/web", "--fail", token=token))
        return [(each["Node"]["Address"], each["Checks"][0]["Status"]) for each in found]

    options = (f"--network={network}", f"--env=CONSUL_HTTP_ADDR={gateway}", f"--env=CONSUL_HTTP_TOKEN={token}", "--entrypoint=python")
    container = machine.engine("run", "--detach", *options, f"rostra:{VERSION}", "-c", APPLICATION)
    address = machine.engine("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container)
    wait_for("the application's check passes", lambda: instances() == [(address, "passing")])
    machine.engine("rm", "--force", "--volumes", container)
    wait_for("the application's check fails", lambda: instances() == [(address, "critical")])
