"""A version with two digits comes after those with one."""

from rostra.cli.commands.status import _show_replicas


def test_status_lists_the_oldest_replicas_first(capsys):
    versions = ["", "0.9.0", "0.9.10", "0.10.0", "1.0.0"]
    replica = {"name": "r", "state": "reporting", "reported_ms": 0, "address": "10.0.0.1"}
    _show_replicas([replica | {"version": version} for version in reversed(versions)], 0)
    assert [line.split()[-1] for line in capsys.readouterr().out.splitlines()[2:]] == ["unknown", *versions[1:]]
