"""The stage ``released`` fails for a break, for an outdated exception, and for tests that do not run the new code."""

import pytest

from ..released.__main__ import run_pytest
from ..released.imports import PUBLIC, redirected

USES_CLIENT = "from rostra.client import Client\ndef test_kept(): Client()"
CORRECTED = {"test_old.py::test_changed": "a wrong sum"}


@pytest.fixture
def tree(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_old.py").write_text(f"{USES_CLIENT}\ndef test_changed(): assert False\n")
    return tmp_path


@pytest.mark.parametrize(
    ("exceptions", "code", "said"),
    [
        ({}, 1, "1 failed"),
        (CORRECTED, 0, "1 xfailed"),
        (CORRECTED | {"test_old.py::test_kept": "a wrong sum"}, 1, "XPASS"),
        (CORRECTED | {"test_old.py::test_gone": "a wrong sum"}, 4, "names no test"),
        ({"test_old.py::test_changed": ""}, 4, "names no wrong result"),
    ],
)
def test_exactly_the_exceptions_must_fail(tree, capfd, exceptions, code, said):
    assert run_pytest(tree, exceptions, []) == code
    assert said in "".join(capfd.readouterr())


def test_an_exception_may_cover_all_cases(tree, capfd):
    (tree / "test_cases.py").write_text("import pytest\n@pytest.mark.parametrize('n', [1, 2])\ndef test_all(n): assert False\n")
    assert run_pytest(tree, CORRECTED | {"test_cases.py::test_all": "a wrong sum"}, []) == 0
    assert "1 passed, 3 xfailed" in capfd.readouterr().out


def test_a_test_without_the_new_code_is_skipped(tree, capfd):
    command = "import subprocess, sys\ndef test_command(): subprocess.run([sys.executable, '-m', 'rostra', 'version'])\n"
    (tree / "test_old.py").write_text(f"{command}{USES_CLIENT}\ndef test_sum(): pass\n")
    assert run_pytest(tree, {}, []) == 0
    assert "2 passed, 1 skipped" in capfd.readouterr().out


@pytest.mark.parametrize("arguments", [[], ["-p", "xdist", "-n", "1"]])
def test_a_file_without_the_new_code_fails_the_run(tree, capfd, arguments):
    (tree / "test_sums.py").write_text("def test_sum(): pass\n")
    assert run_pytest(tree, CORRECTED, arguments) == 1
    assert "ran the new code: test_sums.py" in capfd.readouterr().out


@pytest.mark.parametrize(
    ("module", "name", "package"),
    [
        ("client", "Client", "rostra"),
        ("client", "sync as blocking", "rostra"),
        ("client.serving", "asgi", "rostra"),
        ("v1", "catalog_pb2", "rostra"),
        ("client", "watched_cache", "tests.source"),
        ("client.stream", "RETRY_S", "tests.source"),
        ("testing.forked", "Forked", "tests.source"),
    ],
)
def test_only_public_names_come_from_the_new_code(module, name, package):
    assert redirected(f"from rostra.{module} import {name}", PUBLIC) == f"from {package}.{module} import {name}"


def test_the_code_of_another_tree_is_refused(tree, capfd):
    assert run_pytest(tree, CORRECTED, [], new_tree=tree) == 4
    assert "not the new code" in capfd.readouterr().err
