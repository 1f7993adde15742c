"""The benchmark of the large size, with a five-hundredth of its data."""

import json
import runpy
import subprocess
import sys
from pathlib import Path

import pytest

REPORT = Path(__file__).parents[2] / "benchmarks/report.py"


@pytest.mark.interop("consul")
@pytest.mark.timeout(300)
def test_every_step_runs_and_every_list_is_answered(tmp_path: Path) -> None:
    """Elections and slow requests are not judged here: with ``raft_multiplier = 1``, a busy machine causes them."""
    options = ["-parts", "large", "-scale", "0.002", "-editable", "-network", "127.31.1", "-out", str(tmp_path)]
    with subprocess.Popen([sys.executable, REPORT, *options], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as report:
        try:
            output, _ = report.communicate()
        finally:
            report.terminate()  # After a timeout, SIGKILL would leave its agents running.
    part = json.loads((tmp_path / "docs/benchmarks/samples.json").read_text())["large data set"]
    assert part["problems"] == {}, output
    assert "not measured" not in (tmp_path / "docs/benchmarks/README.md").read_text().partition("## Large data set")[2]
    rows = {row["name"]: row for row in part["rows"]}
    assert rows["failed list requests"]["ours"] == rows["failed list requests"]["peers"] == [0], output
    assert all(row["turn_ms"] > 0 for name, row in rows.items() if name.startswith("`/v1/"))
    assert rows["three servers: small requests sent"]["ours"][0] >= 12
    failure_counts = runpy.run_path(str(REPORT.with_name("row_names.py")))["FAILURE_COUNTS"]
    assert report.returncode == (sum(rows[name]["ours"][0] for name in failure_counts) > 0)
