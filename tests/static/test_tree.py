"""Rules about the tree itself (CONTRIBUTING.md, "Layout")."""

import ast
import gc
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCE_ROOTS = ("services", "gateway", "proto")
ROLES = ("gossip", "consensus", "catalog", "dns", "local", "gateway")
CORES = {
    "common": "access/* filters/* model/* backup/* agent_api/guard agent_api/rules",
    "agent": "layout/identity_rules",
    "views": "barriers failover/core failover/preference read_rules view",
    "gossip": "wire/* swim/* serf/* core effects",
    "consensus": "core/*",
    "catalog": "store/* core/* acl/writes acl/copies acl/first_token acl/expired_tokens serving/idle_commands "
    " acl/logins/addresses acl/logins/bindings acl/logins/keys acl/logins/oidc_state acl/logins/settings "
    "acl/logins/web_tokens backup/backup cluster/reconcile cluster/server_health console/change_lists console/finder console/history "
    "console/impact console/locks console/overview console/rows console/window topics/watched_keys topics/publisher streams/watch_stream "
    "driver/state_age "
    "serving/key_reads serving/transaction_reads queries/results authorization/access_reads "
    "selection/pages selection/selector selection/sieve authorization/command_permissions sessions/timers backup/retention "
    "sessions/timer_queue agentless/timers",
    "dns": "core/*",
    "local": "core event_buffer external/core external/rules external/share refusals spellings tags/overrides",
    "xds": "endpoints names resources session",
}
"""The directories and files that are pure protocol, or maths, or values."""
NOT_CORES = {
    "common/backup/destinations",  # logs
    "common/backup/pipe",  # runs a library in a thread
    "common/backup/seal",  # draws keys from the system
    "common/backup/sources",  # reads in a thread
    "common/model/consensus",  # names a type of asyncio
    "dns/core/settings",  # names the type of a TLS context
}
"""The only exemptions from ``CORES``."""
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


def directory_of(package: str) -> Path:
    return next(directory for root in SOURCE_ROOTS if (directory := ROOT / root / "rostra" / package).is_dir())


def cores() -> dict[str, list[Path]]:
    return {
        f"{name}/{each}": sorted(directory_of(name).glob(f"{each}.py")) for name, patterns in CORES.items() for each in patterns.split()
    }


def core_files() -> list[Path]:
    exempt = {ROOT / "services/rostra" / f"{name}.py" for name in NOT_CORES}
    return [path for paths in cores().values() for path in paths if path not in exempt]


def directories(*packages: str) -> list[Path]:
    return [init.parent for package in packages for init in sorted(directory_of(package).rglob("__init__.py"))]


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


MAPPED = (
    *ROLES, "xds", "agent", "config", "client", "views",
    *(f"common/{name}" for name in ("rpc", "listener", "loop", "files", "net", "text", "model", "access")),
    *(f"cli/{name}" for name in ("acl", "kv", "explain", "operations", "migration", "processes")),
)  # fmt: skip


@pytest.mark.parametrize(
    "directory", [*(each for each in directories(*MAPPED) if each.name != "checks"), directory_of("common"), directory_of("cli")], ids=named
)
def test_the_map_of_a_package_names_each_of_its_parts(directory: Path) -> None:
    """In the ``__init__.py``, in the order of the data."""
    text = (directory / "__init__.py").read_text()
    parts = {path.stem for path in directory.glob("[!_]*.py")} | {path.parent.name for path in directory.glob("*/__init__.py")}
    assert {part for part in parts if f"``{part}``" not in text} == set()


def test_only_the_tables_of_commands_and_records_have_over_30_modules() -> None:
    sizes = Counter(named(path.parent) for path in MODULES if path.name != "__init__.py")
    assert {package for package, size in sizes.items() if size > 30} == {"services/rostra/cli/commands", "services/rostra/common/model"}


def test_every_module_has_a_docstring() -> None:
    assert [named(path) for path in MODULES if not ast.get_docstring(parsed(path))] == []


def test_every_core_that_is_listed_exists() -> None:
    assert [pattern for pattern, paths in cores().items() if not paths] == []


def test_cores_import_no_loop_no_socket_and_no_clock() -> None:
    found = {named(path): {module.partition(".")[0] for module in imports(path)} & IMPURE for path in core_files()}
    assert {path: modules for path, modules in found.items() if modules} == {}


def test_cores_use_no_global_randomness() -> None:
    assert [(named(path), found) for path in core_files() if (found := GLOBAL_RANDOM & calls(path))] == []


def test_imports_follow_the_layers_and_form_no_cycle() -> None:
    """The contracts are in pyproject.toml. import-linter finds a package by its spec, which has only the first source root."""
    script = (
        "import rostra, sys; from importlinter.cli import lint_imports; "
        "rostra.__spec__.submodule_search_locations = rostra.__path__; sys.exit(lint_imports(no_cache=True))"
    )
    done = subprocess.run([sys.executable, "-c", script], cwd=ROOT, capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("called", "allowed"),
    [
        ("insecure_channel", {"services/rostra/common/rpc/channels.py", CHECKS_OF_USERS, PROGRAMS_OF_USERS}),
        ("secure_channel", {"services/rostra/common/rpc/channels.py", CHECKS_OF_USERS, PROGRAMS_OF_USERS}),
        ("add_insecure_port", {"services/rostra/common/listener/grpc_listener.py"}),
        ("add_secure_port", {"services/rostra/common/listener/grpc_listener.py"}),
    ],
)
def test_channels_and_ports_are_made_in_one_place_that_knows_of_tls(called: str, allowed: set[str]) -> None:
    found = {named(path) for path in MODULES if called in {function.rpartition(".")[2] for function in calls(path)}}
    assert found <= allowed


def test_connections_to_names_are_opened_in_one_place() -> None:
    """The standard library waits for a silent address until the time is over. The listed modules give it only IP addresses."""
    ways = {"open_connection", "create_connection", "HTTPConnection", "HTTPSConnection", "urlopen"}
    found = {named(path) for path in MODULES if ways & {function.rpartition(".")[2] for function in calls(path)}}
    allowed = ("connecting/streams", "local/checks/dialing", "gossip/driver", "dns/recursor", "testing/faults", "testing/requests")
    assert found <= {f"services/rostra/{module}.py" for module in allowed}


def test_nobody_goes_past_the_connector() -> None:
    """``rostra.common.rpc.channels.connect`` is plaintext: a process asks its connector, which knows the certificates."""
    bare = {"rostra.common.rpc.channels.connect", "rostra.common.rpc.channels"}
    assert [named(path) for path in MODULES if bare & set(imports(path))] == ["services/rostra/agent/tls/connector.py"]


def test_commands_print_only_through_the_module_that_escapes_control_characters() -> None:
    ways = re.compile(r"p?print|sys\.(__)?std(out|err)(__)?\.(buffer\.)?write(lines)?")
    commands = [path for path in MODULES if path.is_relative_to(ROOT / "services/rostra/cli") and path.name != "output.py"]
    assert {named(path): found for path in commands if (found := list(filter(ways.fullmatch, calls(path))))} == {}
    assert [named(path) for path in commands if any(module.startswith(("rich", "sys.std")) for module in imports(path))] == []


def test_no_python_that_we_start_imports_from_the_working_directory() -> None:
    """Without ``-P`` or ``-I``, a file there such as ``secrets.py`` would replace a module."""
    started = 0
    for path in (path for path in MODULES if "sys.executable" in path.read_text()):
        lists = [node.elts for node in ast.walk(parsed(path)) if isinstance(node, ast.List | ast.Tuple)]
        flags = [ast.unparse(words[1]) for words in lists if len(words) > 1 and ast.unparse(words[0]) == "sys.executable"]
        assert sum(flag in ("'-P'", "'-I'") for flag in flags) == path.read_text().count("sys.executable"), named(path)
        started += len(flags)
    assert started


def test_functions_that_some_builds_of_python_lack_are_used_only_where_there_is_a_fallback() -> None:
    """These need a newer glibc or kernel than the Pythons of conda-forge and uv were built for."""
    newer = re.compile(r"\bos\.(memfd_create|MFD_|pidfd_|P_PIDFD|eventfd|timerfd|copy_file_range|getrandom|preadv|pwritev|splice|setns)")
    found = {named(path) for path in MODULES if newer.search(path.read_text())}
    assert found == {f"services/rostra/common/{name}.py" for name in ("files/memory_files", "programs/command", "telemetry/log_queue")}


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
