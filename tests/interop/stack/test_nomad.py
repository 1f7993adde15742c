"""Nomad runs a job on rostra: services, checks, templates and canaries. With access control, its workloads log in for their tokens."""

import re
from collections.abc import Mapping, Sequence
from contextlib import closing

import pytest

from tests.support.waiting import eventually

from ...process.harness.http import Api, Json
from .agent import DNS, agent_for, with_and_without_acl
from .isolation import isolated
from .programs import LIMIT_S, WEB_JOB, Nomad

pytestmark = pytest.mark.process

OUTSIDE_JOB = """
job "db" {
  group "db" {
    service {
      name    = "db"
      address = "https://db.example:443"
      meta { team = "shop" }
      tagged_addresses { wan = "192.0.2.1" }
      weights { passing = 5 }
    }
    task "wait" {
      driver = "raw_exec"
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
    }
  }
}
"""
"""Nomad registers a service again whenever the agent shows it differently from how it was written."""


@with_and_without_acl
@isolated
def test_a_job_from_its_start_to_its_end(has_acl: bool) -> None:
    with agent_for("nomad", has_acl) as (api, token), Nomad(token, identities=has_acl) as nomad:
        api.put("/v1/kv/colour", "red").raise_for_status()
        nomad.start()
        if has_acl:
            nomad.set_up_identities(api.token)
        check_attributes(nomad, is_server=not has_acl)

        nomad.run(OUTSIDE_JOB)
        eventually(lambda: instances(api, "db") and nomad.allocations("db"), LIMIT_S, "the first job runs")
        before = eventually(lambda: registrations(nomad), LIMIT_S, "Nomad has counted the first service")
        nomad.run()
        # Count before the task is healthy: on a busy machine, Nomad may restart it first, which registers it again.
        eventually(lambda: api.get("/v1/health/checks/web").json(), LIMIT_S, "the check is registered")
        eventually(lambda: registrations(nomad) > before, LIMIT_S, "Nomad has received the response, and counted it")
        assert registrations(nomad) == before + 1, "only the new service is registered"
        (first,) = wait_for(api, ["live"])
        nomad.call("DELETE", "/v1/job/db")
        assert DNS.addresses("web.service.consul") == ["127.0.0.1"]
        assert page_of(first) == '"red"'
        api.put("/v1/kv/colour", "blue").raise_for_status()
        eventually(lambda: page_of(first) == '"blue"', LIMIT_S, "the template follows the key")
        if has_acl:
            eventually(lambda: sorted(map(granted, logins(api))) == [["nomad-default-tasks"], ["web"]], LIMIT_S, "task and service log in")

        check_restart(api, nomad)
        check_canary(api, nomad, first)
        eventually(lambda: all(instances(api, name) for name in ("nomad", "nomad-client")), LIMIT_S, "Nomad itself is healthy")

        nomad.call("DELETE", "/v1/job/web")
        eventually(lambda: not api.get("/v1/catalog/service/web").json(), LIMIT_S, "the service is gone")
        if has_acl:
            eventually(lambda: not logins(api), LIMIT_S, "the workloads have logged out")
        warnings = [line for line in nomad.log.read_text().splitlines() if "consul" in line.lower() and "[WARN]" in line]
        assert not warnings, "\n".join(warnings)


def check_attributes(nomad: Nomad, *, is_server: bool) -> None:
    (node,) = nomad.call("GET", "/v1/nodes")
    attributes = nomad.call("GET", f"/v1/node/{node['ID']}")["Attributes"]
    expected = {"datacenter": "dc1", "server": str(is_server).lower(), "dns.port": "8600", "sku": "oss"}
    assert {name: attributes.get(f"consul.{name}") for name in expected} == expected
    assert {"consul.version", "consul.connect", "consul.grpc"} <= attributes.keys()


def check_restart(api: Api, nomad: Nomad) -> None:
    """Without its page, the task fails its check. Nomad restarts it, and the new task gets the page again."""
    (allocation,) = nomad.allocations()
    (nomad.directory / "data/alloc" / allocation["ID"] / "web/local/index.html").unlink()
    eventually(lambda: nomad.allocations()[0]["TaskStates"]["web"]["Restarts"], LIMIT_S, "the task is restarted")
    api.put("/v1/kv/colour", "green").raise_for_status()
    wait_for(api, ["live"])


def check_canary(api: Api, nomad: Nomad, first: Json) -> None:
    nomad.run(WEB_JOB.replace('group "web" {', 'group "web" {\nmeta { release = "2" }'))
    canary, live = wait_for(api, ["canary", "live"])
    assert live["ID"] == first["ID"]
    deployment = nomad.call("GET", "/v1/job/web/deployment")["ID"]
    promotion = {"DeploymentID": deployment, "All": True}
    eventually(lambda: nomad.call("POST", f"/v1/deployment/promote/{deployment}", promotion), LIMIT_S, "Nomad sees a healthy canary")
    assert wait_for(api, ["live"])[0]["Port"] == canary["Port"]


def registrations(nomad: Nomad) -> int:
    metrics = nomad.http.get("/v1/metrics?format=prometheus").text
    return int(re.findall(r"(?m)^nomad_client_consul_service_registrations\S* (\d+)$", metrics)[0])


def instances(api: Api, name: str = "web") -> Sequence[Json]:
    """The healthy ones, in the order of their tags."""
    return sorted((entry["Service"] for entry in api.get(f"/v1/health/service/{name}?passing").json()), key=lambda each: each["Tags"])


def wait_for(api: Api, tags: Sequence[str]) -> Sequence[Json]:
    """Until there is one healthy instance for each tag, and no other."""

    def poll() -> Sequence[Json]:
        found = instances(api)
        assert [each["Tags"] for each in found] == [[tag] for tag in tags]
        return found

    return eventually(poll, LIMIT_S)


def page_of(instance: Json) -> str:
    with closing(Api(f"{instance['Address']}:{instance['Port']}")) as task:
        return task.get("/index.html").text


def logins(api: Api) -> Sequence[Json]:
    return list(api.get("/v1/acl/tokens?authmethod=nomad-workloads").json())


def granted(token: Mapping[str, Json]) -> list[str]:
    return [role["Name"] for role in token.get("Roles") or ()] + [each["ServiceName"] for each in token.get("ServiceIdentities") or ()]
