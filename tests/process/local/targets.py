"""A target for HTTP checks, and the resulting statuses."""

import http.server

from ..harness.deployment import Deployment


class Web(http.server.BaseHTTPRequestHandler):
    """Answers with the status that the server has at the moment."""

    def do_GET(self) -> None:
        self.send_response(self.server.status)
        self.end_headers()
        self.wfile.write(b"body")

    def log_request(self, *_: object) -> None:
        pass


def statuses(node: Deployment) -> dict[str, str]:
    """Of the node's checks, as the catalog has them."""
    return {check["CheckID"]: check["Status"] for check in node.api.get(f"/v1/health/node/{node.node}").json()}
