"""A real Consul 1.8.7 and a rostra agent that both refuse what no rule allows, with the same management token, node name and gossip key."""

import base64
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.support.consul import running_consul
from tests.support.ports import Ports

from ...process.harness.deployment import dev_agent

HOST: Final = "127.0.0.62"
NODE: Final = "willow"
ROOT: Final = "11111111-1111-1111-1111-111111111111"
GOSSIP_KEY: Final = base64.b64encode(bytes(range(32))).decode()
ACL: Final = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ master = "{ROOT}" agent = "{ROOT}" }} }}'


@contextmanager
def guarded_consul(directory: Path) -> Generator[tuple[str, Ports]]:
    """``consul agent -dev``: its host and ports. It needs no directory."""
    with running_consul("-dev", ACL, f"-encrypt={GOSSIP_KEY}", node=NODE, host=HOST, token=ROOT) as agent:
        yield HOST, agent.ports


@contextmanager
def guarded_rostra(directory: Path) -> Generator[tuple[str, Ports]]:
    """``rostra agent -dev``: its host and ports."""
    deployment = dev_agent(directory, ACL, f'-hcl=acl {{ tokens {{ dns = "{ROOT}" }} }}', f"-encrypt={GOSSIP_KEY}", node=NODE, token=ROOT)
    try:
        deployment.start()
        yield deployment.http_address.partition(":")[0], deployment.ports
        deployment.assert_alive()
    finally:
        deployment.stop()
