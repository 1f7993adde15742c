"""A small HTTP server that stands for an identity provider or for the API server of Kubernetes."""

import asyncio
import json
import ssl
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import jwt
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from .credentials import CURVE, certificate

HOST = "127.45.1.1"
ELSEWHERE = "127.45.257"
"""The same address in a form that the C library reads without a lookup. To rostra it is a name, which can lead to another machine.
Not for Consul, which would ask DNS."""
KEY_SET = "application/jwk-set+json"


def key_set(**keys: Any) -> tuple[int, Any]:
    """A page with public keys by ID."""
    return 200, {"keys": [{**jwt.algorithms.ECAlgorithm.to_jwk(key.public_key(), as_dict=True), "kid": name} for name, key in keys.items()]}


def redirect(location: str, status: int = 302) -> bytes:
    return f"HTTP/1.1 {status} x\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n".encode()


class Provider:
    """Answers each path with ``pages[path]``: status and JSON, or raw bytes. Notes the requests."""

    def __init__(self) -> None:
        self.pages: dict[str, tuple[int, Any] | bytes] = {}
        self.types: dict[str, str] = {}
        """The media type that a request for a path must accept by name, as Kubernetes demands it."""
        self.requests: list[tuple[str, str, bytes]] = []
        """Method, path and body."""
        self.heads: list[str] = []
        self.asked = asyncio.Event()
        """Set by each request."""
        self.release = asyncio.Event()
        """Answers wait while it is cleared."""
        self.release.set()
        self.url = ""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        method, path, _ = head.split(" ", 2)
        length = next((int(line.partition(":")[2]) for line in head.lower().split("\r\n") if line.startswith("content-length:")), 0)
        self.requests.append((method, path, await reader.readexactly(length)))
        self.heads.append(head)
        self.asked.set()
        await self.release.wait()
        page = self.pages.get(path, (404, "not found"))
        accepted = next((line for line in head.lower().split("\r\n") if line.startswith("accept:")), None)
        if accepted is not None and self.types.get(path, "") not in accepted:
            page = (406, "")
        if isinstance(page, tuple):
            body = json.dumps(page[1]).encode()
            page = (
                b"HTTP/1.1 %d x\r\nContent-Length: %d\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n" % (page[0], len(body))
                + body
            )
        writer.write(page)
        if not page:
            await reader.read()  # until the client has waited long enough; Python closes a connection that nobody holds
        writer.close()


@asynccontextmanager
async def provider(directory: Path | None = None) -> AsyncGenerator[Provider]:
    """Started, on a loopback address. With ``directory``, it speaks TLS, and its certificate is there."""
    made, context = Provider(), None
    if directory is not None:
        chain, key = directory / "certificate.pem", directory / "key.pem"
        chain.write_text(certificate(HOST))
        key.write_bytes(CURVE.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(chain, key)
    async with await asyncio.start_server(made.serve, HOST, 0, ssl=context) as server:
        made.url = f"{'http' if context is None else 'https'}://{HOST}:{server.sockets[0].getsockname()[1]}"
        yield made
