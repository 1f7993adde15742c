"""A replica's agent routes depend on the client's address, which is not part of the key of a last response."""

from unittest.mock import Mock

from rostra.gateway.api.agent.local import LocalEndpoints


def test_only_a_node_reuses_the_responses_about_its_services():
    def versioned(replica):
        return [route.path for route in LocalEndpoints(Mock(backends=Mock(replica=replica))).routes() if route.version]

    assert "/v1/agent/checks" in versioned(None)
    assert versioned(Mock()) == []
