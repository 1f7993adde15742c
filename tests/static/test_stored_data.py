"""The fixtures of stored data, and the list of the code that reads its old forms (docs/design/versions.md#stored-data)."""

import re

from tests.process.deploy.previous import RELEASES, ROOT
from tests.process.stored import archives

PAGE = ROOT / "docs/design/versions.md"


def test_each_release_has_an_archive() -> None:
    """Write a missing one as tests/process/stored/fixtures/README.md describes."""
    assert set(archives.DIRECTORY.glob("*.tar.xz")) == set(map(archives.archive_of, RELEASES))


def test_the_list_names_only_code_and_tests_that_exist() -> None:
    text = PAGE.read_text()
    tests = re.findall(r"\[`(test_\w+)`\]\((\S+\.py)\)", text)
    modules = re.findall(r"(?:`(\w+)` in )?`([\w/]+\.py)`", text)
    assert tests
    assert modules
    assert [name for name, file in tests if f"def {name}(" not in (PAGE.parent / file).read_text()] == []
    assert [name for name, file in modules if name not in (ROOT / "services/rostra" / file).read_text()] == []
