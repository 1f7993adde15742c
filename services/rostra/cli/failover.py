"""Decides which addresses a command may try if its agent is down. A file of ``rostra grant`` lists them in ``CONSUL_HTTP_ADDRS``.

``CONSUL_HTTP_ADDR`` remains a single address, because Consul's commands and libraries accept no list. Every command imports this module.
"""

from collections.abc import Mapping

ADDRESSES = "CONSUL_HTTP_ADDRS"
CA_FILE = "CONSUL_HTTP_ADDRS_CACERT"
"""The CA certificates for the other addresses, if the first one has no TLS."""
CONNECT_TIMEOUT_S = 3.0
"""How long the connection and the TLS handshake may each take if there is another address to try."""
THIS_HOST = ("127.0.0.1", "::1", "localhost")
_ABOUT_THE_CLUSTER = ("/v1/agent/members", "/v1/agent/force-leave/")
_ABOUT_THE_NODE = ("/v1/agent/", "/v1/console/status", "/v1/session/create")


def other_addresses(environ: Mapping[str, str]) -> list[str]:
    """Returns the addresses to try after ``CONSUL_HTTP_ADDR``. There are none unless the list starts with that address, because the user
    has then chosen another agent, or another cluster."""
    first, *others = (each.strip() for each in environ.get(ADDRESSES, "").split(","))
    return list(filter(None, others)) if first and first == environ.get("CONSUL_HTTP_ADDR") else []


def needs_first_address(method: str, path: str, *, is_local_agent: bool) -> bool:
    """Whether no other agent may serve a request.

    A write that changes the agent itself, such as ``leave``, never goes to another one. Nor does the read of its checks, with which
    ``maint`` shows such a change. If the first address is this machine's own agent, the user also means this node when reading its other
    state or creating a session.
    """
    if path.startswith(_ABOUT_THE_CLUSTER):
        return False
    if is_local_agent:
        return path.startswith(_ABOUT_THE_NODE)
    return path == "/v1/agent/checks" or (method != "GET" and path.startswith("/v1/agent/"))
