"""Keeps a configuration in memory that is stored in keys, and shows it after each change, until Ctrl-C.

python watch_config.py PREFIX [HOST:PORT]
"""

import sys
import time
from contextlib import suppress

import grpc

from rostra.v1.keys_pb2 import WatchKeysRequest, WatchKeysResponse
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub

OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.keepalive_time_ms", 10_000),  # without pings, a stream from a frozen or unreachable agent never fails
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
]


class Configuration:
    def __init__(self, prefix: str) -> None:
        self.values: dict[str, str] = {}
        self.request = WatchKeysRequest(key=prefix.encode(), with_prefix=True)
        self.is_being_read = False

    def follow(self, keys: KeyValueServiceStub) -> None:
        self.is_being_read = False  # the last stream may have failed between two parts
        for message in keys.WatchKeys(self.request):
            self.take(message)
            self.request.after.CopyFrom(message.position)  # where the next stream goes on
            if not message.more:
                print(self.values, flush=True)

    def take(self, message: WatchKeysResponse) -> None:
        if message.present and not self.is_being_read:  # all keys follow, in one message or several
            self.values.clear()
        self.is_being_read = message.present and message.more
        for record in message.changed:
            self.values[record.key.decode(errors="replace")] = record.value.decode(errors="replace")
        for key in message.removed:
            self.values.pop(key.decode(errors="replace"), None)


if __name__ == "__main__":
    configuration = Configuration(sys.argv[1])
    with suppress(KeyboardInterrupt):
        while True:
            try:
                address = sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1:8502"
                with grpc.insecure_channel(address, options=OPTIONS) as channel:
                    configuration.follow(KeyValueServiceStub(channel))
            except grpc.RpcError as error:
                print(f"lost the agent ({error.code().name}), trying again", flush=True)
                time.sleep(0.2)
