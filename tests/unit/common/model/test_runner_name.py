"""Only the name that policies reserve makes a runner."""

from __future__ import annotations

from rostra.common.model.catalog import Node, Service, ServiceInstance
from rostra.common.model.runners import RUNNER_SERVICE, passing_runners


def test_the_name_in_another_case_gets_no_share() -> None:
    names = {"runner": RUNNER_SERVICE, "job": RUNNER_SERVICE.title()}
    instances = [ServiceInstance(Node(node, "10.0.0.1"), Service(name, name), ()) for node, name in names.items()]
    assert passing_runners(instances) == {"": ["runner"]}
