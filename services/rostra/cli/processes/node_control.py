"""The control socket through which ``rostra up -stop``, ``-kill`` and ``-start`` reach the ``rostra up`` that runs the cluster.

The request and the response are one line of JSON each.

On Linux, the socket is abstract (unix(7)), so it leaves no file, and belongs to the same network namespace as the cluster's ports. It has
no file permissions, so each end checks the user of the other. On macOS, it is a file in the temporary directory.
"""

import asyncio
import json
import os
import socket
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager, suppress
from typing import Final

from rostra.cli.output import reason_of
from rostra.common.net.listening import remove_closed_socket, remove_stale_socket
from rostra.common.system import peer_user, socket_address
from rostra.errors import AddressTaken, BadRequest, RostraError, Unavailable

VERBS: Final = ("stop", "kill", "start")
DEFAULT_HTTP_PORT: Final = 8500
REQUEST_TIMEOUT_S: Final = 120.0
"""Longer than a node may take to stop or to start."""


def command(port: int, verb: str, name: str) -> str:
    """Returns the command line that applies ``verb`` to a node of the cluster with this HTTP port."""
    return f"rostra up -{verb} {name}" + ("" if port == DEFAULT_HTTP_PORT else f" -http-port {port}")


@contextmanager
def listen(port: int) -> Generator[socket.socket]:
    """Opens the socket of the cluster with this HTTP port. Raises ``BadRequest`` if that cluster runs already."""
    address = _address(port)
    is_file = os.path.isabs(address)
    listener = socket.socket(socket.AF_UNIX)
    try:
        if is_file:
            remove_stale_socket("rostra up: control socket", address)
        listener.bind(address)
        listener.listen()
    except OSError, AddressTaken:
        listener.close()
        raise BadRequest(
            f"rostra up: a cluster with the HTTP port {port} is already running; stop it with Ctrl-C in its terminal"
        ) from None
    try:
        yield listener
    finally:
        listener.close()
        if is_file:
            remove_closed_socket(address)


async def serve(listener: socket.socket, handle: Callable[[str, str], Awaitable[str]]) -> asyncio.Server:
    """Calls ``handle(verb, node)`` for each request. The response is its result, or its ``RostraError``."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with suppress(OSError, ValueError, TypeError, RecursionError):  # an invalid request, or the client has disconnected
                if not _is_own_user(writer.get_extra_info("socket")):
                    return
                verb, name = map(str, json.loads(await reader.readline()))
                try:
                    result = [True, await handle(verb, name)]
                except RostraError as error:
                    result = [False, str(error)]
                writer.write(json.dumps(result).encode() + b"\n")
                await writer.drain()
        finally:
            writer.close()

    return await asyncio.start_unix_server(respond, sock=listener)


def send_request(port: int, verb: str, name: str) -> str:
    """Sends a request, and returns the response text once it has been carried out. Raises ``RostraError`` on failure."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(REQUEST_TIMEOUT_S)
        try:
            connection.connect(_address(port))
            if not _is_own_user(connection):
                raise Unavailable(f"rostra up: -{verb}: the cluster with the HTTP port {port} belongs to another user")
            connection.sendall(json.dumps([verb, name]).encode() + b"\n")
            with connection.makefile("rb") as response:
                is_done, text = json.loads(response.readline())
        except ConnectionRefusedError, FileNotFoundError:
            advice = "start one with rostra up -servers 3"
            raise Unavailable(f"rostra up: -{verb}: you run no cluster with the HTTP port {port}; {advice}") from None
        except (OSError, ValueError) as error:
            reason = reason_of(error) if isinstance(error, OSError) else "it has stopped"
            raise Unavailable(f"rostra up: -{verb}: the cluster is not responding: {reason}") from None
    if not is_done:
        raise RostraError(f"rostra up: -{verb}: {text}")
    return str(text)


def _address(port: int) -> str:
    return socket_address(f"rostra-up-{os.geteuid()}-{port}")


def _is_own_user(connection: socket.socket) -> bool:
    return peer_user(connection) == os.geteuid()
