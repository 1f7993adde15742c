"""Does a job that only one program at a time may do. Start it twice: the second one waits for the first.

python take_turns.py KEY [HOST:PORT]
"""

import sys
import time

import grpc

from rostra.v1.agent_pb2 import GetSelfRequest
from rostra.v1.agent_pb2_grpc import AgentServiceStub
from rostra.v1.keys_pb2 import PutKeyRequest
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.sessions_pb2 import CreateSessionRequest, DestroySessionRequest, RenewSessionRequest, Session
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

TIMEOUT_S = 10.0


def main(key: bytes, address: str) -> None:
    with grpc.insecure_channel(address, options=[("grpc.enable_http_proxy", 0)]) as channel:
        keys, sessions = KeyValueServiceStub(channel), SessionServiceStub(channel)
        node = AgentServiceStub(channel).GetSelf(GetSelfRequest(), timeout=TIMEOUT_S).node.name  # the session ends with this node
        session = sessions.CreateSession(CreateSessionRequest(session=Session(node=node, ttl="15s")), timeout=TIMEOUT_S).id
        try:
            while not keys.PutKey(PutKeyRequest(key=key, acquire=session), timeout=TIMEOUT_S).applied:
                print("waiting", flush=True)
                pause(sessions, session)
            for step in range(1, 4):
                print(f"step {step}", flush=True)
                pause(sessions, session)
            keys.PutKey(PutKeyRequest(key=key, release=session), timeout=TIMEOUT_S)  # else the next one waits for the lock delay
            print("done")
        finally:
            sessions.DestroySession(DestroySessionRequest(id=session), timeout=TIMEOUT_S)


def pause(sessions: SessionServiceStub, session: str) -> None:
    """A session that is not renewed for 15 s may end, and the lock with it. If this fails, the job must stop."""
    time.sleep(0.5)
    sessions.RenewSession(RenewSessionRequest(id=session), timeout=TIMEOUT_S)


if __name__ == "__main__":
    main(sys.argv[1].encode(), sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1:8502")
