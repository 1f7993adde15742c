"""Makes a wrapper look like the ASGI application that it wraps. The application itself is not modified, so it can be registered twice."""

import inspect
from collections.abc import Awaitable, Callable
from functools import wraps
from typing import Any, cast


def transparent_wrapper[App: Callable[..., Awaitable[None]]](wrapper: Callable[..., Awaitable[None]], app: App) -> App:
    """Returns an object that calls ``wrapper``. Its attributes are those of ``app``, and so is the class that ``isinstance`` sees."""

    async def function(scope: Any, receive: Any, send: Any) -> None:
        await wrapper(scope, receive, send)

    if inspect.isroutine(app):
        return cast("App", wraps(app)(function))

    class Registered:
        async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
            await wrapper(scope, receive, send)

        def __getattribute__(self, name: str) -> Any:
            return function if name == "__call__" else getattr(app, name)

        def __setattr__(self, name: str, value: object) -> None:
            setattr(app, name, value)

        def __delattr__(self, name: str) -> None:
            delattr(app, name)

        def __dir__(self) -> list[str]:
            return dir(app)

        def __repr__(self) -> str:
            return repr(app)

        def __eq__(self, other: object) -> bool:
            return app == other

        def __hash__(self) -> int:
            return hash(app)

    return cast("App", Registered())
