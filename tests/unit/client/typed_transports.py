"""A program for mypy, which fails if a transport does not fit its library, or if a line with ``ignore`` is no error. It is never run."""

import httpx
import httpx2

from rostra.client import Client, sync
from rostra.client import httpx as first
from rostra.client import httpx2 as second

httpx.Client(transport=first.Transport(sync.Client(), tries=2, wait=1, avoid=1, verify=False))
httpx2.Client(transport=second.Transport(sync.Client(), tries=2, wait=1, avoid=1, verify=False))
httpx.AsyncClient(transport=first.AsyncTransport(Client(), tries=2, wait=1, avoid=1, verify=False))
httpx2.AsyncClient(transport=second.AsyncTransport(Client(), tries=2, wait=1, avoid=1, verify=False))

httpx.Client(transport=second.Transport())  # type: ignore[arg-type]
httpx2.Client(transport=first.Transport())  # type: ignore[arg-type]
httpx2.AsyncClient(transport=second.Transport())  # type: ignore[arg-type]
second.Transport(Client())  # type: ignore[arg-type]
