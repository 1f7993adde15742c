"""The advice that follows an error or a revocation."""

import sys
from pathlib import Path

import pytest

from rostra.cli.http_api import NO_TOKEN_HINT

from .conftest import FakeAgent, Rostra

DENIED = "Permission denied: token with AccessorID '00000000-0000-0000-0000-000000000002' lacks permission 'key:read'"
EXPORT = "rostra secrets export DIR"


@pytest.mark.parametrize(
    ("command", "route"),
    [
        ("kv get a", "GET /v1/kv/a"),
        ("kv put a b", "PUT /v1/kv/a"),
        ("maint -enable", "PUT /v1/agent/maintenance"),
        ("services register -name=web", "PUT /v1/agent/service/register"),
        ("snapshot save a.snap", "GET /v1/snapshot"),
        ("operator autopilot set-config -min-quorum=3", "GET /v1/operator/autopilot/configuration"),
    ],
)
def test_a_denial_says_that_no_token_was_given(rostra: Rostra, agent: FakeAgent, monkeypatch, tmp_path, command: str, route: str) -> None:
    monkeypatch.chdir(tmp_path)
    agent.responses[route] = (403, DENIED)
    error, hint = rostra(*command.split()).err.splitlines()
    assert (error.endswith(f"403 ({DENIED})"), hint) == (True, NO_TOKEN_HINT)
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "t")
    assert rostra(*command.split()).err == f"{error}\n"


@pytest.mark.parametrize(
    ("command", "suggests_stale"),
    [("kv get a", True), ("kv get -stale a", False), ("kv put a b", False), ("operator raft list-peers", True)],
)
def test_no_leader_has_a_next_step_on_a_terminal(rostra: Rostra, agent: FakeAgent, monkeypatch, command: str, suggests_stale: bool) -> None:
    agent.responses = dict.fromkeys(("GET /v1/kv/a", "PUT /v1/kv/a", "GET /v1/operator/raft/configuration"), (500, "No cluster leader"))
    assert rostra(*command.split()).err.endswith("(No cluster leader)\n")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    _, hint = rostra(*command.split()).err.splitlines()
    assert ("rostra status" in hint, "-stale" in hint) == (True, suggests_stale)


@pytest.mark.parametrize("command", ["changes", "explain web"])
def test_hidden_results_say_that_no_token_was_given(rostra: Rostra, agent: FakeAgent, monkeypatch, command: str) -> None:
    page = {"rows": [], "next": "", "hidden": ["node"], "now_ms": 10**12, "reaches_ms": 0, "index": 1}
    agent.responses = {"GET /v1/console/changes": page, "GET /v1/console/instances": page}
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    assert NO_TOKEN_HINT in rostra(*command.split()).err
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", "t")
    assert NO_TOKEN_HINT not in rostra(*command.split()).err


def test_maintenance_of_an_unknown_service_suggests_the_node_flag(rostra: Rostra, agent: FakeAgent, monkeypatch) -> None:
    agent.responses["PUT /v1/agent/service/maintenance/web"] = (404, 'No service registered with ID "web"')
    assert len(rostra("maint", "-enable", "-service=web").err.splitlines()) == 1, "a script gets only Consul's line"
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    error, hint = rostra("maint", "-enable", "-service=web").err.splitlines()
    assert (error.endswith('404 (No service registered with ID "web")'), "-node NAME" in hint) == (True, True)


@pytest.mark.parametrize(
    ("invitations", "advises"),
    [
        ([{"ID": "i", "Server": False}, {"ID": "other", "Server": False, "Link": True}], True),
        ([{"ID": "i", "Server": False, "Link": True}], False),
        ((500, "No cluster leader"), True),
    ],
)
def test_revoking_an_invitation_advises_an_export_except_for_a_link(rostra: Rostra, agent: FakeAgent, invitations, advises: bool) -> None:
    agent.responses = {"GET /v1/acl/invitations": invitations, "DELETE /v1/acl/invitation/i": True}
    done = rostra("invite", "revoke", "i")
    assert (done.out, EXPORT in done.err) == ("Revoked the invitation\n", advises)


@pytest.mark.parametrize(("invitation", "is_revoked"), [("i", False), ("i", True), ("", False)])
def test_removing_a_node_advises_an_export(rostra: Rostra, agent: FakeAgent, invitation: str, is_revoked: bool) -> None:
    removal = {"WasAdmitted": True, "InvitationID": invitation, "InvitationRevoked": is_revoked, "Services": [], "Server": True}
    agent.responses = {"GET /v1/agent/self": {"Config": {"NodeName": "a"}}, "DELETE /v1/acl/node/b": removal, "GET /v1/acl/nodes": []}
    assert (EXPORT in rostra("node", "remove", "-keep-gossip-key", "b").out) == bool(invitation)


def test_init_advises_a_remote_backup_destination(rostra: Rostra, tmp_path: Path) -> None:
    assert "-backup-to" in rostra("init", str(tmp_path)).out
