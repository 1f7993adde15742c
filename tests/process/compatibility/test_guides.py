"""The commands of the release's manual, played against this version."""

from dataclasses import replace

import pytest

from ..deploy.previous import ROOT, NoHistory
from ..pages.launch import LIMIT_S, PLAYED_ELSEWHERE, needs, play
from ..pages.page import Step, pattern, steps
from .guides import as_page, released_steps, upgraded, upgrades, with_free_wording
from .release import MANUAL, files_in, released_tree

try:
    RELEASE = released_tree()
except NoHistory as reason:
    pytest.skip(str(reason), allow_module_level=True)  # the other files fail

IN_CI = "docs/guides/use/"
NAMES = [str(page.relative_to(RELEASE)) for page in files_in(RELEASE, *MANUAL) if page.name not in PLAYED_ELSEWHERE]
SCRIPTS = {name: script for name in NAMES if not name.endswith(".zh.md") and (script := released_steps(RELEASE, name))}


def case(name):
    return pytest.param(name, marks=needs(SCRIPTS[name]) + [pytest.mark.ci] * name.startswith(IN_CI))


@pytest.mark.process
@pytest.mark.timeout(LIMIT_S + 20)
@pytest.mark.parametrize("name", [case(name) for name in SCRIPTS])
def test_a_released_page_still_works(name, tmp_path):
    todays = list(steps(ROOT / name)) if (ROOT / name).exists() else []
    page = tmp_path / (ROOT / name).name
    page.write_text(as_page(with_free_wording(upgraded(SCRIPTS[name], upgrades()), todays)))
    play(page, tmp_path, examples=RELEASE / "examples")


@pytest.mark.ci
def test_ci_plays_some_pages_and_each_listed_replacement_applies():
    assert any(name.startswith(IN_CI) for name in SCRIPTS)
    everything = [step for script in SCRIPTS.values() for step in script]
    assert [each for each in upgrades() if upgraded(everything, [each]) == everything] == []


@pytest.mark.ci
def test_rewriting_a_page_loses_no_step(tmp_path):
    for script in SCRIPTS.values():
        (tmp_path / "page.md").write_text(as_page(script))
        assert [replace(step, line=0) for step in steps(tmp_path / "page.md")] == [replace(step, line=0) for step in script]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("todays_output", "shown", "passes"),
    [
        ("Registered service: web\n10.0.0.1\n", "Registered service: web\n10.0.0.1\n", True),
        ("Registered service: web\n10.0.0.1\n", "Added web.\n10.0.0.1\n", False),
        ("Added web.\n10.0.0.1\n", "Added web.\n10.0.0.1\nDone\n", True),
        ("Added web.\n10.0.0.2\n", "Added web.\n10.0.0.2\n", False),
    ],
)
def test_todays_page_can_change_the_wording_but_not_the_data(todays_output, shown, passes):
    def script(output):
        return [Step("try", 1, "command\n"), Step("expect", 2, output)]

    _, expected = with_free_wording(script("Registered service: web\n10.0.0.1\n"), script(todays_output))
    assert bool(pattern(expected.text).fullmatch(shown)) == passes


@pytest.mark.ci
@pytest.mark.parametrize(("phrase", "required"), [("Wrote shop.env", ""), ("SecretID", "SecretID"), ("Restored", "Restored")])
def test_a_phrase_is_required_if_it_is_data_or_still_on_todays_page(phrase, required):
    [step] = with_free_wording([Step("try", 1, "command\n", phrase)], [Step("try", 1, "command\n", "Restored")])
    assert step.name == required
