"""The transports of ``rostra.client.httpx``, for httpx2.

Both libraries have the same API, but each accepts only its own classes. So this module runs the source of the other one under its own name,
and that source then imports httpx2. Type checkers cannot follow this, and read the declarations instead.
"""

from importlib.machinery import PathFinder
from os.path import dirname
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import httpx2

    from rostra.client import Client, sync

    class Transport(httpx2.BaseTransport):
        def __init__(
            self, client: sync.Client | None = None, *, tries: int = 3, wait: float = 1.0, avoid: float = 10.0, **options: Any
        ) -> None: ...

    class AsyncTransport(httpx2.AsyncBaseTransport):
        def __init__(
            self, client: Client | None = None, *, tries: int = 3, wait: float = 1.0, avoid: float = 10.0, **options: Any
        ) -> None: ...

else:  # not importlib.util.find_spec: under pytest, its loader has no get_code
    exec(PathFinder.find_spec("rostra.client.httpx", [dirname(__file__)]).loader.get_code("rostra.client.httpx"))  # noqa: S102
