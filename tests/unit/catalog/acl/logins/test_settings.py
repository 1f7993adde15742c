"""The configuration of auth methods."""

from typing import Any

import pytest

from rostra.catalog.acl.logins.addresses import Target, check_url
from rostra.catalog.acl.logins.settings import read_jwt_settings, read_kubernetes_settings
from rostra.common.model.access import AuthMethod
from rostra.common.model.access_rules import check_access_record, config_of
from rostra.errors import BadRequest


@pytest.mark.parametrize(
    ("config", "problem"),
    [
        ({"JWTSupportedAlgs": ["HS256"]}, "Invalid supported algorithm: HS256"),
        ({"JWKSCACert": "x"}, "'JWKSCACert' should not be set unless 'JWKSURL' is set"),
        ({"ClaimMappings": {"a": "x", "b": "x"}}, 'ClaimMappings contains multiple mappings for key "x"'),
        ({"ClaimMappings": 5}, "'ClaimMappings' expected a map, got 'float64'"),
        ({"ClockSkewLeeway": "soon"}, "ClockSkewLeeway must be a duration"),
        ({"JWKSURL": "example.com/keys"}, "error checking JWKSURL: the URL must start with https:// or http://"),
        ({"BoundIssuer": 5}, "'BoundIssuer' expected type 'string', got 'float64'"),
    ],
)
def test_a_wrong_setting_is_named(config: dict[str, Any], problem: str) -> None:
    with pytest.raises(BadRequest) as refused:
        read_jwt_settings(config)
    assert str(refused.value).startswith("Invalid Auth Method: ")
    assert problem in str(refused.value)
    assert refused.value.field.startswith("Config.")


def test_names_of_settings_may_be_in_any_case() -> None:
    method = AuthMethod("ci", "jwt", config='{"JWTValidationPubkeys": ["key"], "claimmappings": {"Job": "job"}}')
    check_access_record(method)
    assert config_of(method) == {"JWTValidationPubKeys": ["key"], "ClaimMappings": {"Job": "job"}}


def test_leeways_are_nanoseconds_or_text() -> None:
    settings = read_jwt_settings({"ClockSkewLeeway": 5_000_000_000, "ExpirationLeeway": "10s", "NotBeforeLeeway": -1})
    assert (settings.clock_skew_s, settings.expiration_leeway_s, settings.not_before_leeway_s) == (5, 10, 0)


@pytest.mark.parametrize("host", ["localhost", "LocalHost.:4646", "127.0.0.5", "[::1]"])
def test_plain_http_on_this_machine_is_not_exposed(host: str) -> None:
    assert not check_url(f"http://{host}").is_exposed


@pytest.mark.parametrize("host", ["example.com", "localhost.example.com", "127.0.0.1.example.com", "192.0.2.1", "[2001:db8::1]"])
def test_the_credentials_for_kubernetes_never_leave_the_machine_without_encryption(host: str) -> None:
    with pytest.raises(BadRequest, match=r"error checking Host: .* is not encrypted"):
        read_kubernetes_settings({"Host": f"http://{host}"})


def test_a_password_in_a_url_is_not_repeated() -> None:
    with pytest.raises(BadRequest, match=r"^the URL must not contain a user name or a fragment$"):
        check_url("https://user:password@example.com")


def test_a_host_without_a_scheme_is_asked_by_https() -> None:
    assert read_kubernetes_settings({"Host": "kubernetes.default.svc:6443/"}).host == "https://kubernetes.default.svc:6443"


@pytest.mark.parametrize(
    ("url", "target", "authority"),
    [
        ("https://example.com", Target("example.com", 443, "/", True), "example.com"),
        ("https://[2001:db8::1]:8443/a?b=c", Target("2001:db8::1", 8443, "/a?b=c", True), "[2001:db8::1]:8443"),
        ("http://127.0.0.5:80/x", Target("127.0.0.5", 80, "/x", False), "127.0.0.5"),
        ("http://[::1]:8080", Target("::1", 8080, "/", False), "[::1]:8080"),
    ],
)
def test_a_url_is_split_into_its_parts(url: str, target: Target, authority: str) -> None:
    assert check_url(url) == target
    assert target.authority == authority


@pytest.mark.parametrize(
    "url",
    [
        "", "example.com", "ftp://example.com", "file:///etc/passwd", "http://",
        "https://", "https://a b", "https://a\r\nX: y", "https://user@example.com", "https://example.com:99999", "https://example.com/#x",
        "https://[::1", "https://exämple.com", "https://" + "a" * 3000,
    ],
)  # fmt: skip
def test_other_urls_are_refused(url: str) -> None:
    with pytest.raises(BadRequest):
        check_url(url)
