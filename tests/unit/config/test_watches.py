"""``watches`` in a configuration."""

from collections.abc import Callable, Sequence

import pytest

from rostra.common.watches.plans import HttpHandler, Plan
from rostra.common.watches.types import Watched
from rostra.config import Loaded

HTTP = 'type = "nodes" handler_type = "http" http_handler_config { %s }'


def test_the_watches_of_all_sources_add_up(loaded: Callable[..., Loaded]) -> None:
    result = loaded(
        "-dev",
        '-hcl=watches = [{ type = "service" service = "web" tag = "a" handler = "run" token = "s3cret" }, { type = "connect_roots" }]',
        "-hcl=watches = [{ " + HTTP % 'path = "http://u:s3cret@h/" header { a = ["s3cret"] }' + " }]",
    )
    assert result.settings.watches == (
        Plan(Watched("service", service="web", tag=("a",)), "run", token="s3cret"),
        Plan(Watched("nodes"), HttpHandler("http://u:s3cret@h/", "POST", (("a", ("s3cret",)),), 10.0, tls_skip_verify=False)),
    )
    assert "s3cret" not in repr(result.settings)
    assert "watch 2 has no effect" in str(result.warnings)


@pytest.mark.parametrize(
    ("table", "problem"),
    [
        ('type = "node" args = ["a"]', "Unsupported watch type: node"),
        ('type = "key" args = ["a"]', "Must specify a single key to watch"),
        ('type = "key" key = "a" filter = "b" args = ["a"]', "Invalid parameters: [filter]"),
        ('type = "nodes" tokn = "s3cret" args = ["a"]', "unknown key `tokn`"),
        ('type = "nodes" stale = "s3cret" args = ["a"]', "at `stale`"),
        ('type = "nodes" token = "s3cret\\n" args = ["a"]', "token: expected a"),
        ('type = "nodes"', "exactly one of"),
        ('type = "nodes" args = ["a"] handler = "s3cret"', "exactly one of"),
        ('type = "nodes" args = [""]', "must specify a program"),
        (HTTP % 'path = "s3cret@h"', "path must be a URL"),
        (HTTP % 'path = "http://h" timeout = "1"', "timeout must be a duration"),
        (HTTP % 'path = "http://h" header { a = ["s3cret\\n"] }', "method or header"),
    ],
)
def test_a_mistake_is_named_without_the_value(problems: Callable[..., Sequence[str]], table: str, problem: str) -> None:
    (found,) = problems("-dev", f"-hcl=watches = [{{ {table} }}]")
    assert "watch 1: " in found
    assert problem in found
    assert "s3cret" not in found
