"""The headers of every response."""

from rostra.gateway.server.rules import Rules
from rostra.gateway.settings import GatewaySettings


def test_a_configured_header_outside_latin_1_is_sent_as_utf_8() -> None:
    headers = dict(Rules(GatewaySettings(response_headers={"X-A": "Łódź", "X-B": "Köln"})).headers)
    assert (headers[b"X-A"], headers[b"X-B"]) == ("Łódź".encode(), "Köln".encode("latin-1"))
