"""An international host name is sent in its ASCII form. HTTP checks are in tests/unit/local/checks/test_redirects.py."""

from urllib.parse import urlsplit

import pytest

from rostra.client.errors import BadSetting
from rostra.client.settings import Settings
from rostra.common.net.http_route import HttpRoute, endpoint

SERVER = urlsplit("http://bücher.test:8500")


def test_by_the_client_and_the_commands() -> None:
    assert Settings(SERVER.geturl(), environ={}).headers("")["Host"] == "xn--bcher-kva.test:8500"
    with pytest.raises(BadSetting, match="address"):
        Settings("bücher..test:8500", environ={})


def test_to_kubernetes_and_to_a_proxy() -> None:
    assert endpoint(SERVER) == ("xn--bcher-kva.test", 8500)
    assert HttpRoute(SERVER, "http://proxy.test").request("GET", "/", []).startswith(b"GET http://xn--bcher-kva.test:8500/ ")
