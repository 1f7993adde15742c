"""What a program gets with ``import rostra.client``."""

from __future__ import annotations

import inspect
import subprocess
import sys

from rostra.client import agent, catalog, client, health, keys, locks, sessions, sync

SLOW = {"asyncio", "ssl", "socket", "http", "email", "logging", "json", "urllib", "random", "subprocess", "threading", "selectors"}
"""Modules that would take most of the 50 ms that the import may take. ``Client()`` imports what it needs of them."""
HALVES = [
    (agent.Agent, sync.Agent), (catalog.Catalog, sync.Catalog), (client.Client, sync.Client), (health.Health, sync.Health),
    (keys.Keys, sync.Keys), (locks.Lock, sync.Lock), (locks.Election, sync.Election), (sessions.Sessions, sync.Sessions),
]  # fmt: skip


def modules_after(code: str) -> set[str]:
    done = subprocess.run([sys.executable, "-c", f"{code}\nimport sys; print(*sys.modules)"], capture_output=True, text=True, check=True)
    return set(done.stdout.split())


def test_the_import_is_quick_and_takes_nothing_but_the_standard_library() -> None:
    """Time itself would say more about the machine."""
    imported = modules_after("from rostra.client import *") - modules_after("pass")
    assert {name.partition(".")[0] for name in imported} & SLOW == set()
    used = modules_after("import rostra.client.sync; rostra.client.sync.Client()") - modules_after("pass")
    assert {name.partition(".")[0] for name in used} <= {*sys.stdlib_module_names, "rostra"}
    own = ("rostra.client", "rostra.connecting")
    assert {name for name in used if name.startswith("rostra") and not name.startswith(own)} == {"rostra", "rostra.version"}


def test_the_commands_import_only_the_settings_and_the_errors() -> None:
    imported = {name for name in modules_after("import rostra.cli.http_api") if name.startswith("rostra.client.")}
    assert imported == {"rostra.client.settings", "rostra.client.errors"}


def test_the_package_lists_its_names_before_they_are_imported() -> None:
    modules_after("import rostra.client as c; assert set(c.__all__) <= set(dir(c)) and not hasattr(c, 'nothing')")


def test_the_synchronous_client_has_every_method_with_the_same_parameters() -> None:
    for whole, half in HALVES:
        for name, member in vars(whole).items():
            if inspect.isfunction(member) and not name.startswith("_"):
                assert inspect.signature(getattr(half, name)) == inspect.signature(member), f"{whole.__name__}.{name}"
