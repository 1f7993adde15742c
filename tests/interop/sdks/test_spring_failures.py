"""The scenes of ``benchmarks/spring_failures.py``, once against rostra. The benchmark itself measures the times."""

import importlib
import sys
from pathlib import Path

from tests.support.ports import free_port

BENCHMARKS = Path(__file__).parents[3] / "benchmarks"
RAFT_MULTIPLIER = 3
"""As in the other harnesses: a leader survives a busy machine, and an election ends within the hold time."""


def test_calls_recover_from_each_fault_and_none_fails_needlessly(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(BENCHMARKS)
    page, clusters, applications, scenes = (
        importlib.import_module(f"spring_{name}") for name in ("page", "cluster", "applications", "scenes")
    )
    contender = page.Contender(page.VERSIONS[0], page.OURS, page.CLIENT_AGENT)
    class_path = applications.build(contender.version)
    network = "127.{}.{}".format(*divmod(free_port(), 256))

    with clusters.running_cluster([sys.executable, "-m", "rostra"], contender.layout, tmp_path / "c", network, RAFT_MULTIPLIER) as cluster:
        token = cluster.create_token()
        with applications.applications(class_path, cluster.agent.host, token, tmp_path / "applications") as (caller, *instances):
            # A scene ends only when calls succeed again, and the agent lists exactly the instances in service.
            played = list(scenes.Stage(contender, cluster, caller, instances, token).play_round(phase=0.0))

    failed_calls = {trial.scene: trial.failed_calls for trial, _ in played}
    assert list(failed_calls) == list(page.SCENES)
    assert failed_calls[page.INSTANCE_DRAINED] == failed_calls[page.LEADER_KILLED] == 0, played
    assert failed_calls[page.AGENT_RESTARTED] > 0, "the benchmark must notice a failed call"
