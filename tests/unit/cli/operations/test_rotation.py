"""The order of the steps of ``rostra rotate all``."""

import copy

import pytest

from rostra.cli.operations.rotation import Step, plan, steps, unwanted
from rostra.errors import BadRequest, Conflict

ALL = [Step.REMOVE, Step.BACKUP_KEY, Step.TOKEN, Step.AUTHORITY, Step.GOSSIP_KEY]


def holder(kind, name, index=0):
    return {"Kind": kind, "Name": name, "Index": index, "Alive": True}


def cluster():
    holders = [holder("server", "a", 1), holder("server", "thief", 2), holder("client", "web", 3), holder("invitation", "i")]
    return {"Holders": holders, "WriteIndexes": [2, 3], "Fingerprints": ["0"], "BackupKey": "old", "Engine": "", "Open": False}


def grant(seen):
    seen["WriteIndexes"] = [seen["WriteIndexes"][-1], seen["WriteIndexes"][-1] + 1]


def run(seen, progress, meanwhile=lambda taken: None, stop_after=99):
    taken, remaining = [], steps(progress, copy.deepcopy(seen))
    step = next(remaining, None)
    while step is not None and len(taken) < stop_after:
        taken.append(step)
        meanwhile(taken)
        if step is Step.REMOVE:
            seen["Holders"] = [each for each in seen["Holders"] if each not in unwanted(progress, seen)]
        elif step is Step.BACKUP_KEY:
            progress.backup_key = seen["BackupKey"] = "new"
        elif step is Step.TOKEN:
            grant(seen)
            seen["TokenIndex"] = seen["WriteIndexes"][-1]
        elif step is Step.AUTHORITY:
            seen["Fingerprints"] = [seen["Fingerprints"][0] + "+"]
        try:
            step = remaining.send(copy.deepcopy(seen))
        except StopIteration:
            break
    return taken


@pytest.mark.parametrize("stop_after", range(6))
def test_an_interrupted_run_continues(stop_after):
    seen = cluster()
    progress = plan(seen, {"thief"}, None)
    taken = run(seen, progress, stop_after=stop_after)
    assert taken + run(seen, plan(seen, {"thief"}, None, progress)) == ALL
    assert [each["Name"] for each in seen["Holders"]] == ["a", "web"]


def test_a_further_stolen_name_begins_anew_although_that_node_is_removed_already():
    seen = cluster()
    progress = plan(seen, {"thief"}, None)
    run(seen, progress)
    assert run(seen, plan(seen, {"thief", "gone"}, None, progress)) == ALL[1:]


def test_a_token_that_came_and_went_beside_the_change_of_the_token_repeats_that_change():
    seen = cluster()
    assert run(seen, plan(seen, {"thief"}, None), lambda taken: len(taken) == 3 and grant(seen)) == [*ALL[:3], *ALL[2:]]


def test_a_machine_that_takes_a_kept_name_later_is_removed_and_all_is_repeated():
    seen = cluster()
    taken = run(seen, plan(seen, {"thief"}, None), lambda taken: len(taken) == 4 and seen["Holders"][1].update(Index=9))
    assert taken == [*ALL[:4], Step.REMOVE, *ALL[2:]]


def test_the_command_gives_up_if_grants_never_stop():
    seen = cluster()
    with pytest.raises(Conflict, match="keep appearing"):
        run(seen, plan(seen, {"thief"}, None), lambda taken: grant(seen))
    assert seen["Fingerprints"] == ["0"]


def test_a_plan_refuses_an_unknown_name_and_a_kept_server_that_is_off():
    seen = cluster()
    with pytest.raises(BadRequest, match="wbe is not a member"):
        plan(seen, (), {"a", "wbe"})
    seen["Holders"][0]["Alive"] = False
    with pytest.raises(Conflict, match="server a is not running"):
        plan(seen, {"thief"}, None)
