"""The ``acl`` block: its old names, its checks, and its secrets."""

from collections.abc import Callable, Sequence

import pytest

from rostra.config import Loaded
from rostra.config.access import resolve_access
from rostra.config.effective import as_json, as_text
from rostra.config.keys import SETTINGS
from rostra.config.merged import merge
from rostra.config.raw_values import Diagnostics, RawValue

type Load = Callable[..., Loaded]
type Problems = Callable[..., Sequence[str]]


def settled(**given: object) -> tuple[dict[str, object], list[str]]:
    """The effective values beside access control that is on, and the warnings."""
    diagnostics = Diagnostics()
    values = [RawValue(SETTINGS[path], value, f"a.hcl:{line}") for line, (path, value) in enumerate(given.items(), start=1)]
    merged = merge(values, is_dev=False)
    resolve_access(merged, diagnostics)
    return merged.values, diagnostics.warnings


def test_all_of_the_block_is_in_the_settings(loaded: Load) -> None:
    text = """acl { default_policy = "deny" down_policy = "async-cache" enable_key_list_policy = true enable_token_persistence = true
        report_only = true tokens { initial_management = "m" agent_recovery = "r" default = "d" agent = "a" dns = "n"
        config_file_service_registration = "f" replication = "p" } }"""
    acl = loaded("-dev", f"-hcl={text}").settings.acl
    assert (acl.default_policy, acl.down_policy, acl.key_list_policy, acl.token_persistence) == ("deny", "async-cache", True, True)
    assert (acl.enabled, acl.report_only) == (False, True)
    tokens = acl.tokens
    assert [tokens.initial_management, tokens.agent_recovery, tokens.default, tokens.agent] == ["m", "r", "d", "a"]
    assert [tokens.dns, tokens.config_file_service_registration, tokens.replication] == ["n", "f", "p"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("acl { tokens { master = %s } }", "initial_management"),
        ("acl { tokens { agent_master = %s } }", "agent_recovery"),
        ("acl_master_token = %s", "initial_management"),
        ("acl_agent_master_token = %s", "agent_recovery"),
        ("acl_agent_token = %s", "agent"),
        ("acl_token = %s", "default"),
        ("acl_replication_token = %s", "replication"),
    ],
)
def test_a_token_may_have_its_old_name(old: str, new: str, loaded: Load) -> None:
    result = loaded("-dev", "-hcl=" + old % '"s3cret"')
    assert getattr(result.settings.acl.tokens, new) == "s3cret"
    assert f"deprecated: use acl.tokens.{new}" in result.warnings[0]


def test_the_new_name_decides_as_in_consul_and_the_other_one_is_warned_of() -> None:
    values, warnings = settled(**{"acl.enabled": True, "acl_master_token": "s3cret-a", "acl.tokens.initial_management": "s3cret-b"})
    assert values["acl.tokens.initial_management"] == "s3cret-b"
    assert warnings == ["a.hcl:2: acl_master_token is ignored: a.hcl:3 sets a different value for acl.tokens.initial_management"]
    assert settled(**{"acl.enabled": True, "acl_token": "s", "acl.tokens.default": "s"})[1] == []


def test_a_datacenter_for_access_control_switches_it_on_unless_it_is_off_by_name() -> None:
    assert settled(acl_datacenter="dc1", acl_default_policy="deny")[0]["acl.enabled"] is True
    assert settled(acl_datacenter="dc1", acl_default_policy="deny")[0]["acl.default_policy"] == "deny"
    assert settled(**{"acl_datacenter": "dc1", "acl.enabled": False})[0]["acl.enabled"] is False


def test_an_empty_policy_is_none_and_does_not_open_what_the_old_name_closes() -> None:
    values, _ = settled(**{"acl.enabled": True, "acl.default_policy": "", "acl_default_policy": "deny", "acl.down_policy": ""})
    assert (values["acl.default_policy"], values["acl.down_policy"]) == ("deny", "extend-cache")


@pytest.mark.parametrize("path", ["default_policy", "down_policy"])
def test_another_policy_is_an_error_that_names_the_key(path: str, problems: Problems) -> None:
    assert problems("-dev", f'-hcl=acl {{ {path} = "permit" }}')[0].startswith(
        f'-hcl:1: acl.{path}: invalid value "permit": must be one of: '
    )


@pytest.mark.parametrize("secret", [" s3cret", "s3cret ", "s3cr\\u00e9t", "s3cret\\n", "s3cret" * 200])
def test_a_secret_that_cannot_be_sent_is_an_error_that_names_the_key_only(secret: str, problems: Problems) -> None:
    (problem,) = problems("-dev", f'-hcl=acl {{ tokens {{ agent = "{secret}" }} }}')
    assert problem.startswith("-hcl:1: acl.tokens.agent: expected a secret of at most 1024 printable ASCII characters")
    assert "s3cr" not in problem


def test_settings_that_look_as_if_access_control_were_on_are_warned_of(loaded: Load) -> None:
    text = '-hcl=acl { default_policy = "deny" tokens { agent = "s3cret" } }'
    expected = "-hcl:1: acl.default_policy, acl.tokens.agent: ignored, because acl.enabled is not true"
    assert loaded("-dev", text).warnings == (expected,)
    assert loaded("-dev", "-hcl=acl { enabled = false }").warnings == ()


def test_no_secret_is_shown(loaded: Load) -> None:
    service = 'service { name = "web" token = "s3cret" check { name = "alive" ttl = "9s" token = "s3cret" } }'
    result = loaded("-dev", f'-hcl=acl {{ tokens {{ agent = "s3cret" master = "s3cret" }} }} {service}')
    assert result.settings.discovery.services[0]["token"] == "s3cret"
    assert repr(result.settings.acl.tokens) == "AclTokens(initial_management, agent)"
    assert "s3cret" not in as_text(result) + as_json(result) + str(result.warnings)
