"""The wide benchmark, with its smallest catalog and one sample of each row."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

WIDE = (sys.executable, Path(__file__).parents[2] / "benchmarks/wide.py")


def results_of(directory, *options):
    command = [*WIDE, "-sizes", "10", "-rounds", "1", "-seconds", "0", "-json", directory / "run.json", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as benchmark:
        try:
            output, _ = benchmark.communicate()
        finally:
            benchmark.terminate()  # After a timeout, SIGKILL would leave its agents running.
    assert benchmark.returncode == 0, output
    results = json.loads((directory / "run.json").read_text())["results"]
    assert [result for result in results if "error" in result or "ours_us" not in result] == []
    return results


@pytest.mark.interop("consul")
@pytest.mark.timeout(600)
def test_every_row_gets_the_right_response(tmp_path):
    results = results_of(tmp_path, "-layouts", "five", "-modes", "flood", "-acl", "on", "secure")
    listed = subprocess.run([*WIDE, "-list"], capture_output=True, text=True, check=True).stdout.splitlines()
    assert {result["name"] for result in results} == set(listed)
    assert {result["kind"] for result in results if "consul_us" in result} == {"http", "dns", "grpc", "python", "command"}


@pytest.mark.interop("consul")
@pytest.mark.timeout(200)
def test_rows_are_polled_through_a_client_agent_and_have_their_baseline(tmp_path):
    only = "GET /v1/agent/checks|A .node.node|GetKeys|Keys.put"
    results = results_of(tmp_path, "-layouts", "one", "-modes", "polled", "-acl", "off", "-client", "-only", only)
    assert [result["kind"] for result in results if "consul_us" in result] == ["http", "dns", "grpc", "python"]
