"""Runs the commands of docs/guides/use/spring.md, which build and start examples/spring."""

import pytest

from tests.interop.sdks.toolchains import BUILD_LIMIT_S, play_with_examples, tool
from tests.process.pages.launch import LIMIT_S, ROOT


@pytest.mark.timeout(BUILD_LIMIT_S + LIMIT_S)
def test_the_spring_guide_is_true(tmp_path):
    for command in ("java", "keytool", "curl"):
        tool(command)
    play_with_examples(ROOT / "docs/guides/use/spring.md", tmp_path, ["spring"])
