"""URLs in lines, errors and outputs have no credentials."""

import pytest

from rostra.errors import BadRequest
from rostra.gateway.server.request_log import without_secrets
from rostra.hidden import shown_url, without_credentials


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://h:80/a@b?full", "http://h:80/a@b?full"),
        ("https://user:pw@[::1]:8/", "https://*@[::1]:8/"),
        ("https://pw@h", "https://*@h"),
        ("http://user:p@w@h/?mail=a@b&x&y=", "http://*@h/?mail=*&x&y="),
        ("http://user:p/w?#@h/a", "http://*@h/a"),
        ("user:pw@h/?to=http://pw", "*@h/?to=*"),
        ("unix:///run/a@b.sock", "unix:///run/a@b.sock"),
    ],
)
def test_a_url_keeps_its_host_and_path(url: str, shown: str) -> None:
    assert shown_url(url, "*") == shown
    assert shown_url(shown, "*") == shown


def test_each_url_in_a_text_is_cleaned() -> None:
    text = 'Get "http://u:pw@h/?k=pw": moved to https://pw@i/ by a@b'
    assert without_credentials(text) == str(BadRequest(text)) == 'Get "http://<hidden>@h/?k=<hidden>": moved to https://<hidden>@i/ by a@b'


@pytest.mark.parametrize(
    "target",
    [
        "/v1/acl/info/{}",
        "/ui/v1//acl//destroy/{}?dc=a",
        "/v1/acl/token/{}/clone",
        "/v1/kv/a?stale&token={}&dc=a",
        "/v1/kv/a?%74oken={}",
        "/v1/kv/a?a=1;Access_Token={}",
        "/v1/acl/tokens?filter={}",
    ],
)
def test_a_request_is_logged_without_its_secret(target: str) -> None:
    assert without_secrets(target.format("SecretID==pw")) == target.format("<hidden>")


@pytest.mark.parametrize("target", ["/v1/acl/token/self?dc=a", "/v1/acl/tokens", "/v1/kv/token/a?index=5&filter=Port%3D%3D1"])
def test_other_requests_are_logged_as_they_are(target: str) -> None:
    assert without_secrets(target) == target
