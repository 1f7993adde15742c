"""Shows the instances of one service after each change, until Ctrl-C. It goes on when the agent was away.

python watch_service.py NAME [HOST:PORT]
"""

import os
import sys
import time
from contextlib import suppress

import grpc

from rostra.v1.catalog_pb2 import WatchServiceInstancesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub

OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.keepalive_time_ms", 10_000),  # without pings, a stream from a frozen or unreachable agent never fails
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
]


def watch(catalog: CatalogServiceStub, service: str) -> None:
    token = (("x-consul-token", os.environ.get("CONSUL_HTTP_TOKEN", "")),)
    request = WatchServiceInstancesRequest(service=service, in_parts=True, without_check_outputs=True)
    places: list[str] = []
    for message in catalog.WatchServiceInstances(request, metadata=token):
        places += [f"{each.service.address or each.node.address}:{each.service.port}" for each in message.instances]
        if not message.more:  # the list is complete
            print(f"{service}:", *places, flush=True)
            places = []


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        while True:
            try:
                address = sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1:8502"
                with grpc.insecure_channel(address, options=OPTIONS) as channel:
                    watch(CatalogServiceStub(channel), sys.argv[1])
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED, grpc.StatusCode.INTERNAL):
                    sys.exit(f"{error.code().name}: {error.details()}")  # for example, the token was deleted
                print(f"lost the agent ({error.code().name}), trying again", flush=True)
                time.sleep(0.2)
