"""Neither the messages about a configuration nor ``/v1/agent/self`` repeat a secret, also if it is written wrongly."""

from collections.abc import Callable, Sequence

import pytest

from rostra.config import Loaded
from rostra.config.effective import as_json, as_text

CHECK = 'check { name = "a" interval = "1s" %s }'


@pytest.mark.ci
@pytest.mark.parametrize(
    "text",
    [
        'acl { tokens { agent "s3cret" } }',
        "acl { tokens { agent = s3cret } }",
        'acl { tokens = "s3cret" }',
        'acl { tokens { "s3cret" } }',
        'acl_token = "s3cret\\n"',
        "encrypt = s3cret+x==",
        'encrypt "s3cret"',
        'encrypt = "" "s3cret"',
        CHECK % 'http = "http://h/" header = "Cookie: s3cret"',
        CHECK % 'args = "curl -u s3cret"',
        'etcd { endpoints = ["https://user:s3cret@h:2379"] }',
        'etcd { endpoints = ["user:s3cret@h:2379"] }',
        'retry_join = "provider=aws secret_access_key=s3cret"',
    ],
)
def test_a_problem_does_not_quote_a_secret(problems: Callable[..., Sequence[str]], text: str) -> None:
    found = problems("-dev", f"-hcl={text}")
    assert found
    assert "s3cret" not in str(found)


@pytest.mark.parametrize("arguments", [("-encrypt=", "s3cret"), ("-encrypt s3cret",)])
def test_a_misplaced_key_is_not_quoted(problems: Callable[..., Sequence[str]], arguments: tuple[str, ...]) -> None:
    (found,) = problems("-dev", *arguments)
    assert ("-encrypt" in found, "s3cret" in found) == (True, False)


@pytest.mark.parametrize(
    "text",
    [
        CHECK % 'http = "http://user:s3cret@h/?key=s3cret"',
        CHECK % 'args = ["curl", "-u", "s3cret"]',
        'watches = [{ type = "nodes" token = "s3cret" handler = "curl -u s3cret" }]',
        'connect { ca_config { token = "s3cret" } }',
        'connect { ca_config { PrivateKey = "s3cret" auth_method { params { jwt = "s3cret" } } } }',
        'ui_config { metrics_proxy { add_headers = [{ name = "a" value = "s3cret" }] } }',
    ],
)
def test_the_effective_configuration_has_no_secret(loaded: Callable[..., Loaded], text: str) -> None:
    result = loaded("-dev", "-enable-local-script-checks", f"-hcl={text}")
    assert "s3cret" not in as_text(result) + as_json(result) + str(result.warnings)


@pytest.mark.parametrize(
    ("address", "is_on", "warns"),
    [
        ("0.0.0.0:9", "true", True),
        ("[::]:9", "true", True),
        ("127.0.0.2:9", "true", False),
        ("[::1]:9", "true", False),
        ("0.0.0.0:9", "false", False),
    ],
)
def test_metrics_without_a_token_are_warned_of(loaded: Callable[..., Loaded], address: str, is_on: str, warns: bool) -> None:
    warnings = loaded("-dev", f"-metrics-addr={address}", f"-hcl=acl {{ enabled = {is_on} }}").warnings
    assert any(f"{address} is accessible without a token" in each for each in warnings) == warns
