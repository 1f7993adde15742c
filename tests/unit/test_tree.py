"""Rules about the tree itself (CONTRIBUTING.md, "Layout")."""

from __future__ import annotations

import ast
import gc
import subprocess
import sys
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCE_ROOTS = ("services", "gateway", "proto")
ROLES = ("gossip", "consensus", "catalog", "dns", "local", "gateway")
SHARED = {
    "rostra.v1", "rostra.model", "rostra.filters", "rostra.backup", "rostra.role_clients", "rostra.views", "rostra.errors", "rostra.rpc",
    "rostra.telemetry", "rostra.version", "rostra.durable", "rostra.locks", "rostra.process_limits", "rostra.client_tls",
    "rostra.text_files", "rostra.listening", "rostra.config.durations", "rostra.config.document", "rostra.access", "rostra.base64_text",
    "rostra.accepting",
}  # fmt: skip
"""What a role may lean on: contracts, values, clients, views, and the plumbing. Not the agent, nor its configuration but for the
spelling of durations and the parser of HCL: a role is given settings of its own."""

CORES = (
    "services/rostra/access/*.py",
    "services/rostra/model/access.py",
    "services/rostra/model/access_rules.py",
    "services/rostra/model/autopilot.py",
    "services/rostra/backup/archive.py",
    "services/rostra/model/catalog.py",
    "services/rostra/model/consistency.py",
    "services/rostra/model/coordinates.py",
    "services/rostra/model/events.py",
    "services/rostra/model/identity.py",
    "services/rostra/model/keys.py",
    "services/rostra/model/key_rules.py",
    "services/rostra/model/members.py",
    "services/rostra/model/nearness.py",
    "services/rostra/model/queries.py",
    "services/rostra/model/query_*.py",
    "services/rostra/model/servers.py",
    "services/rostra/model/sessions.py",
    "services/rostra/model/topics.py",
    "services/rostra/filters/*.py",
    "services/rostra/gossip/awareness.py",
    "services/rostra/gossip/broadcasts.py",
    "services/rostra/gossip/conflict.py",
    "services/rostra/gossip/coordinates.py",
    "services/rostra/gossip/core.py",
    "services/rostra/gossip/departure.py",
    "services/rostra/gossip/dissemination.py",
    "services/rostra/gossip/events.py",
    "services/rostra/gossip/expressions.py",
    "services/rostra/gossip/keyring.py",
    "services/rostra/gossip/key_queries.py",
    "services/rostra/gossip/lamport.py",
    "services/rostra/gossip/membership.py",
    "services/rostra/gossip/probe.py",
    "services/rostra/gossip/queries.py",
    "services/rostra/gossip/serf.py",
    "services/rostra/gossip/serf_members.py",
    "services/rostra/gossip/suspicion.py",
    "services/rostra/gossip/timing.py",
    "services/rostra/gossip/versions.py",
    "services/rostra/gossip/wire/*.py",
    "services/rostra/consensus/configuration.py",
    "services/rostra/consensus/core.py",
    "services/rostra/consensus/events.py",
    "services/rostra/consensus/lease.py",
    "services/rostra/consensus/log.py",
    "services/rostra/consensus/messages.py",
    "services/rostra/consensus/model.py",
    "services/rostra/consensus/progress.py",
    "services/rostra/consensus/quorum.py",
    "services/rostra/consensus/read_index.py",
    "services/rostra/consensus/ready.py",
    "services/rostra/catalog/access_commands.py",
    "services/rostra/catalog/access_reads.py",
    "services/rostra/catalog/access_tables.py",
    "services/rostra/catalog/access_writes.py",
    "services/rostra/catalog/change_lists.py",
    "services/rostra/catalog/changes.py",
    "services/rostra/catalog/effects.py",
    "services/rostra/catalog/history.py",
    "services/rostra/catalog/console/finder.py",
    "services/rostra/catalog/console/impact.py",
    "services/rostra/catalog/console/locks.py",
    "services/rostra/catalog/console/overview.py",
    "services/rostra/catalog/console/rows.py",
    "services/rostra/catalog/console/standing.py",
    "services/rostra/catalog/console/targets.py",
    "services/rostra/catalog/console/window.py",
    "services/rostra/catalog/logins/addresses.py",
    "services/rostra/catalog/logins/bindings.py",
    "services/rostra/catalog/logins/keys.py",
    "services/rostra/catalog/logins/settings.py",
    "services/rostra/catalog/logins/web_tokens.py",
    "services/rostra/catalog/command_rights.py",
    "services/rostra/catalog/record_types.py",
    "services/rostra/catalog/topic_types.py",
    "services/rostra/catalog/transaction_reads.py",
    "services/rostra/catalog/visibility.py",
    "services/rostra/model/commands.py",
    "services/rostra/catalog/reconcile.py",
    "services/rostra/catalog/backup.py",
    "services/rostra/catalog/deletions.py",
    "services/rostra/catalog/frames.py",
    "services/rostra/catalog/journal.py",
    "services/rostra/catalog/key_*.py",
    "services/rostra/catalog/moment.py",
    "services/rostra/catalog/query_commands.py",
    "services/rostra/catalog/query_results.py",
    "services/rostra/catalog/query_table.py",
    "services/rostra/catalog/registrations.py",
    "services/rostra/catalog/restore.py",
    "services/rostra/catalog/results.py",
    "services/rostra/model/rules.py",
    "services/rostra/catalog/server_health.py",
    "services/rostra/catalog/session_commands.py",
    "services/rostra/catalog/session_table.py",
    "services/rostra/catalog/sorted_records.py",
    "services/rostra/catalog/state.py",
    "services/rostra/catalog/store.py",
    "services/rostra/catalog/tables.py",
    "services/rostra/catalog/topic_indexes.py",
    "services/rostra/catalog/transactions.py",
    "services/rostra/catalog/watched_keys.py",
    "services/rostra/local/core.py",
    "services/rostra/local/event_buffer.py",
    "services/rostra/local/guard.py",
    "services/rostra/local/spellings.py",
    "services/rostra/views/barriers.py",
    "services/rostra/views/near_leader.py",
    "services/rostra/views/publisher.py",
    "services/rostra/views/rebalance.py",
    "services/rostra/views/session.py",
    "services/rostra/views/view.py",
    "services/rostra/dns/answer.py",
    "services/rostra/dns/answers.py",
    "services/rostra/dns/core.py",
    "services/rostra/dns/explanations.py",
    "services/rostra/dns/message.py",
    "services/rostra/dns/names.py",
    "services/rostra/dns/node_answers.py",
    "services/rostra/dns/records.py",
    "services/rostra/dns/service_answers.py",
    "services/rostra/dns/wire.py",
    "services/rostra/dns/zone.py",
    "services/rostra/xds/endpoints.py",
    "services/rostra/xds/names.py",
    "services/rostra/xds/resources.py",
    "services/rostra/xds/session.py",
)
"""Files that are pure protocol, or maths, or values: patterns below the root."""
IMPURE = {"asyncio", "grpc", "socket", "ssl", "time", "threading", "subprocess", "select", "selectors", "uvloop", "logging"}
GLOBAL_RANDOM = {
    *(f"random.{name}" for name in ("random", "uniform", "randrange", "randint", "choice", "choices", "shuffle", "sample", "getrandbits")),
    "os.urandom", "uuid.uuid1", "uuid.uuid4",
}  # fmt: skip
HEAVY = {"grpc", "uvloop", "uvicorn", "starlette", "lmdb", "dnslib", "dns", "google", "cryptography", "prometheus_client"}
CHECKS_OF_USERS = "services/rostra/local/checks/grpc_health.py"
"""It asks what users registered, with the TLS that they registered."""
PROGRAMS_OF_USERS = "services/rostra/client/stream_calls.py"
"""It runs in programs of users, with their certificates."""
MODULES = [path for root in SOURCE_ROOTS for path in sorted((ROOT / root / "rostra").rglob("*.py")) if "_pb2" not in path.name]


@pytest.fixture(scope="module", autouse=True)
def _trees_are_no_garbage() -> Iterator[None]:
    """To look through all of them again and again takes the collector longer than it takes to parse them."""
    gc.disable()
    yield
    gc.enable()
    parsed.cache_clear()


@cache
def parsed(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


@cache
def imports(path: Path) -> Sequence[str]:
    """Full names of the modules that a file imports; those for type checkers only are left out."""
    found: list[str] = []
    for statement in _statements(parsed(path).body):
        if isinstance(statement, ast.Import):
            found += [alias.name for alias in statement.names]
        elif isinstance(statement, ast.ImportFrom):
            assert statement.level == 0, f"{path}: relative import"
            found += [f"{statement.module}.{alias.name}" for alias in statement.names]
    return found


@cache
def calls(path: Path) -> Collection[str]:
    """What a file calls, as it is written there."""
    return {ast.unparse(node.func) for node in ast.walk(parsed(path)) if isinstance(node, ast.Call)}


def _statements(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    for statement in body:
        if isinstance(statement, ast.If) and ast.unparse(statement.test) == "TYPE_CHECKING":
            continue
        yield statement
        for child in ast.walk(statement):
            if child is not statement and isinstance(child, ast.Import | ast.ImportFrom):
                yield child


def core_files() -> list[Path]:
    return [path for pattern in CORES for path in sorted(ROOT.glob(pattern))]


def named(path: Path) -> str:
    return str(path.relative_to(ROOT))


def test_one_source_root_has_the_init_of_rostra_which_finds_the_others() -> None:
    """A second one would hide the packages of the first."""
    assert [root for root in SOURCE_ROOTS if (ROOT / root / "rostra" / "__init__.py").exists()] == ["services"]
    import rostra
    import rostra.gateway
    import rostra.v1

    assert rostra.__version__ == rostra.version.VERSION


def test_every_package_says_what_it_is_for_and_that_it_is_typed() -> None:
    packages = {path.parent for path in MODULES if path.parent.name != "rostra"}
    assert len(packages) > len(ROLES)
    for package in packages:
        init = package / "__init__.py"
        assert init.exists(), f"{named(package)} has no __init__.py"
        assert ast.get_docstring(parsed(init)), f"{named(init)} has no docstring"
    for root in SOURCE_ROOTS:
        for package in (path for path in (ROOT / root / "rostra").iterdir() if path.is_dir() and path.name != "__pycache__"):
            assert (package / "py.typed").exists(), f"{named(package)} has no py.typed"


@pytest.mark.parametrize(
    "package",
    [
        *(f"services/rostra/{name}" for name in ROLES if name != "gateway"),
        "gateway/rostra/gateway",
        "services/rostra/views",
        "services/rostra/xds",
        "services/rostra/rpc",
        "services/rostra/model",
        "services/rostra/agent",
        "services/rostra/access",
        "services/rostra/client",
        "services/rostra/client/serving",
    ],
)
def test_the_map_of_a_package_names_each_of_its_modules(package: str) -> None:
    """In the ``__init__.py``, in the order of the data."""
    folder = ROOT / package
    text = (folder / "__init__.py").read_text()
    modules = {path.stem for path in folder.glob("*.py")} - {"__init__", "__main__"}
    assert {module for module in modules if f"``{module}``" not in text} == set()


def test_every_module_has_a_docstring() -> None:
    assert [named(path) for path in MODULES if not ast.get_docstring(parsed(path))] == []


def test_every_core_that_is_listed_exists() -> None:
    assert [pattern for pattern in CORES if not list(ROOT.glob(pattern))] == []


def test_cores_import_no_loop_no_socket_and_no_clock() -> None:
    found = {named(path): {module.partition(".")[0] for module in imports(path)} & IMPURE for path in core_files()}
    assert {path: modules for path, modules in found.items() if modules} == {}


def test_cores_use_no_global_randomness() -> None:
    assert [(named(path), found) for path in core_files() if (found := GLOBAL_RANDOM & calls(path))] == []


def test_the_client_leans_on_nothing_else_of_rostra() -> None:
    """Programs import it without the libraries of the agent."""
    found = strangers(ROOT / "services/rostra/client", {"rostra.client"})
    assert [each for each in found if not each.startswith(f"{PROGRAMS_OF_USERS} imports rostra.v1")] == []


@pytest.mark.parametrize("role", ROLES)
def test_roles_know_each_other_by_contracts_clients_and_views_only(role: str) -> None:
    folder = ROOT / ("gateway" if role == "gateway" else "services") / "rostra" / role
    foreign = {"rostra.etcd"} if role == "consensus" else set()
    assert strangers(folder, SHARED | foreign | {f"rostra.{role}"}) == []


def test_xds_leans_on_what_roles_share_and_on_the_names_of_dns() -> None:
    """A name must mean the same to both."""
    names = {"rostra.dns.names", "rostra.dns.wire"}
    assert strangers(ROOT / "services/rostra/xds", SHARED | names | {"rostra.xds", "rostra.envoy"}) == []


@pytest.mark.parametrize(
    "package", sorted({name.removeprefix("rostra.") for name in SHARED if (ROOT / "services" / name.replace(".", "/")).is_dir()})
)
def test_what_roles_share_knows_no_role(package: str) -> None:
    assert strangers(ROOT / "services" / "rostra" / package, SHARED) == []


def strangers(folder: Path, allowed: set[str]) -> list[str]:
    """Imports of rostra's own modules that are in none of these packages."""
    found = []
    for path in sorted(folder.rglob("*.py")):
        for module in imports(path):
            is_known = any(module == name or module.startswith(f"{name}.") for name in allowed)
            if module.startswith("rostra.") and not is_known:
                found.append(f"{named(path)} imports {module}")
    return found


@pytest.mark.parametrize(
    ("called", "allowed"),
    [
        ("insecure_channel", {"services/rostra/rpc/channels.py", CHECKS_OF_USERS, PROGRAMS_OF_USERS}),
        ("secure_channel", {"services/rostra/rpc/channels.py", CHECKS_OF_USERS, PROGRAMS_OF_USERS}),
        ("add_insecure_port", {"services/rostra/rpc/doors.py"}),
        ("add_secure_port", {"services/rostra/rpc/doors.py"}),
    ],
)
def test_channels_and_ports_are_made_in_one_place_that_knows_of_tls(called: str, allowed: set[str]) -> None:
    found = {named(path) for path in MODULES if called in {function.rpartition(".")[2] for function in calls(path)}}
    assert found <= allowed


def test_nobody_goes_past_the_connector() -> None:
    """``rostra.rpc.channels.connect`` is plaintext: a process asks its connector, which knows the certificates."""
    bare = {"rostra.rpc.channels.connect", "rostra.rpc.channels.PlainConnector", "rostra.rpc.channels"}
    assert [named(path) for path in MODULES if bare & set(imports(path))] == ["services/rostra/tls/connector.py"]


def test_client_commands_import_no_server_library() -> None:
    """``rostra members`` must be quick: the standard library, rich where a terminal needs it, and the table of settings."""
    found = {
        named(path): {module.partition(".")[0] for module in imports(path)} & HEAVY for path in (ROOT / "services/rostra/cli").rglob("*.py")
    }
    assert {path: modules for path, modules in found.items() if modules} == {}


def test_the_reference_is_what_the_code_gives() -> None:
    done = subprocess.run(
        [sys.executable, ROOT / "docs/reference/generate.py", "--check"], capture_output=True, text=True, timeout=100, check=False
    )
    assert done.returncode == 0, done.stderr
