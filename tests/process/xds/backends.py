"""gRPC servers that say who they are."""

import threading
from concurrent import futures
from typing import Any

import grpc

from tests.support.ports import free_port

from ..harness.deployment import HOST

HOLD_S = 30.0


class Backend(grpc.GenericRpcHandler):
    """One server. ``Who`` answers its name at once, ``Hold`` after ``release`` is set."""

    def __init__(self, name: str, credentials: grpc.ServerCredentials | None = None) -> None:
        self.name = name
        self.port = free_port()
        self.is_holding = threading.Event()
        self.release = threading.Event()
        self._server = grpc.server(futures.ThreadPoolExecutor(4))
        self._server.add_generic_rpc_handlers((self,))
        if credentials is None:
            self._server.add_insecure_port(f"{HOST}:{self.port}")
        else:
            self._server.add_secure_port(f"{HOST}:{self.port}", credentials)
        self._server.start()

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any]:
        return grpc.unary_unary_rpc_method_handler(self._hold if handler_call_details.method.endswith("/Hold") else self._who)

    def stop(self) -> None:
        self._server.stop(0).wait()

    def _who(self, request: bytes, context: grpc.ServicerContext) -> bytes:
        return self.name.encode()

    def _hold(self, request: bytes, context: grpc.ServicerContext) -> bytes:
        self.is_holding.set()
        self.release.wait(HOLD_S)
        return self.name.encode()
