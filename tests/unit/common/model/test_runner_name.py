"""Only the name that policies reserve makes a runner."""

from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceInstance
from rostra.common.model.runners import RUNNER_SERVICE, passing_runners

OWN = Check("", "service:rostra-external-checks", "Runner", HealthStatus.PASSING)
"""As the runners of every version register it."""


def test_the_name_in_another_case_gets_no_share() -> None:
    names = {"runner": RUNNER_SERVICE, "job": RUNNER_SERVICE.title()}
    instances = [ServiceInstance(Node(node, "10.0.0.1"), Service(name, name), (OWN,)) for node, name in names.items()]
    assert passing_runners(instances) == {"": ["runner"]}


def test_a_service_that_only_has_the_name_gets_no_share() -> None:
    usual = Check("", OWN.check_id, f"Service '{RUNNER_SERVICE}' check", HealthStatus.PASSING)
    service = Service(RUNNER_SERVICE, RUNNER_SERVICE)
    assert passing_runners(ServiceInstance(Node("job", ""), service, checks) for checks in [(), (usual,)]) == {}
