"""A client that restarts keeps its instances and locks. One that leaves does not."""

import signal
import socket
from collections.abc import Iterator, Sequence

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import TRUSTING
from tests.process.harness.machines import Site, site_in
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_in(tmp_path_factory.mktemp("restarts"), TRUSTING) as started:
        started.first("server")
        yield started


@pytest.mark.parametrize(("name", "roles"), [("one", ["agent"]), ("four", ["gossip", "local", "dns", "gateway"])], ids=["agent", "roles"])
def test_sigusr2_keeps_what_leaving_gives_up(site: Site, name: str, roles: Sequence[str]) -> None:
    server = site.machines[0]
    client = site.machine(name).start(f"-invite={server.invite()}", "-hcl=leave_on_terminate = true", roles=roles).serves()

    def register(service: str, **fields: object) -> None:
        eventually(lambda: client.api.put("/v1/agent/service/register", {"Name": service, **fields}).is_success, SOON_S)
        eventually(lambda: server.dns.addresses(f"{service}.service.consul") == [client.host], SOON_S, f"{service} is in DNS")

    def seen() -> tuple[str | None, Sequence[str]]:
        return server.api.get(f"/v1/kv/{name}").json()[0].get("Session"), server.dns.addresses(f"{name}.service.consul")

    with socket.create_server((client.host, 0)) as listener:
        for interval in ("1s", "10000h"):  # it passes, and then has no further run that could hide a lost status
            register(name, Check={"CheckID": "port", "TCP": f"{client.host}:{listener.getsockname()[1]}", "Interval": interval})
    session = client.api.put("/v1/session/create", {"Checks": ["serfHealth", "port"]}).json()["ID"]
    assert client.api.put(f"/v1/kv/{name}?acquire={session}").json()

    client.stop(signal.SIGUSR2).start(roles=roles)
    register(f"{name}-later")  # so the new process has synced
    assert seen() == (session, [client.host])

    if len(roles) == 1:
        client.stop(signal.SIGTERM)
    else:
        client.cli("leave")
        assert {process.wait(SOON_S) for process in client.processes} == {0}
    eventually(lambda: seen() == (None, []), SOON_S, "the lock and the instance are gone")
    client.start(roles=roles)
    assert eventually(lambda: client.api.get("/v1/agent/checks").json()["port"], SOON_S)["Status"] == "critical"
    client.kill()
