"""Every command that README and documentation show is run, and shows what they say. See ``pages/page.py`` for how blocks are marked."""

import re
from pathlib import Path

import pytest

from .pages.launch import LIMIT_S, PLAYED_ELSEWHERE, ROOT, needs, play
from .pages.page import PARTS, blocks, pattern, steps

SCENES = Path(__file__).parent / "pages" / "scenes"
"""Pages that stage a cluster for the steps of a guide, so that the guide need not."""
PAGES = sorted((ROOT / "README.md", *(ROOT / "docs").rglob("*.md"), *SCENES.glob("*.md")))
TRANSLATED = {ROOT / "docs" / "tutorial.zh.md": ROOT / "docs" / "tutorial.md"}
PLAYED = [page for page in PAGES if page not in TRANSLATED and page.name not in PLAYED_ELSEWHERE and any(True for _ in steps(page))]
IN_CI = {ROOT / "README.md": [pytest.mark.ci], ROOT / "docs" / "tutorial.md": [pytest.mark.ci]}
COMMANDS = ("sh", "console", "bash")


def named(page: Path) -> str:
    return str(page.relative_to(ROOT))


@pytest.mark.process
@pytest.mark.timeout(LIMIT_S + 20)
@pytest.mark.parametrize("page", [pytest.param(page, marks=needs(steps(page)) + IN_CI.get(page, []), id=named(page)) for page in PLAYED])
def test_a_page_is_true(page: Path, tmp_path: Path) -> None:
    play(page, tmp_path)


@pytest.mark.ci
@pytest.mark.parametrize("name", ["recovery.md", "members.md", "secrets.md"])
def test_no_recipe_for_an_emergency_is_only_shown(name: str) -> None:
    page = ROOT / "docs" / "guides" / "operate" / name
    assert page in PLAYED
    assert [block.line for block in blocks(page) if block.mark is None or block.mark["kind"] == "only shown"] == []


@pytest.mark.ci
@pytest.mark.parametrize("parts", sorted(PARTS.glob("*.md")), ids=named)
def test_a_guide_plays_each_part_of_its_scene(parts: Path) -> None:
    [page] = (ROOT / "docs" / "guides").rglob(parts.name)
    assert re.findall(r"(?m)^<!-- scene: (.+) -->$", page.read_text()) == re.findall(r"(?m)^## (.+)$", parts.read_text())


@pytest.mark.ci
@pytest.mark.parametrize("page", TRANSLATED, ids=named)
def test_a_translation_gives_the_same_instructions(page: Path) -> None:
    def without_lines(page: Path) -> list[tuple[str, str, str]]:
        return [(step.kind, step.name, step.text) for step in steps(page)]

    assert without_lines(page) == without_lines(TRANSLATED[page])


@pytest.mark.ci
@pytest.mark.parametrize("page", [ROOT / "README.md", *(ROOT / "docs").glob("*.md"), *(ROOT / "docs" / "guides").rglob("*.md")], ids=named)
def test_every_command_of_a_page_is_marked(page: Path) -> None:
    """Run, or said why not. README's test command is run by .ci/run."""
    own = "<!-- test -->"
    unmarked = [
        block.line
        for block in blocks(page)
        if block.language in COMMANDS and block.mark is None and own not in page.read_text().splitlines()[block.line - 2]
    ]
    assert unmarked == [], f"{named(page)}: blocks without a mark"


@pytest.mark.ci
@pytest.mark.timeout(60)
def test_a_table_that_differs_in_its_last_row_is_refused_without_a_hang() -> None:
    expected = pattern("web  … UTC  …  alive\n" * 5)
    row = f"web  2026-01-01 UTC  -{' ' * 37}"
    assert expected.fullmatch(f"{row}alive\n" * 5)
    assert not expected.fullmatch(f"{row}alive\n" * 4 + f"{row}unverified\n")
