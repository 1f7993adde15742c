"""The DNS load balancer of Compose, with one replica that responds and one that is frozen."""

import shutil
import signal
import socket
from contextlib import ExitStack
from pathlib import Path
from select import select

from tests.support.waiting import eventually

from ...process.harness.program import Program
from ...process.harness.running import Running
from ..stack.isolation import ROOT, own_directory
from .balancers import NameServer, with_proxies

UNANSWERED = 5000
"""Those of 5 s, at 2,000 queries a second."""


@with_proxies
def test_unanswered_queries_do_not_block_the_healthy_replica():
    directory = own_directory()
    module = Path(shutil.which("nginx")).parents[1] / "lib/nginx/modules/ngx_stream_module.so"
    text = (ROOT / "deploy/docker/dns-balancer.conf").read_text().replace("/tmp/", f"{directory}/").replace("dns:8600", "gateway:8601")
    (directory / "nginx.conf").write_text(f"load_module {module};\n{text}")
    (directory / "resolver.conf").write_text("resolver 127.0.0.1 valid=1h ipv6=off;")
    with ExitStack() as stack:
        names = NameServer()
        stack.callback(names.process.kill)
        names.publish("127.0.35.1", "127.0.35.2")
        client, healthy, frozen = (stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(3))
        healthy.bind(("127.0.35.1", 8601))
        frozen.bind(("127.0.35.2", 8601))
        client.settimeout(60)
        eventually(lambda: socket.gethostbyname("gateway"), 30)
        nginx = Running(Program(["nginx"]), directory, ["-e", "stderr", "-c", str(directory / "nginx.conf")])
        stack.callback(nginx.wait)
        stack.callback(nginx.send, signal.SIGTERM)  # SIGKILL would leave the worker running

        def ask(within_s):
            """Returns the replica that has received the query."""
            client.sendto(b"query", ("127.0.0.1", 8600))
            ready = select([healthy, frozen], [], [], within_s)[0]
            assert ready, "the load balancer has dropped a query"
            _, sender = ready[0].recvfrom(512)
            if ready[0] is healthy:
                healthy.sendto(b"answer", sender)
                assert client.recv(512) == b"answer"
            return ready[0]

        eventually(lambda: ask(1), 30)
        assert {ask(30) for _ in range(2 * UNANSWERED)} == {healthy, frozen}
