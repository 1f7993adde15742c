"""Runs the commands of docs/guides/use/spring.md, which build and start examples/spring."""

import shutil
from pathlib import Path

import pytest

from tests.interop.sdks.toolchains import BUILD_LIMIT_S, SMALL_JVM, maven_project, tool
from tests.process.pages.launch import LIMIT_S, ROOT, play

EXAMPLE = ROOT / "examples" / "spring"


@pytest.mark.timeout(BUILD_LIMIT_S + LIMIT_S)
def test_the_spring_guide_is_true(tmp_path):
    for command in ("java", "keytool", "curl"):
        tool(command)
    # The page has no network. An earlier build downloads the libraries, and the page then builds from clean sources.
    libraries = maven_project(EXAMPLE, "-Dmaven.repo.local=libraries") / "libraries"
    examples = tmp_path / "examples"
    shutil.copytree(EXAMPLE, examples / "spring", ignore=shutil.ignore_patterns("target"))
    variables = {"MAVEN_OPTS": f"-Duser.home={Path.home()} -Dmaven.repo.local={libraries}", "JAVA_TOOL_OPTIONS": " ".join(SMALL_JVM)}
    try:
        play(ROOT / "docs/guides/use/spring.md", tmp_path, examples=examples, variables=variables)
    except pytest.skip.Exception as reason:
        pytest.fail(str(reason))
