"""Each build uses the HTTP client that the other tests expect of it."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.interop.sdks.spring.clients import SPRING_4_3, SPRING_5_0, SPRING_5_1, WITH_APACHE
from tests.support.ports import free_port

USER_AGENTS = {
    SPRING_4_3: "Apache-HttpClient/4.",
    SPRING_5_0: "Java-http-client/",
    SPRING_5_1: "Java-http-client/",
    **dict.fromkeys(WITH_APACHE, "Apache-HttpClient/5."),
}


class UserAgentAsService(BaseHTTPRequestHandler):
    def do_GET(self):
        body = f'{{"{self.headers["User-Agent"]}": []}}'.encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture(scope="module")
def port():
    with ThreadingHTTPServer(("127.0.0.1", free_port()), UserAgentAsService) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


@pytest.mark.parametrize("client", USER_AGENTS, ids=str)
def test_the_transport(client, jvm_of, port):
    properties = {
        "spring.application.name": "web",
        "server.address": "127.0.0.1",
        "server.port": free_port(),
        "spring.cloud.consul.host": "127.0.0.1",
        "spring.cloud.consul.port": port,
        "spring.cloud.consul.config.enabled": False,
        "spring.cloud.consul.discovery.register": False,
    }
    with jvm_of(client).application(properties) as application:
        (user_agent,) = application.get("/services")
    assert user_agent.startswith(USER_AGENTS[client])
