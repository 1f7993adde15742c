"""Rules about the tests themselves, which keep them independent of the machine's load (CONTRIBUTING.md, "Writing a test")."""

import ast
import gc
import re
from collections.abc import Iterator

from tests.support.tiers import DEFAULT_TIERS, TESTS
from tests.support.work import counted_lines

VIRTUAL = re.compile(r"virtual_time import .*\b(run|in_virtual_time)\b|import virtual_time|virtual_agent import")
"""A file with such an import runs on a virtual clock. There, a sleep takes no time, and each duration is exact."""
MAY_SLEEP = {
    "unit/agent/paths/port.py",  # only used in virtual time
    "unit/consensus/etcd/link.py",  # only used in virtual time
    "unit/consensus/etcd/servers.py",  # likewise
    "unit/catalog/streams/dns_client.py",  # likewise
    "unit/agent/paths/expectations.py",  # likewise
    "unit/catalog/acl/members.py",  # likewise
    "unit/catalog/agentless/replica.py",  # delays only in virtual time
    "unit/consensus/service/servers.py",  # likewise
    "unit/views/fake_catalog.py",  # the heartbeat of a server
    "unit/common/rpc/test_targets.py",  # the delay of a network, for gRPC's own timers
}
MAY_MEASURE = {
    "unit/gateway/console/test_console_cluster.py",  # compares a date with the wall clock
}
CLOCK = re.compile(r"\b(monotonic|perf_counter|process_time|thread_time|time)(_ns)?\(\)|\.elapsed_s\b|\.is_within\(")


def in_real_time(pattern: str, hint: re.Pattern[str]) -> Iterator[tuple[str, str]]:
    """Names and texts of the files that have the hint. To parse all files would take seconds."""
    for path in sorted(TESTS.glob(pattern)):
        text = path.read_text()
        if hint.search(text) and not VIRTUAL.search(text):
            yield path.relative_to(TESTS).as_posix(), text


def sleeps(text: str) -> list[int]:
    """Lines with a sleep. ``asyncio.sleep(0)`` is one turn of the loop."""
    calls = [node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call)]
    return [call.lineno for call in calls if re.fullmatch(r"((asyncio|time)\.)?sleep\((?!0\)).*", ast.unparse(call))]


def assertions_on_time(text: str) -> list[int]:
    """Lines that assert something about a clock, or about a variable that was computed as a difference of clocks."""
    nodes = list(ast.walk(ast.parse(text)))
    differences = [node for node in nodes if isinstance(node, ast.Assign) and re.search(r"\(\) - |elapsed_s", ast.unparse(node.value))]
    measured = {ast.unparse(node.targets[0]) for node in differences if CLOCK.search(ast.unparse(node.value))}
    return [
        node.lineno
        for node in nodes
        if isinstance(node, ast.Assert)
        and (CLOCK.search(ast.unparse(node.test)) or measured & {each.id for each in ast.walk(node.test) if isinstance(each, ast.Name)})
    ]


def test_no_unit_test_sleeps() -> None:
    """Use ``until`` of ``tests.support.waiting``, or a clock of ``tests.support.virtual_time``."""
    files = in_real_time("unit/**/*.py", re.compile(r"sleep\((?!0\))"))
    assert [f"{name}:{line}" for name, text in files if name not in MAY_SLEEP for line in sleeps(text)] == []


def test_no_test_asserts_how_long_something_took() -> None:
    """Count the work (``tests.support.work``), use virtual time, or give a generous timeout."""
    files = in_real_time("**/test_*.py", CLOCK)
    assert [f"{name}:{line}" for name, text in files if name not in MAY_MEASURE for line in assertions_on_time(text)] == []


def test_the_rules_find_what_they_forbid() -> None:
    assert sleeps("time.sleep(1)\nawait asyncio.sleep(0)\nawait asyncio.sleep(0.01)") == [1, 3]
    text = "assert time.monotonic() - began < 1\ntook = loop.time() - began\nassert took < 1\nassert watch.is_within(1)\nassert done"
    assert assertions_on_time(text) == [1, 3, 4]


def test_every_listed_path_exists() -> None:
    assert [name for name in (*DEFAULT_TIERS, *MAY_SLEEP, *MAY_MEASURE) if not (TESTS / name).exists()] == []


def imported_test_files(text):
    """Returns the names in import statements that start with ``test_``."""
    statements = re.findall(r"(?m)^ *(?:from \S+ )?import (?:\([^)]*|[^#\n]*)", text)
    return re.findall(r"\btest_\w+", " ".join(statements))


def test_no_file_imports_a_test_file():
    """Move shared code into a module whose name does not start with ``test_``."""
    text = "from .test_a import b\nfrom . import (\n    test_c,\n)\nimport tests.test_d\nimport pytest_e"
    assert imported_test_files(text) == ["test_a", "test_c", "test_d"]
    assert {path: found for path in TESTS.rglob("*.py") if (found := imported_test_files(path.read_text()))} == {}


def test_the_garbage_of_earlier_tests_is_not_counted_as_work():
    class Cycle:
        def __init__(self):
            self.itself = self

        def __del__(self):
            del self.itself

    def lines(cycles):
        gc.collect(0)
        for _ in range(cycles):
            Cycle()
        with counted_lines() as count:
            list(map(list, [()] * 3 * gc.get_threshold()[0]))  # enough objects to make a collection due
        return count()

    assert lines(100) == lines(0)
    assert gc.isenabled()
