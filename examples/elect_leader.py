"""Takes part in an election until Ctrl-C. Of all programs with the same key, one leads; when it ends or loses its agent, another one does.

python elect_leader.py KEY NAME [HOST:PORT]
"""

import signal
import sys
import threading
from collections.abc import Iterator

import grpc

from rostra.v1.sessions_pb2 import ElectRequest
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

OPTIONS = [
    ("grpc.enable_http_proxy", 0),
    ("grpc.keepalive_time_ms", 10_000),  # without pings, a stream from a frozen or unreachable agent never fails
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
]
stop = threading.Event()


def requests(key: str, name: str) -> Iterator[ElectRequest]:
    yield ElectRequest(key=key.encode(), value=name.encode())
    stop.wait()  # Closing the stream leaves the election. If it breaks instead, the next leader must wait for the lock delay.


def take_part(sessions: SessionServiceStub, key: str, name: str) -> None:
    for place in sessions.Elect(requests(key, name)):
        if place.leads:  # Begin the work. Send the token with each order: the receiver refuses one that is smaller than the last.
            print(f"{name} leads with the token {place.lock_index}", flush=True)
        else:  # Stop the work.
            print(f"{name} follows {place.leader_value.decode(errors='replace') or 'nobody'}", flush=True)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, lambda *_: stop.set())
    while not stop.is_set():
        try:
            address = sys.argv[3] if len(sys.argv) > 3 else "127.0.0.1:8502"
            with grpc.insecure_channel(address, options=OPTIONS) as channel:
                take_part(SessionServiceStub(channel), *sys.argv[1:3])
        except grpc.RpcError as error:
            print(f"{sys.argv[2]} does not lead: lost the agent ({error.code().name}), trying again", flush=True)
            stop.wait(0.2)
