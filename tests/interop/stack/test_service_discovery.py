"""Prometheus finds services on a secure cluster, with the token and the settings of ``rostra grant``."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from tests.support.waiting import eventually

from .agent import cluster_of_init
from .isolation import isolated
from .programs import LIMIT_S, Prometheus, from_guide

pytestmark = pytest.mark.process


class Metrics(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"orders 1\n")


@isolated
def test_prometheus_finds_and_scrapes_what_is_registered() -> None:
    with cluster_of_init() as cluster, Prometheus() as prometheus, ThreadingHTTPServer(("", 8008), Metrics) as exporter:
        threading.Thread(target=exporter.serve_forever, daemon=True).start()
        api, grant = cluster.client.api, cluster.grant("prometheus", "-for=dc1")
        for service in (
            {"Name": "web", "Address": "127.0.0.2", "Port": 8008, "Tags": ["metrics"], "Meta": {"team": "a"}},
            {"Name": "shop", "Address": "127.0.0.3", "Port": 5432},
        ):
            api.put("/v1/agent/service/register", service).raise_for_status()
        settings = grant.settings + from_guide("job_name: patroni").replace("TOKEN", grant.token)
        prometheus.start(settings.replace("{server:", "{refresh_interval: 1s, server:"))

        def health() -> dict[str, str]:
            return {address: each["health"] for address, each in prometheus.targets().items()}

        eventually(lambda: health() == {"127.0.0.2:8008": "up", "127.0.0.3:8008": "up"}, LIMIT_S, "both are scraped")
        labels = prometheus.targets()["127.0.0.2:8008"]["discoveredLabels"]
        expected = {"service_id": "web", "tags": ",metrics,", "service_metadata_team": "a", "node": "client-1", "health": "passing"}
        assert {name: labels[f"__meta_consul_{name}"] for name in expected} == expected
        api.put("/v1/agent/service/deregister/web").raise_for_status()
        eventually(lambda: list(health()) == ["127.0.0.3:8008"], LIMIT_S, "the target is gone")
        exporter.shutdown()
