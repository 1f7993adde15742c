"""Separate processes take over the data directory of a real Consul, and Consul starts on it again."""

from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.consul import agent_command, running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

from ...process.harness.http import Api
from ...process.harness.program import prepared_rostra
from ...process.harness.running import Running

pytestmark = [pytest.mark.interop("consul"), pytest.mark.process]

HOST = "127.48.1.1"
LIMIT_S = 60.0


def register(api: Api, name: str) -> None:
    checks = [{"CheckID": f"{name}-beat", "TTL": "1h"}, {"CheckID": f"{name}-run", "TCP": f"{HOST}:1", "Interval": "1h"}]
    api.put("/v1/agent/service/register", {"Name": name, "Tags": ["a"], "Port": 80, "Checks": checks}).raise_for_status()
    api.put(f"/v1/agent/check/warn/{name}-beat?note=slow").raise_for_status()


def registered(api: Api) -> tuple[object, ...]:
    services, checks = (api.get(f"/v1/agent/{what}").raise_for_status().json() for what in ("services", "checks"))
    return (
        api.get("/v1/agent/self").json()["Config"]["NodeID"],
        {name: (each["Tags"], each["Port"]) for name, each in services.items()},
        {name: (each["Status"], each["Type"], each["Notes"], each["ServiceID"]) for name, each in checks.items()},
    )


def test_separate_processes_take_the_directory_over_and_consul_gets_it_back(tmp_path_factory: pytest.TempPathFactory) -> None:
    directory, rostra, ports = tmp_path_factory.mktemp("f"), prepared_rostra(), Ports.free(HOST)
    data = directory / "data"
    flags = ("-server", "-bootstrap", f"-data-dir={data}", "-hcl=performance { raft_multiplier = 1 }")
    own = agent_command(*flags, "-hcl=raft_first_index = 1000000", node="n1", host=HOST, ports=ports, program=())[1:]

    def consuls_files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in data.rglob("*") if path.is_file() and "rostra-data" not in path.parts}

    with running_consul(*flags, host=HOST, ports=ports) as consul, closing(Api(consul.http_address)) as api:
        register(api, "old")
        api.put("/v1/agent/maintenance?enable=true&reason=why").raise_for_status()
        on_consul = registered(api)
        assert "a Consul agent is running on" in rostra.run(directory, "agent", *own).stderr
    before = consuls_files()

    with ExitStack() as running, closing(Api(consul.http_address)) as api:
        processes = [Running(rostra, directory, [role, *own]) for role in ("local", "gateway", "catalog", "consensus", "gossip")]
        for process in processes:
            running.callback(process.kill)
        assert eventually(lambda: registered(api), LIMIT_S) == on_consul
        assert sum(process.output.count("imported Consul's data directory") for process in processes) == 1
        api.put("/v1/agent/service/deregister/old").raise_for_status()
        register(api, "new")
        on_rostra = registered(api)
    assert consuls_files() == before

    assert "1 services and 3 checks" in rostra.run(directory, "move", "back", str(data)).stdout
    with running_consul(*flags, host=HOST, ports=ports) as consul, closing(Api(consul.http_address)) as api:
        assert registered(api) == on_rostra
        api.put("/v1/agent/service/deregister/new").raise_for_status()
        assert list((data / "services").iterdir()) == []
