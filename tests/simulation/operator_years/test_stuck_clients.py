"""A change of secrets ends although a client does not follow, in a cluster with a virtual clock."""

import pytest

from .faults import closed_port, full_disk, old_epoch
from .site import Site
from .years import LESS_THAN_TWO_WAITS_S, Years, _token_in

SKIPPED = "These clients did not fetch the new secrets in time, and are treated as offline: c1."


@pytest.mark.parametrize(
    ("fault", "command"),
    [
        (full_disk, ("all", "-keep=s1,c1,c2", "-yes")),
        (closed_port, ("all", "-keep=s1,c1,c2", "-yes")),
        (old_epoch, ("all", "-keep=s1,c1,c2", "-yes")),
        (closed_port, ("authority",)),
        (closed_port, ("gossip-key",)),
    ],
)
def test_a_rotation_waits_once_for_a_stuck_client_and_names_it_and_the_client_returns_when_it_is_repaired(fault, command):
    with Site() as site:
        years = Years(site)
        for each in ("begin 1", "admit c2"):
            years.do(each)
        before = years._leader.state.access.cluster_secrets
        with pytest.MonkeyPatch.context() as patch:
            fault(patch, years.machines["c1"])
            directory, token = [years.secrets] if command[0] == "all" else [], _token_in(years.secrets / "admin.env")
            said = site.rostra("rotate", *command, *directory, token=token, patience_s=LESS_THAN_TWO_WAITS_S)
            after = years._leader.state.access.cluster_secrets
            assert (before.authority in after.trusted) == (command[0] == "gossip-key")
            assert (before.gossip_keys[0] in after.gossip_keys) == (command[0] == "authority")
            assert command[0] != "all" or SKIPPED in said
            site.sleep(30)
            assert SKIPPED in years._rostra("rotate", "status")
        years.finish()
        assert "treated as offline" not in years._rostra("rotate", "status")
