"""Token commands with the name of a grant, and ``rostra rotate token NAME``."""

from pathlib import Path

import pytest

OLD, NEW, OTHER = (f"{letter * 8}-0000-4000-8000-000000000000" for letter in "abc")


def token(accessor_id, **more):
    fields = {
        "Name": "shop",
        "SecretID": f"secret-{accessor_id[0]}",
        "Description": "",
        "Local": False,
        "CreateTime": "2027-01-01T00:00:00Z",
    }
    return {"AccessorID": accessor_id, **fields, **more}


@pytest.fixture(autouse=True)
def file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("shop.env").write_text(f"# To undo: rostra acl token delete -id {OLD}\nexport CONSUL_HTTP_TOKEN=secret-a\n")
    return Path("shop.env")


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("acl token read -name=shoe", 'No token has the name "shoe"'),
        ("acl explain -token-of=shoe GET /v1/kv/a", "none with that name"),
        ("acl token update -name=shop", OTHER),
        ("acl token delete -name=shop", "2 tokens have the name"),
        ("rotate token shoe", 'No token has the name "shoe"'),
        ("rotate token -finish", "require the NAME"),
        ("rotate token shop -keep-old", "-keep-old"),
        ("rotate token shop -finish -finish-in=1h", "both"),
        ("rotate token shop -finish-in=0s", "-finish-in"),
        ("rotate token shop -finish-in=soon", "-finish-in"),
        ("rotate token shop -file=.", "not a regular file"),
        ("rotate token solo", "There is no solo.env"),
        ("rotate token solo -file=shop.env", "is not that of solo"),
        ("rotate token hidden -file=new.env", "acl:write"),
    ],
)
def test_bad_input_changes_nothing(rostra, agent, file, line, words):
    before = file.read_text()
    others = [token(NEW, Name="solo"), token("d", Name="hidden", SecretID="<hidden>")]
    agent.responses = {"GET /v1/acl/tokens": [token(OLD), token(OTHER), *others]}
    done = rostra(*line.split())
    assert (done.code, words in done.err) == (1, True), done.err
    assert ({each.method for each in agent.requests} - {"GET"}, file.read_text()) == (set(), before)


def test_the_file_selects_among_tokens_with_one_name_and_gets_the_new_id(rostra, agent, file):
    agent.responses = {"GET /v1/acl/tokens": [token(OTHER), token(OLD)], "PUT /v1/acl/token": token(NEW, Replaces=OLD)}
    done = rostra("rotate", "token", "shop")
    assert (done.code, "secret-b" in done.out) == (0, False)
    assert file.read_text() == f"# To undo: rostra acl token delete -id {NEW}\nexport CONSUL_HTTP_TOKEN=secret-b\n"


@pytest.mark.parametrize(("before", "after", "warns"), [(0o600, 0o600, False), (0o640, 0o640, False), (0o644, 0o600, True)])
def test_the_group_keeps_its_access_to_the_file_but_other_users_do_not(rostra, agent, file, before, after, warns):
    agent.responses = {"GET /v1/acl/tokens": [token(OLD)], "PUT /v1/acl/token": token(NEW, Replaces=OLD)}
    file.chmod(before)
    done = rostra("rotate", "token", "shop")
    assert (done.code, file.stat().st_mode & 0o777, "only its owner" in done.err) == (0, after, warns)


def test_a_token_that_an_old_server_has_not_linked_is_deleted(rostra, agent, file):
    agent.responses = {"GET /v1/acl/tokens": [token(OLD)], "PUT /v1/acl/token": token(NEW), f"DELETE /v1/acl/token/{NEW}": True}
    assert "0.13" in rostra("rotate", "token", "shop").err
    assert (agent.requests[-1].method, "secret-a" in file.read_text()) == ("DELETE", True)


def test_a_deletion_comes_first_and_a_failed_query_is_unknown(rostra, agent):
    agent.responses = {f"DELETE /v1/acl/token/{OLD}": True, "GET /v1/catalog/datacenters": ["dc1"]}
    done = rostra("acl", "token", "delete", f"-id={OLD}")
    assert (done.code, done.out, agent.requests[0].method) == (0, f'Token "{OLD}" deleted successfully\n', "DELETE")
    assert ("unknown" in done.err, "was in use" in done.err) == (True, False)


def test_a_deletion_names_the_other_token_of_a_replacement(rostra, agent):
    uses = {"Uses": [], "Omitted": 0, "Replaced": False, "RelatedTokens": [OLD]}
    agent.responses = {f"DELETE /v1/acl/token/{NEW}": True, "GET /v1/catalog/datacenters": ["dc1"], f"GET /v1/acl/token-uses/{NEW}": uses}
    done = rostra("acl", "token", "delete", f"-id={NEW}")
    assert (done.code, done.err.endswith(f"rostra acl token delete -id {OLD}\n")) == (0, True)
