"""The ``audit`` block."""

from collections.abc import Callable, Sequence

import pytest

from rostra.config import Loaded

DOCUMENTED = """
audit {
  enabled = true
  sink "My sink" {
    type               = "file"
    format             = "json"
    path               = "data/audit/audit.json"
    delivery_guarantee = "best-effort"
    rotate_duration    = "48h"
    rotate_max_files   = 15
    rotate_bytes       = 25165824
    mode               = "0640"
  }
}
"""


def test_the_documented_block_works(loaded: Callable[..., Loaded]) -> None:
    result = loaded("-dev", f"-hcl={DOCUMENTED}")
    audit = result.settings.audit
    assert (audit.enabled, audit.path, audit.rotate_duration_s) == (True, "data/audit/audit.json", 172_800)
    assert (audit.rotate_max_files, audit.rotate_bytes, audit.mode) == (15, 25165824, 0o640)
    assert not result.warnings


def test_a_path_is_enough(loaded: Callable[..., Loaded]) -> None:
    audit = loaded("-dev", '-hcl=audit { enabled = true sink "a" { path = "a.json" } }').settings.audit
    assert (audit.rotate_duration_s, audit.mode) == (86_400, 0o600)


@pytest.mark.parametrize(
    ("block", "message"),
    [
        ("", "audit requires a sink with a path"),
        ('sink "a" { path = "a" } sink "b" { path = "b" }', 'only one sink is supported, found "a" and "b"'),
        ('sink { path = "a" }', "expected a named table"),
        ('sink "a" { pth = "a" }', 'unknown key "audit.sink.pth" (did you mean "path"?)'),
        ('sink "a" { path = "a" type = "socket" }', 'audit.sink.type: invalid value "socket"'),
        ('sink "a" { path = "a" rotate_bytes = -1 }', "audit.sink.rotate_bytes: -1"),
        ('sink "a" { path = "a" mode = "rw" }', 'audit.sink.mode: "rw" is not a valid file mode'),
        ('sink "a" { path = "a" mode = 600 }', "audit.sink.mode"),
    ],
)
def test_a_mistake_is_named(block: str, message: str, problems: Callable[..., Sequence[str]]) -> None:
    found = problems("-dev", f"-hcl=audit {{ enabled = true {block} }}")
    assert [problem for problem in found if message in problem], found


def test_a_client_is_warned_that_the_servers_record(loaded: Callable[..., Loaded]) -> None:
    result = loaded("-data-dir=/tmp/x", "-retry-join=10.0.0.9", f"-hcl={DOCUMENTED}")
    assert [warning for warning in result.warnings if "the servers record the writes of all clients" in warning]
