"""Runs the commands of docs/guides/use/application.md, while its Go and Spring applications call each other."""

import re
import subprocess

import pytest

from tests.interop.sdks.toolchains import BUILD_LIMIT_S, go_program, play_with_examples, tool
from tests.process.pages.launch import LIMIT_S, ROOT


@pytest.mark.timeout(2 * BUILD_LIMIT_S + LIMIT_S)
def test_no_call_fails_from_the_grant_to_the_recovery(tmp_path):
    for command in ("prometheus", "dig"):
        tool(command)
    go_program(ROOT / "examples" / "go_service")  # fills Go's caches, because the page has no network
    modules, builds = subprocess.check_output([tool("go"), "env", "GOMODCACHE", "GOCACHE"], text=True).splitlines()
    variables = {"GOMODCACHE": modules, "GOCACHE": builds, "GOPROXY": "off"}
    variables["SPRING_CLOUD_LOADBALANCER_RETRY_ENABLED"] = "false"  # a retry would hide a failed call

    play_with_examples(ROOT / "docs/guides/use/application.md", tmp_path, ["spring", "go_service"], variables)

    # Each call from stock to storefront contains one in the other direction, and fails with it.
    terminals = [path.read_text() for path in sorted((tmp_path / "logs").iterdir(), key=lambda path: int(path.name))]
    first, second = [text for text in terminals if "storefront responds" in text]
    print(first, second)
    for log in (first, second):
        assert re.search(r" [1-9]\d+ calls, 0 failed\n", log), log
        assert "query failed" not in log
    assert set(re.findall("responds: (.*)", first)) == {"Hello! In stock: 3 teapots"}
    assert "responds: Welcome! In stock: nothing" in second
