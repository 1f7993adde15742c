"""Forks agents and client commands for ``prepared``. ``rostra.testing`` does the same for users' tests; here, a process may also enter a
network namespace, or run a module of the tests."""

import ctypes
import os
import runpy
import sys
from collections.abc import Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, Final, NoReturn

ROOT: Final = Path(__file__).parents[3]
RELEASE_VARIABLE: Final = "RUNS_A_RELEASE"


def main() -> int:
    """Until the other end of standard input is closed. In a forked process, returns its exit code."""
    request: Mapping[str, Any] = {}

    def prepare(own: Mapping[str, Any]) -> None:
        nonlocal request
        request = own
        if own["namespace"]:
            enter(Path("/run/netns", own["namespace"]))
        if own.get("file_calls"):
            runpy.run_path(str(Path(__file__).with_name("file_calls.py")))["report_to"](own["file_calls"])
        if own.get("module"):
            sys.path.insert(0, str(ROOT))
            end(import_module(own["module"]).main() or 0)

    import_agent, serve = fork_functions()
    import_agent()
    code = serve(prepare)
    if request.get("is_client"):
        end(code)
    return code


def fork_functions() -> tuple[Any, Any]:
    """Returns the functions that import the agent and serve requests. A release keeps its names when this tree renames them."""
    if RELEASE_VARIABLE in os.environ:
        released = vars(import_module(".fork_server", "rostra.testing"))
        return released["import_agent"], released["serve"]
    from rostra.testing.fork_server import import_agent, serve

    return import_agent, serve


def end(code: int) -> NoReturn:
    """At once: to take all imported modules apart takes longer than most commands."""
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def enter(namespace: Path) -> None:
    with namespace.open() as file:
        os.setns(file)


def call(name: str, *arguments: int) -> None:
    """A function of the C library that returns 0 if it succeeds."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), name)


if __name__ == "__main__":
    sys.exit(main())
