"""RabbitMQ's nodes find each other on a secure cluster, with the token and the settings of ``rostra grant``."""

import pytest

from tests.support.waiting import eventually

from .agent import DNS, cluster_of_init
from .isolation import isolated
from .programs import LIMIT_S, RabbitMQ

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]


@isolated
def test_two_nodes_that_start_together_form_one_cluster() -> None:
    with cluster_of_init() as cluster, RabbitMQ(2) as first, RabbitMQ(3) as second:

        def logs() -> str:
            return first.log.read_text() + second.log.read_text()

        settings = cluster.grant("rabbitmq", "-for=queue").settings
        first.start(settings)
        second.start(settings)
        eventually(lambda: logs().count("Server startup complete") == 2, 3 * LIMIT_S, "both have started")
        joined = [f"rabbit on node {each.name}@localhost up" for each in (first, second)]
        eventually(lambda: any(line in logs() for line in joined), LIMIT_S, "one has joined the other")
        eventually(lambda: sorted(DNS.addresses("queue.service.consul")) == [first.host, second.host], LIMIT_S, "both are healthy")
        (lock,) = cluster.client.api.get("/v1/kv/rabbitmq/?recurse").json()
        assert lock["LockIndex"] > 0
        assert "Session" not in lock
