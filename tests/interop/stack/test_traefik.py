"""Traefik takes its routes from the catalog, which it watches, and from keys."""

import pytest

from tests.support.waiting import eventually

from .agent import agent_for, with_and_without_acl
from .isolation import isolated
from .programs import AGENT, LIMIT_S, Traefik
from .traefik import PATH, put_keys

pytestmark = pytest.mark.process


@with_and_without_acl
@isolated
def test_routes_follow_services_checks_and_keys(has_acl: bool) -> None:
    with agent_for("traefik", has_acl) as (api, token), Traefik(token) as traefik:

        def wait_for(host: str, status: int) -> None:
            eventually(lambda: traefik.ask(host, PATH).status_code == status, LIMIT_S, f"{host} gets {status}")

        put_keys(api, {"services/k/loadbalancer/servers/0/url": f"http://{AGENT}", "services/k/loadbalancer/passhostheader": "false"})
        put_keys(api, {"routers/k/service": "k", "routers/k/rule": "Host(`one`)"})
        traefik.start()
        wait_for("one", 200)
        put_keys(api, {"routers/k/rule": "Host(`two`)"})
        wait_for("two", 200)
        wait_for("one", 404)

        tags = ["traefik.enable=true", "traefik.http.services.web.loadbalancer.passhostheader=false"]
        service = {"Name": "web", "Address": "127.0.0.1", "Port": 8500, "Tags": tags, "Check": {"TTL": "10m", "Status": "passing"}}
        api.put("/v1/agent/service/register", service).raise_for_status()
        wait_for("web", 200)
        for change, status in (("check/fail/service:web", 404), ("check/pass/service:web", 200), ("service/deregister/web", 404)):
            api.put(f"/v1/agent/{change}").raise_for_status()
            wait_for("web", status)
