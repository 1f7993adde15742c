"""The generated steps are possible and complete, and each permitted loss is in the reference. These tests start no process."""

from pathlib import Path

import pytest

from .losses import Loss
from .plan import LAYOUTS, Action, State, Step, generate

pytestmark = pytest.mark.ci

REFERENCE = Path(__file__).parents[3] / "docs/reference"
SEEDS = range(100)


@pytest.mark.parametrize("loss", Loss, ids=lambda loss: loss.name)
def test_the_reference_states_each_permitted_loss(loss):
    assert loss.value.sentence in " ".join((REFERENCE / loss.value.page).read_text().split())


@pytest.mark.parametrize("name", LAYOUTS)
def test_each_sequence_is_possible_and_ends_with_a_whole_node(name):
    for seed in SEEDS:
        state = State(LAYOUTS[name])
        for step in generate(seed, state.layout):
            assert step.process in state.targets(step.action)
            assert Step.parse(str(step)) == step
            state = state.after(step)
        assert not state.down


@pytest.mark.parametrize("name", LAYOUTS)
def test_the_seeds_reach_each_action_on_each_process(name):
    layout = LAYOUTS[name]
    generated = {step for seed in SEEDS for step in generate(seed, layout)}
    assert generated >= {Step(action, process) for action in Action for process in State(layout).targets(action)}
