"""The choice of the log, and the ``etcd`` block."""

from collections.abc import Callable, Sequence

import pytest

from rostra.config import Loaded

ON_ETCD = ("-server", "-data-dir=/tmp/x", "-consensus-engine=etcd", "-etcd-endpoint=10.0.0.1:2379")


def test_a_server_on_etcd_needs_neither_a_first_election_nor_a_directory(loaded: Callable[..., Loaded]) -> None:
    result = loaded("-server", "-consensus-engine=etcd", "-etcd-endpoint=10.0.0.1")
    assert result.settings.etcd.is_on
    assert result.settings.server.data_dir == ""
    assert [warning for warning in result.warnings if "the node ID and the locally registered services and checks are lost" in warning]


def test_endpoints_add_up_and_have_a_port(loaded: Callable[..., Loaded]) -> None:
    endpoints = ("etcd-1", "etcd-1:2379", "10.0.0.1:1234", "::1", "[::1]", "[::2]:99")
    etcd = loaded(*ON_ETCD[:3], *(f"-etcd-endpoint={each}" for each in endpoints)).settings.etcd
    assert etcd.endpoints == ("etcd-1:2379", "10.0.0.1:1234", "[::1]:2379", "[::2]:99")


@pytest.mark.parametrize(("scheme", "block"), [("http", ""), ("https", 'ca_file = "ca"')])
def test_an_endpoint_may_be_a_url_as_etcd_prints_it(loaded: Callable[..., Loaded], scheme: str, block: str) -> None:
    urls = [f"-etcd-endpoint={scheme}://{each}" for each in ("a:2379", "a", "b:1/", "[::1]:99")]
    assert loaded(*ON_ETCD[:3], *urls, f"-hcl=etcd {{ {block} }}").settings.etcd.endpoints == ("a:2379", "b:1", "[::1]:99")


def test_the_block_of_a_file_has_everything(loaded: Callable[..., Loaded]) -> None:
    block = """consensus_engine = "etcd" etcd { endpoints = ["a", "b:1"] prefix = "/ours" ca_file = "ca" cert_file = "c" key_file = "k"
    user = "rostra" password_file = "p" compact = true }"""
    etcd = loaded("-server", "-data-dir=/tmp/x", f"-hcl={block}").settings.etcd
    assert (etcd.endpoints, etcd.prefix, etcd.ca_file) == (("a:2379", "b:1"), "/ours/", "ca")
    assert (etcd.cert_file, etcd.key_file, etcd.user, etcd.password_file, etcd.compact) == ("c", "k", "rostra", "p", True)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("-server", "-data-dir=/tmp/x", "-consensus-engine=etcd"), "add -etcd-endpoint=HOST:PORT"),
        (("-server", "-data-dir=/tmp/x", "-bootstrap", "-etcd-endpoint=a"), "etcd.endpoints requires the etcd backend"),
        (("-server", "-data-dir=/tmp/x", "-consensus-engine=paxos"), 'invalid value "paxos": must be one of: raft, etcd'),
        ((*ON_ETCD, "-etcd-endpoint=http://10.0.0.1:2379/v3"), "is not a valid port"),
        ((*ON_ETCD, "-etcd-endpoint=ftp://10.0.0.1:2379"), "must be host or host:port"),
        ((*ON_ETCD, "-etcd-endpoint=https://a:2379"), '"https://a:2379" requires etcd.ca_file'),
        ((*ON_ETCD, "-etcd-endpoint=http://a", '-hcl=etcd { ca_file = "ca" }'), '"http://a" does not use TLS'),
        ((*ON_ETCD, "-etcd-endpoint=http://user:word@a"), "the address must not contain a user or password"),
        ((*ON_ETCD, "-etcd-prefix=//"), 'etcd.prefix: "//" must contain a name'),
        ((*ON_ETCD, '-hcl=etcd { user = "a" }'), "etcd.user requires etcd.password_file"),
        ((*ON_ETCD, '-hcl=etcd { key_file = "a" }'), "etcd.key_file requires etcd.cert_file"),
        ((*ON_ETCD, '-hcl=etcd { key_file = "a" cert_file = "b" }'), "etcd.cert_file requires etcd.ca_file"),
        ((*ON_ETCD, '-hcl=etcd { password = "a" }'), 'did you mean "etcd.password_file"?'),
    ],
)
def test_a_mistake_is_named(arguments: Sequence[str], message: str, problems: Callable[..., Sequence[str]]) -> None:
    found = problems(*arguments)
    assert [problem for problem in found if message in problem], found


def test_settings_of_raft_are_named_once(loaded: Callable[..., Loaded]) -> None:
    warnings = loaded(*ON_ETCD, "-bootstrap-expect=3", "-hcl=performance { raft_multiplier = 1 }").warnings
    (warning,) = [each for each in warnings if "no effect" in each]
    assert warning == "-consensus-engine: performance.raft_multiplier: no effect with the etcd backend"


def test_a_client_may_have_the_same_file(loaded: Callable[..., Loaded]) -> None:
    block = '-hcl=consensus_engine = "etcd" etcd { endpoints = ["a"] }'
    assert not [each for each in loaded("-data-dir=/tmp/x", "-retry-join=10.0.0.9", block).warnings if "etcd" in each]


def test_only_the_first_server_begins_the_log_of_raft_at_a_later_index(
    loaded: Callable[..., Loaded], problems: Callable[..., Sequence[str]]
) -> None:
    later = ("-server", "-data-dir=/tmp/x", "-hcl=raft_first_index = 1000")
    assert loaded(*later, "-bootstrap-expect=1").settings.server.raft_first_index == 1000
    (problem,) = problems(*later, "-bootstrap-expect=3")
    assert "raft_first_index is only valid on a server that bootstraps a cluster alone" in problem
