"""The commands of access control: what they ask an agent, what they add to Consul's, and files as people save them. Their output is
compared with Consul's in ``tests/interop/cli/test_access_control.py``."""

import json
import os
import stat
from pathlib import Path

import pytest

from rostra.cli import exits
from rostra.cli.command_metadata import commands
from rostra.cli.main import CLIENTS

from ..conftest import FakeAgent, Rostra

SECRET = "5ec2e700-0000-4000-8000-000000000001"
ACCESSOR = "acce5500-0000-4000-8000-000000000001"
TOKEN = {
    "AccessorID": ACCESSOR,
    "SecretID": SECRET,
    "Description": "web",
    "Policies": [{"ID": "1", "Name": "kv"}],
    "Local": False,
    "CreateTime": "2026-12-18T00:05:00.5+01:00",
}
EXPLAIN = "PUT /v1/acl/explain"
RULE = {"Policy": "kv-read", "Rule": 'key_prefix "app/" { policy = "read" }', "Line": 3}
DENIED = {"Resource": "key", "Name": "app/x", "Access": "write", "Allowed": False, "Granted": "read", **RULE}
BY_DEFAULT = {
    "Resource": "operator",
    "Name": "",
    "Access": "read",
    "Allowed": True,
    "Granted": "write",
    "Policy": "",
    "Rule": "",
    "Line": 0,
}


def sent(agent: FakeAgent) -> object:
    return json.loads(agent.requests[-1].body)


def test_a_denied_request_is_explained_by_its_rule(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses[EXPLAIN] = {"Allowed": False, "Decisions": [DENIED]}
    outcome = rostra("acl", "explain", SECRET, "put", "/v1/kv/app/x")
    assert sent(agent) == {"Token": SECRET, "Method": "PUT", "Path": "/v1/kv/app/x"}
    assert outcome.code == exits.DENIED
    assert outcome.out == (
        'Denied: PUT /v1/kv/app/x\n\nkey "app/x": needs write, has read\n   policy kv-read, line 3: key_prefix "app/" { policy = "read" }\n'
    )
    assert SECRET not in outcome.err


@pytest.mark.parametrize("verb", ["read", "update", "clone", "delete"])
@pytest.mark.parametrize("given", [SECRET, SECRET + " "])
@pytest.mark.parametrize("status", [403, 404])
def test_an_error_does_not_repeat_a_secret_that_is_given_as_an_id(rostra: Rostra, agent: FakeAgent, verb, given, status) -> None:
    agent.responses["GET /v1/acl/tokens"] = [TOKEN]
    for request in (f"GET /v1/acl/token/{SECRET}", f"DELETE /v1/acl/token/{SECRET}", f"PUT /v1/acl/token/{SECRET}/clone"):
        agent.responses[request] = (status, "ACL not found")
    outcome = rostra("acl", "token", verb, "-accessor-id", given)
    assert outcome.code == exits.FAILED
    assert SECRET[8:] not in outcome.err


@pytest.mark.ci
@pytest.mark.parametrize("status", [403, 404])
def test_a_missing_token_is_reported_with_the_text_that_scripts_match(rostra: Rostra, agent: FakeAgent, status: int) -> None:
    agent.responses[f"GET /v1/acl/token/{SECRET}"] = (status, "ACL not found")
    outcome = rostra("acl", "token", "read", "-accessor-id", SECRET)
    assert (outcome.code, "ACL not found" in outcome.err) == (exits.FAILED, True)


def test_a_request_that_the_default_policy_allows_is_explained(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses[EXPLAIN] = {"Allowed": True, "Decisions": [BY_DEFAULT]}
    outcome = rostra("acl", "explain", "GET", "/v1/operator/raft/configuration")
    assert sent(agent) == {"Token": "", "Method": "GET", "Path": "/v1/operator/raft/configuration"}
    assert outcome.code == exits.OK
    assert outcome.out.endswith("\noperator: needs read, has write\n   no rule matches: the default policy decides\n")
    assert json.loads(rostra("acl", "explain", "-format=json", "GET", "/v1/x").out) == agent.responses[EXPLAIN]


def test_the_token_to_explain_may_be_named_by_the_beginning_of_its_accessor_id(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses |= {EXPLAIN: {"Allowed": True}, "GET /v1/acl/tokens": [TOKEN, {**TOKEN, "AccessorID": "other"}]}
    assert rostra("acl", "explain", "-token-of", "acce", "GET", "/v1/x").out == "Allowed: GET /v1/x\n\nIt needs no permission.\n"
    assert sent(agent) == {"Token": ACCESSOR, "Method": "GET", "Path": "/v1/x"}


@pytest.mark.parametrize("words", [["GET"], [SECRET, "GET", "/v1/x", "more"], ["-token-of", ACCESSOR, SECRET, "GET", "/v1/x"]])
def test_what_explain_does_not_understand_is_refused_without_the_secret(rostra: Rostra, agent: FakeAgent, words: list[str]) -> None:
    outcome = rostra("acl", "explain", *words)
    assert (outcome.code, outcome.out, agent.requests) == (exits.FAILED, "", [])
    assert SECRET not in outcome.err


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_rules_are_read_from_a_file_of_any_editor(rostra: Rostra, agent: FakeAgent, tmp_path: Path, encoding: str) -> None:
    file = tmp_path / "rules.hcl"
    file.write_bytes('key "ü" {\r\n  policy = "read"\r\n}\r\n'.encode(encoding))
    agent.responses["PUT /v1/acl/policy"] = {"ID": "1", "Name": "kv", "Description": ""}
    assert rostra("acl", "policy", "create", "-name=kv", f"-rules=@{file}").code == exits.OK
    assert sent(agent) == {"Name": "kv", "Description": "", "Datacenters": None, "Rules": 'key "ü" {\n  policy = "read"\n}\n'}


def test_rules_that_are_no_text_are_refused_and_nothing_is_asked(rostra: Rostra, agent: FakeAgent, tmp_path: Path) -> None:
    (tmp_path / "rules.hcl").write_bytes(b"key \xff")
    outcome = rostra("acl", "policy", "create", "-name=kv", f"-rules=@{tmp_path}/rules.hcl")
    assert (outcome.code, outcome.err) == (exits.FAILED, "Error loading rules: not UTF-8 at byte 4 (line 1): save it as UTF-8\n")
    assert agent.requests == []


def test_a_token_that_loses_its_links_without_a_word_about_them_is_reported(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses |= {f"GET /v1/acl/token/{ACCESSOR}": TOKEN, f"PUT /v1/acl/token/{ACCESSOR}": TOKEN}
    outcome = rostra("acl", "token", "update", "-accessor-id", ACCESSOR, "-description=new")
    assert outcome.err == "The token has lost its policies: to keep them, give -merge-policies\n"
    assert "Create Time:      2026-12-18 00:05:00.5 +0100 +0100\n" in outcome.out
    assert rostra("acl", "token", "update", "-id", ACCESSOR, "-policy-name=other").err == ""
    assert rostra("acl", "token", "update", "-id", ACCESSOR, "-merge-policies").err == ""


def test_the_beginning_of_two_ids_is_refused(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses["GET /v1/acl/tokens"] = [TOKEN, {**TOKEN, "AccessorID": "acce5500"}]
    outcome = rostra("acl", "token", "delete", "-id=acce")
    assert (outcome.code, outcome.err) == (exits.FAILED, "Error determining token ID: Partial token ID is not unique\n")


def test_a_login_writes_the_secret_for_its_owner_only_and_replaces_what_a_link_leads_to(
    rostra: Rostra, agent: FakeAgent, tmp_path: Path
) -> None:
    (tmp_path / "job.jwt").write_bytes("ey.J.x\r\n".encode("utf-8-sig"))
    (tmp_path / "old").write_text("a longer secret than that of the new token")
    (tmp_path / "sink").symlink_to("old")
    agent.responses["POST /v1/acl/login"] = TOKEN
    words = ("login", "-method=ci", f"-bearer-token-file={tmp_path}/job.jwt", f"-token-sink-file={tmp_path}/sink", "-meta=job=7")
    assert rostra(*words) == rostra(*words)
    assert sent(agent) == {"AuthMethod": "ci", "BearerToken": "ey.J.x", "Meta": {"job": "7"}}
    assert (tmp_path / "old").read_text() == SECRET
    assert stat.S_IMODE((tmp_path / "old").stat().st_mode) == 0o600
    assert sorted(os.listdir(tmp_path)) == ["job.jwt", "old", "sink"]


def test_a_login_sends_no_token_and_can_create_the_token_file(
    rostra: Rostra, agent: FakeAgent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "job.jwt").write_text("ey")
    agent.responses["POST /v1/acl/login"] = TOKEN
    monkeypatch.setenv("CONSUL_HTTP_TOKEN_FILE", f"{tmp_path}/t")
    for flags in ((), (), (f"-token-file={tmp_path}/none",)):
        assert rostra("login", "-method=ci", f"-bearer-token-file={tmp_path}/job.jwt", f"-token-sink-file={tmp_path}/t", *flags).code == 0
        assert "x-consul-token" not in {name.lower() for name in agent.requests[-1].headers}
    assert (tmp_path / "t").read_text() == SECRET


def test_a_refused_login_leaves_the_file_alone_and_one_without_a_destination_for_the_secret_is_not_tried(
    rostra: Rostra, agent: FakeAgent, tmp_path: Path
) -> None:
    (tmp_path / "job.jwt").write_text("ey")
    (tmp_path / "sink").write_text("old")
    agent.responses["POST /v1/acl/login"] = (403, "Permission denied")
    words = ("login", "-method=ci", f"-bearer-token-file={tmp_path}/job.jwt")
    refused = rostra(*words, f"-token-sink-file={tmp_path}/sink")
    assert (refused.code, refused.err) == (exits.FAILED, "Error logging in: Unexpected response code: 403 (Permission denied)\n")
    assert (sorted(os.listdir(tmp_path)), (tmp_path / "sink").read_text()) == (["job.jwt", "sink"], "old")
    asked = len(agent.requests)
    assert (
        rostra(*words, f"-token-sink-file={tmp_path}/none/sink").err == f"Error writing {tmp_path}/none/sink: no such file or directory\n"
    )
    assert len(agent.requests) == asked


FILTERED = {"X-Consul-Results-Filtered-By-ACLs": "true"}
KEY = {"Key": "app/a", "Value": "eA==", "Flags": 0, "LockIndex": 0, "CreateIndex": 1, "ModifyIndex": 1}


@pytest.mark.parametrize(
    ("flags", "variables", "source"),
    [
        (["-token=x"], {"CONSUL_HTTP_TOKEN": "y"}, "the token from -token may"),
        (["-token-file={file}", "-token=x"], {}, "the token from -token-file may"),
        ([], {"CONSUL_HTTP_TOKEN": "y"}, "the token from CONSUL_HTTP_TOKEN may"),
        ([], {"CONSUL_HTTP_TOKEN_FILE": "{file}"}, "the token from CONSUL_HTTP_TOKEN_FILE may"),
        ([], {}, "no token was given (-token, CONSUL_HTTP_TOKEN), and the agent's own may"),
    ],
)
def test_an_empty_list_that_access_control_has_filtered_names_the_source_of_the_token(
    rostra: Rostra,
    agent: FakeAgent,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    flags: list[str],
    variables: dict[str, str],
    source: str,
) -> None:
    file = tmp_path / "token"
    file.write_text("z")
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(file=file))
    agent.responses["GET /v1/catalog/services"] = {}
    words = ["catalog", "services", *(flag.format(file=file) for flag in flags)]
    plain = rostra(*words)
    agent.headers = FILTERED
    filtered = rostra(*words)
    assert (filtered.code, filtered.out) == (plain.code, plain.out)
    assert filtered.err == f"Results may be hidden: {source} not read all of them.\n{plain.err}"


def test_a_rule_without_effect_is_reported(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses["PUT /v1/acl/policy"] = {"ID": "1", "Name": "typo", "Description": "", "Rules": "servce {}"}
    agent.headers = {"X-Rostra-Warning": 'At 1:1: "servce" grants nothing'}
    outcome = rostra("acl", "policy", "create", "-name", "typo", "-rules", "servce {}")
    assert (outcome.code, outcome.err) == (exits.OK, 'Warning: At 1:1: "servce" grants nothing\n')


def test_keys_that_are_hidden_are_reported_and_a_list_that_is_not_empty_is_not(rostra: Rostra, agent: FakeAgent) -> None:
    agent.headers = FILTERED
    agent.responses |= {"GET /v1/kv/app/": (404, ""), "GET /v1/catalog/datacenters": ["dc1"]}
    assert rostra("kv", "get", "-keys", "app/").err.startswith("Results may be hidden: ")
    assert rostra("catalog", "datacenters").err == ""


@pytest.mark.parametrize(
    ("words", "path", "found"),
    [
        ("kv export app/", "kv/app/", (404, "")),
        ("kv export app/", "kv/app/", [KEY]),
        ("kv get -recurse app/", "kv/app/", [KEY]),
        ("kv get -keys app/", "kv/app/", ["app/a"]),
        ("watch -type keyprefix -prefix app/", "kv/app/", [KEY]),
        ("catalog services", "catalog/services", {"web": []}),
    ],
)
def test_a_command_warns_once_of_a_list_that_may_be_incomplete(rostra: Rostra, agent: FakeAgent, words: str, path: str, found) -> None:
    agent.responses |= {f"GET /v1/{path}": found, "GET /v1/agent/self": {}}
    plain = rostra(*words.split())
    agent.headers = FILTERED
    filtered = rostra(*words.split())
    assert (filtered.code, filtered.out, plain.err) == (exits.OK, plain.out, "")
    assert (filtered.err.startswith("Results may be hidden: "), filtered.err.count("\n")) == (True, 1)


def test_what_is_appended_to_a_token_replaces_nothing(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses |= {f"GET /v1/acl/token/{ACCESSOR}": TOKEN, f"PUT /v1/acl/token/{ACCESSOR}": TOKEN}
    words = (
        "acl",
        "token",
        "update",
        "-id",
        ACCESSOR,
        "-append-policy-name=other",
        "-append-service-identity=web",
        "-node-identity=n1:dc1",
    )
    assert rostra(*words).err == ""
    assert sent(agent) == {
        **TOKEN,
        "Policies": [{"ID": "1", "Name": "kv"}, {"Name": "other"}],
        "ServiceIdentities": [{"ServiceName": "web"}],
        "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
    }


def test_permissions_can_come_from_a_template(rostra: Rostra, agent: FakeAgent) -> None:
    template = {"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}
    agent.responses["PUT /v1/acl/role"] = {"ID": "1", "Name": "r", "Description": "", "TemplatedPolicies": [template]}
    outcome = rostra("acl", "role", "create", "-name=r", "-templated-policy=builtin/service", "-var=name:web")
    assert sent(agent) == {"Name": "r", "Description": "", "TemplatedPolicies": [template]}
    assert outcome.out.endswith("Templated Policies:\n   builtin/service (Name: web, Datacenters: all)\n\n")
    agent.responses["PUT /v1/acl/binding-rule"] = {"ID": "1", "BindVars": {"Name": "${value.name}"}}
    words = ("acl", "binding-rule", "create", "-method=ci", "-bind-type=templated-policy", "-bind-name=builtin/service")
    assert rostra(*words, "-bind-vars=name=${value.name}").out.endswith("BindVars:     Name: ${value.name}\n\n")


def test_templates_are_listed_shown_and_tried(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses |= {
        "GET /v1/acl/templated-policies": {"builtin/service": {}, "builtin/dns": {}},
        "GET /v1/acl/templated-policy/name/builtin/dns": {"Template": '\nnode_prefix "" {\n\tpolicy = "read"\n}'},
        "POST /v1/acl/templated-policy/preview/builtin/service": {"ID": "", "Name": "p", "Description": "", "Rules": 'service "web" {}'},
    }
    assert rostra("acl", "templated-policy", "list").out == "builtin/dns\nbuiltin/service\n"
    assert rostra("acl", "templated-policy", "read", "-name=builtin/dns").out == 'node_prefix "" {\n\tpolicy = "read"\n}\n'
    assert rostra("acl", "templated-policy", "preview", "-name=builtin/service", "-var=name:web").out.endswith('Rules:\nservice "web" {}\n')
    assert sent(agent) == {"Name": "web"}


def test_names_that_are_in_the_body_of_a_request_are_explained(rostra: Rostra, agent: FakeAgent) -> None:
    hidden = {"Resource": "node", "Name": "a", "Access": "read", "Allowed": False, "Granted": "deny", "Prefix": True, "Hides": True}
    agent.responses[EXPLAIN] = {"Allowed": True, "Decisions": [hidden]}
    outcome = rostra("acl", "explain", "-name=service=web", "PUT", "/v1/catalog/register")
    assert sent(agent) == {"Token": "", "Method": "PUT", "Path": "/v1/catalog/register", "Names": {"service": "web"}}
    assert outcome.code == exits.OK
    assert outcome.out.endswith(
        'every node that begins with "a": needs read, has nothing for some or all of them\n'
        "   no rule matches: the default policy decides\n\n"
        "The response omits what the token may not read. If that is everything, it looks as if nothing exists.\n"
    )


def test_a_filtered_read_is_not_simply_called_allowed(rostra: Rostra, agent: FakeAgent) -> None:
    keys = {"Resource": "key", "Name": "config/", "Access": "read", "Allowed": False, "Granted": "", "Prefix": True, "Hides": True}
    agent.responses[EXPLAIN] = {"Allowed": True, "Decisions": [keys]}
    first, *_, last = rostra("acl", "explain", "GET", "/v1/kv/config/?recurse").out.splitlines()
    assert (first, last.endswith("the status is 404.")) == ("Allowed, but filtered: GET /v1/kv/config/?recurse", True)
    agent.responses[EXPLAIN] = {"Allowed": True, "Decisions": [keys | {"Allowed": True, "Granted": "read"}]}
    out = rostra("acl", "explain", "GET", "/v1/kv/config/?recurse").out
    assert (out.startswith("Allowed: "), "omits" in out) == (True, False)


@pytest.mark.ci
def test_every_client_command_takes_a_token() -> None:
    assert [
        each.command for each in commands() if each.command in CLIENTS and {"token", "token-file"} - {flag.name for flag in each.flags}
    ] == ["move diff", "node key"], "the first takes a token for each side, and the second asks no agent"


def test_an_expanded_token_shows_its_rules_and_an_old_agent_is_reported(rostra: Rostra, agent: FakeAgent) -> None:
    path, policy = f"GET /v1/acl/token/{ACCESSOR}", {"ID": "1", "Name": "kv", "Description": "", "Rules": 'acl = "read"'}
    agent.responses[path] = TOKEN
    assert "too old" in rostra("acl", "token", "read", "-id", ACCESSOR, "-expanded").err
    settings = {"AgentACLDefaultPolicy": "deny", "AgentACLDownPolicy": "allow", "ResolvedByAgent": "s1"}
    agent.responses[path] = {**TOKEN, **settings, "Name": "n1", "ExpandedPolicies": [policy], "ExpandedRoles": None}
    out = rostra("acl", "token", "read", "-id", ACCESSOR, "-expanded").out
    assert out.startswith("Name:             n1\n")
    assert '   Rules:\n   acl = "read"\nAgent Configuration:\n   Server:           s1\n' in out


@pytest.mark.parametrize(
    "text",
    [
        'TemplatedPolicy "builtin/service" { Name = "web" }\nTemplatedPolicy "builtin/dns" {}',
        '{"TemplatedPolicy": {"builtin/service": [{"name": "web"}], "builtin/dns": {}}}',
    ],
)
def test_templates_of_a_file_are_added_and_other_links_stay(rostra: Rostra, agent: FakeAgent, tmp_path: Path, text: str) -> None:
    agent.responses |= {f"{method} /v1/acl/token/{ACCESSOR}": TOKEN for method in ("GET", "PUT")}
    (file := tmp_path / "templates").write_text(text)
    assert rostra("acl", "token", "update", "-id", ACCESSOR, "-name", "n1", "-append-templated-policy-file", str(file)).code == exits.OK
    templates = [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "web"}}, {"TemplateName": "builtin/dns"}]
    assert sent(agent) == {**TOKEN, "Name": "n1", "TemplatedPolicies": templates}
    file.write_text("Policy = 1")
    assert 'templates:1: unknown key "Policy"' in rostra("acl", "templated-policy", "preview", "-file", str(file)).err


@pytest.mark.parametrize(
    ("flag", "bind_type", "has_variables"),
    [("-no-merge", "service", False), ("-bind-type=role", "role", False), ("-description=d", "templated-policy", True)],
)
def test_an_updated_binding_rule_fits_its_type(rostra: Rostra, agent: FakeAgent, flag: str, bind_type: str, has_variables: bool) -> None:
    rule = {"ID": ACCESSOR, "AuthMethod": "m", "BindType": "templated-policy", "BindVars": {"Name": "web"}}
    agent.responses |= {f"{method} /v1/acl/binding-rule/{ACCESSOR}": rule for method in ("GET", "PUT")}
    assert rostra("acl", "binding-rule", "update", "-id", ACCESSOR, "-bind-name=x", flag).code == exits.OK
    sent = json.loads(agent.requests[-1].body)
    assert (sent.get("BindType"), "BindVars" in sent) == (bind_type, has_variables)


@pytest.mark.parametrize(("flag", "warns"), [("-selector=", True), ("-description=d", False)])
def test_an_empty_selector_keeps_the_stored_one_with_a_warning(rostra: Rostra, agent: FakeAgent, flag: str, warns: bool) -> None:
    rule = {"ID": ACCESSOR, "Selector": "value.a==b"}
    agent.responses |= {f"{method} /v1/acl/binding-rule/{ACCESSOR}": rule for method in ("GET", "PUT")}
    assert ("-no-merge" in rostra("acl", "binding-rule", "update", "-id", ACCESSOR, flag).err) == warns
    assert json.loads(agent.requests[-1].body)["Selector"] == "value.a==b"


@pytest.mark.parametrize(("datacenters", "shown"), [([""], ""), (None, "all")])
def test_only_an_unrestricted_identity_is_shown_for_all_datacenters(
    rostra: Rostra, agent: FakeAgent, datacenters: list[str] | None, shown: str
) -> None:
    agent.responses["GET /v1/acl/token/self"] = {**TOKEN, "ServiceIdentities": [{"ServiceName": "web", "Datacenters": datacenters}]}
    assert f"web (Datacenters: {shown})" in rostra("acl", "token", "read", "-self").out


@pytest.mark.parametrize(("own", "text"), [({}, "Token not found with ID"), ((403, "ACL not found"), "403 (ACL not found)")])
def test_a_missing_token_is_told_from_an_unknown_caller(rostra: Rostra, agent: FakeAgent, own: object, text: str) -> None:
    agent.responses.update({f"GET /v1/acl/token/{SECRET}": (403, "ACL not found"), "GET /v1/acl/token/self": own})
    assert text in rostra("acl", "token", "read", "-id", SECRET).err
