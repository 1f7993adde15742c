"""A real Consul cluster with access control, under Vault, Nomad and programs that compete for locks, moves to rostra and back. The commands
are those of the guide."""

from collections.abc import Callable, Generator
from contextlib import ExitStack, closing, contextmanager

import pytest

from tests.support.waiting import eventually

from ...process.harness.http import Api
from ..stack.agent import DNS, allow_dns, token_for
from ..stack.isolation import isolated, own_directory
from ..stack.programs import AGENT, Nomad, Vault, recipe
from .contenders import RULES, Counters, consul_locks, counting
from .guide import Guide

LIMIT_S = 90.0
AGENTS = [f"127.0.0.{n}:8500" for n in (1, 2, 3, 4)]


@pytest.mark.timeout(900)
@isolated
def test_a_cluster_under_vault_and_nomad_moves_there_and_back(require: Callable[..., None]) -> None:
    require("consul", "flock")
    guide = Guide(own_directory())
    with ExitStack() as running:
        running.enter_context(logs_of_failures(guide))
        guide.follow(until="Prepare")
        wait_for_access_control(guide)
        api = running.enter_context(closing(Api(AGENT)))
        api.act_for(guide.run("echo $CONSUL_HTTP_TOKEN").strip())
        allow_dns(api)
        narrow = token_for(api, "locks", RULES)
        api.put("/v1/kv/locks/count", 0).raise_for_status()
        counters = running.enter_context(counting(narrow, AGENTS))
        holds = running.enter_context(consul_locks(narrow, AGENTS[:2], guide.directory))
        vault = running.enter_context(Vault(token_for(api, "vault", recipe("vault").rules)))
        nomad = running.enter_context(Nomad(token_for(api, "nomad", recipe("nomad").rules), identities=True))
        start_programs(vault, nomad, api.token)
        session = lock_bound_to_a_check(api)
        api.put("/v1/agent/service/maintenance/db?enable=true").raise_for_status()
        index = api.get("/v1/kv/greeting").json()[0]["ModifyIndex"]
        assert_all_works(vault, counters, narrow, {"consul": "one"})
        eventually(holds.read_text, LIMIT_S, "consul lock has held its lock")
        wait_for_first_runs(api, ["_service_maintenance:db"])

        guide.follow(until="Roll back to Consul")
        assert "RostraVersion" in api.get("/v1/agent/self").json()["Config"]
        assert_all_works(vault, counters, narrow, {"consul": "one", "rostra": "two"})
        assert api.get("/v1/kv/locks/bound").json()[0]["Session"] == session
        assert api.get("/v1/health/service/db?passing").json() == []
        assert api.get("/v1/kv/greeting").json()[0]["ModifyIndex"] == index
        api.put("/v1/agent/service/deregister/slow").raise_for_status()
        eventually(lambda: "Session" not in api.get("/v1/kv/locks/bound").json()[0], LIMIT_S, "the session ends with its check")
        api.put("/v1/agent/service/maintenance/db?enable=false").raise_for_status()
        api.put("/v1/agent/service/register", {"Name": "new", "Check": {"TTL": "1h"}}).raise_for_status()
        api.put("/v1/agent/check/pass/service:new").raise_for_status()
        wait_for_first_runs(api, [])

        guide.follow()
        wait_for_access_control(guide)
        assert api.get("/v1/agent/self").json()["Config"]["Version"].startswith("1.8.")
        assert_all_works(vault, counters, narrow, {"consul": "one", "rostra": "two", "back": "three"})
        assert "slow" not in api.get("/v1/agent/services").json()
        assert api.get("/v1/agent/checks").json()["service:new"]["Status"] == "passing"
        assert [len(api.get(f"/v1/health/service/{name}?passing").json()) for name in ("db", "new")] == [1, 1]

    assert counters.double_holds == 0
    assert counters.written == list(range(1, len(counters.written) + 1))
    assert set(holds.read_text().split()) == {"alone"}
    print(*(shown for shown in guide.shown if "Equal:" in shown), f"{len(counters.written)} and {holds.read_text().count('alone')} holds")


def wait_for_access_control(guide: Guide) -> None:
    """Each agent of Consul 1.8 begins in a legacy mode, and leaves it some seconds after the election."""
    eventually(lambda: guide.run("consul members -detailed").count("acls=1") == len(AGENTS), LIMIT_S, "no agent is in legacy mode")


def wait_for_first_runs(api: Api, critical: list[str]) -> None:
    """A check that begins to pass during the pause would be a difference."""
    eventually(lambda: [each["CheckID"] for each in api.get("/v1/health/state/critical").json()] == critical, LIMIT_S, "the checks pass")


def start_programs(vault: Vault, nomad: Nomad, management: str) -> None:
    vault.start()
    vault.initialize()
    vault.unseal()
    nomad.start()
    nomad.set_up_identities(management)
    nomad.run()
    vault.wait_until_active()
    vault.call("POST", "/v1/sys/mounts/secret", {"type": "kv"})


def lock_bound_to_a_check(api: Api) -> str:
    """The check passes by its registration, and does not run while the test lasts. Returns the session."""
    check = {"TCP": AGENT, "Interval": "80000h", "Status": "passing"}
    api.put("/v1/agent/service/register", {"Name": "slow", "Check": check}).raise_for_status()
    session = eventually(lambda: api.put("/v1/session/create", {"Checks": ["serfHealth", "service:slow"]}).json()["ID"], LIMIT_S)
    assert api.put(f"/v1/kv/locks/bound?acquire={session}").json()
    return str(session)


def assert_all_works(vault: Vault, counters: Counters, narrow: str, secrets: dict[str, str]) -> None:
    """Vault writes the last of ``secrets``, and reads all of them."""
    before = len(counters.written)
    eventually(lambda: len(counters.written) > before + 1, LIMIT_S, "the lock changes hands")
    eventually(vault.is_active, LIMIT_S, "Vault is active")
    name, value = list(secrets.items())[-1]
    vault.call("PUT", f"/v1/secret/{name}", {"value": value})
    assert {name: vault.call("GET", f"/v1/secret/{name}")["data"]["value"] for name in secrets} == secrets
    eventually(lambda: DNS.addresses("web.service.consul") == ["127.0.0.1"], LIMIT_S, "the job's service is in DNS")
    eventually(lambda: DNS.addresses("active.vault.service.consul") == [vault.host], LIMIT_S, "Vault is in DNS")
    with closing(Api(AGENT)) as api:
        api.act_for(narrow)
        assert [api.put(f"/v1/kv/{key}", 1).status_code for key in ("locks/own", "other")] == [200, 403]


@contextmanager
def logs_of_failures(guide: Guide) -> Generator[None]:
    try:
        yield
    except BaseException as error:
        for log in sorted(guide.directory.glob("?.log")):
            error.add_note(f"--- {log.name}\n{log.read_text(errors='replace')[-4000:]}")
        raise
