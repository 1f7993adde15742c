"""What the builders return, and which settings they reload."""

import ast
import asyncio
import inspect
import logging
import re
from importlib import import_module
from operator import attrgetter
from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.agent import compose as builders
from rostra.agent.compose.composition import compose
from rostra.agent.parent import PRELOADING, WORKER_VARIABLE
from rostra.common.model.identity import Identity
from rostra.common.telemetry import logs
from rostra.config import load
from rostra.config.values import ALL_ROLES
from tests.support.builders import context_for

IDENTITY = Identity("n1", "aaaaaaaa-0000-4000-8000-000000000001", "dc1", "127.0.0.1", server=True)


def process_of(role=None, before="", after=""):
    flags = ["-dev", f"-hcl={before}"] if before else ["-dev"]
    return context_for(load(flags, {}, role=role), IDENTITY, load=lambda: load([*flags, f"-hcl={after}"], {}, role=role))


@pytest.mark.parametrize("role", ALL_ROLES)
async def test_a_builder_comes_first_in_its_file_and_offers_what_it_says(role, monkeypatch):
    module, built = getattr(builders, role), []
    assert next(each.name for each in ast.parse(inspect.getsource(module)).body if hasattr(each, "name")) == "build"
    build = module.build
    monkeypatch.setattr(module, "build", lambda *arguments: built.append(build(*arguments)) or built[0])
    compose(process_of(before="acl { enabled = true }"))
    assert {name.rpartition(".")[2] for name in built[0].handlers.services} == set(re.findall(r"\w+Service", module.__doc__))
    assert module.__name__ in import_module(f"rostra.{role}").__doc__


@pytest.mark.parametrize(
    ("role", "is_server", "worker", "preloads"),
    [
        ("dns", True, None, True),
        ("dns", True, PRELOADING, True),
        ("dns", True, "plain", False),
        ("dns", False, None, False),
        ("gateway", True, None, False),
        (None, True, None, False),
    ],
)
async def test_only_the_separate_dns_of_a_server_preloads(monkeypatch, role, is_server, worker, preloads):
    if worker:
        monkeypatch.setenv(WORKER_VARIABLE, worker)
    process = context_for(load(["-dev"], {}, role=role), replace(IDENTITY, server=is_server))
    assert ("preloader" in {part.name for part in compose(process).services.parts}) == preloads
    await process.wiring.close()


@pytest.mark.parametrize("role", [None, "dns"])
async def test_the_views_of_other_datacenters_and_links_can_be_built(role):
    process = process_of(role)
    views = compose(process).views
    for make_hub in (views.datacenters._make_hub, views.datacenters._make_link_hub):
        assert (make_hub("west").home is None) == (views.hub.home is None)
    await process.wiring.close()


async def test_a_service_that_only_other_servers_have_answered_reports_that_it_waits(monkeypatch):
    process = process_of("dns")
    built = compose(process)
    monkeypatch.setattr(type(built.views.hub.home), "is_on_fallback", True)
    own = built.control.node.own
    own.started.set()
    assert "own catalog" in own.describe().reason
    await process.wiring.close()


async def test_client_facing_parts_are_marked_to_stop_first():
    assert {part.name for part in compose(process_of()).client_facing} == {"dns", "gateway", "watches", "gRPC port", "elections"}


@pytest.mark.parametrize(
    ("role", "applied"),
    [
        ("gossip", []),
        ("catalog", ["discard_check_output", "limits.request_limits.read_rate"]),
        ("dns", ["dns_config.node_ttl"]),
    ],
)
async def test_a_key_without_a_reader_in_the_process_is_not_listed(role, applied):
    changed = """
        discard_check_output = true
        dns_config { node_ttl = "1s" }
        limits { rpc_rate = 5 kv_max_value_size = 4 request_limits { read_rate = 5 } }
        telemetry { filter_default = false }
    """
    process = process_of(role, after=changed)
    compose(process)
    assert await process.reloader.reload() == (applied, ())
    await process.wiring.close()


async def test_a_reload_completes_although_its_caller_is_cancelled():
    reloader = process_of(after='log_level = "error"').reloader
    storing, stored, applied = asyncio.Event(), asyncio.Event(), asyncio.Queue()

    async def store(level):
        storing.set()
        await stored.wait()

    reloader.register(lambda new: new.logs.level, commit=store, apply=applied.put_nowait)
    caller = asyncio.create_task(reloader.reload())
    await storing.wait()
    caller.cancel()
    stored.set()
    assert await asyncio.wait_for(applied.get(), 60) == reloader.loaded.settings.logs.level


async def test_a_reload_that_cannot_be_stored_changes_nothing():
    reloader, applied = process_of(after='log_level = "error"').reloader, []
    before = reloader.loaded

    async def store(level):
        raise OSError("disk full")

    reloader.register(lambda new: new.logs.level, prepare=lambda level: lambda: applied.append(level), apply=applied.append)
    reloader.register(lambda new: new.logs.level, commit=store)
    with pytest.raises(OSError, match="disk full"):
        await reloader.reload()
    assert (applied, reloader.loaded) == ([], before)


def test_a_level_that_is_reloaded_during_a_monitor_outlasts_it(monkeypatch, caplog):
    root = logging.getLogger("rostra")
    caplog.set_level(logging.INFO, "rostra")
    monkeypatch.setattr(root, "handlers", [logging.NullHandler()])
    with logs.tapped("error", as_json=False, notify=lambda: None) as monitor:
        logs.set_level("debug")
        assert monitor.level == logging.ERROR
    assert root.level == logging.DEBUG


def test_the_functions_of_the_documented_request_exist():
    page = (Path(__file__).parents[4] / "docs/architecture.md").read_text()
    steps = re.findall(r"(?m)^\| \d \| `(.+?)` \| `(.+?)`", page)
    assert len(steps) == 7
    assert all(callable(attrgetter(function)(import_module(f"rostra.{module}"))) for function, module in steps)
