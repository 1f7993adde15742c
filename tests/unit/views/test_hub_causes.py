"""The error of a request that no catalog serves names the cause."""

import pytest

from rostra.common.model.consistency import Consistency
from rostra.errors import NoLeader, NotConnected
from rostra.views.failover.causes import FailureCauses
from tests.support.waiting import until

from .conftest import World
from .fake_catalog import service_topic

WEB = service_topic("web")


async def test_a_catalog_that_is_dead_is_no_missing_leader(world: World) -> None:
    catalog = await world.add_catalog()
    hub = await world.add_hub()
    catalog.die()
    await until(lambda: not hub.stream.upstream)
    with pytest.raises(NoLeader, match=r"^rpc error getting client: no catalog answers this agent: "):
        await hub.read([WEB], Consistency.DEFAULT, timeout_s=0.05)


def test_servers_that_cannot_be_reached_do_not_hide_that_the_others_have_no_leader() -> None:
    causes = FailureCauses()
    causes.record("a:8300", NoLeader())
    causes.record("b:8300", NotConnected("b:8300", "Connection refused"))
    assert str(causes.error(["a:8300", "b:8300"])) == "No cluster leader"
    assert str(causes.error(["b:8300"])).endswith("no catalog answers this agent: b:8300 cannot be reached: Connection refused")


def test_no_client_sees_the_path_of_a_socket() -> None:
    causes, address = FailureCauses(), "unix:/var/lib/rostra/catalog.sock"
    causes.record(address, NotConnected(address, "Connection refused"))
    assert str(causes.error([address])).endswith(": the catalog role of this node cannot be reached: Connection refused")
