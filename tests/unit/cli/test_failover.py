"""Commands try the other addresses of a granted file, unless that could surprise the user."""

import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from rostra.cli import failover
from rostra.cli.flags import Namespace
from rostra.cli.http_api import Api
from rostra.errors import Unavailable

from .conftest import FakeAgent, Rostra


@pytest.fixture
def first(rostra: Rostra, agent: FakeAgent) -> Iterator[socket.socket]:
    """A port that refuses connections until the test listens on it."""
    agent.responses = {"PUT /v1/kv/a": True, "GET /v1/agent/members": [], "GET /v1/kv/a": []}
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        bound.settimeout(60)
        yield bound


def use(patch: pytest.MonkeyPatch, scheme: str, first: socket.socket, *others: str) -> str:
    url = f"{scheme}://127.0.0.1:{first.getsockname()[1]}"
    patch.setenv("CONSUL_HTTP_ADDR", url)
    patch.setenv("CONSUL_HTTP_ADDRS", ",".join((url, *others)))
    patch.setenv("CONSUL_HTTP_SSL_VERIFY", "false")  # loading the system's CAs is slow
    return url


@pytest.mark.parametrize("fault", ["refuses", "hangs in the handshake"])
def test_a_write_goes_once_to_the_next_agent(rostra, agent, first, monkeypatch, fault) -> None:
    url = use(monkeypatch, "https", first, "unix:///no/such", agent.address)
    if fault != "refuses":
        first.listen()
        monkeypatch.setattr(failover, "CONNECT_TIMEOUT_S", 0.05)
    done = rostra("kv", "put", "a", "b")
    assert (done.code, [(each.method, each.headers["Host"]) for each in agent.requests]) == (0, [("PUT", agent.address)])
    assert done.err.startswith(f"Warning: {url}: ")
    assert done.err.endswith(f". Using http://{agent.address}\n")


def test_a_write_that_may_have_arrived_is_not_repeated(rostra, agent, first, monkeypatch) -> None:
    def drop() -> bytes:
        with first.accept()[0] as connection:
            return connection.recv(3)

    use(monkeypatch, "http", first, agent.address)
    first.listen()
    with ThreadPoolExecutor() as threads:
        received = threads.submit(drop)
        assert (rostra("kv", "put", "a", "b").code, received.result(), agent.requests) == (1, b"PUT", [])


@pytest.mark.parametrize(
    ("scheme", "line"),
    [*(("https", line) for line in ("leave", "reload", "maint -enable", "services register -name=a", "services deregister -id=a")),
     *((scheme, line) for scheme in ("http", "https") for line in ("status", "info", "monitor", "lock a true")), ("http", "leave")],
)  # fmt: skip
def test_a_command_about_one_node_goes_to_no_other(rostra, agent, first, monkeypatch, scheme, line) -> None:
    use(monkeypatch, scheme, first, agent.address)
    done = rostra(*line.split())
    assert (done.code != 0, agent.requests) == (True, [])
    assert "no other address" in " ".join((done.out + done.err).split())


@pytest.mark.parametrize(
    "line", ["maint", "leave", "reload", "maint -enable", "services register -name=a", "services deregister -id=a"]
)  # fmt: skip
def test_a_remote_agent_is_the_only_one_for_its_changes_and_its_maintenance(rostra, agent, first, monkeypatch, line) -> None:
    use(monkeypatch, "https", first, agent.address)
    monkeypatch.setattr(failover, "THIS_HOST", ())
    done = rostra(*line.split())
    assert (done.code, agent.requests, "no other address" in done.err) == (1, [], True)


def test_the_status_of_another_node_does_not_pass_for_that_of_a_dead_one(rostra, agent, first, monkeypatch) -> None:
    url = use(monkeypatch, "https", first, agent.address)
    monkeypatch.setattr(failover, "THIS_HOST", ())
    healthy = {"subject": "servers", "state": "passing", "text": "All are healthy.", "advice": ""}
    status = {"node": "s1", "datacenter": "dc1", "state": "passing", "verdicts": [healthy], "services": [], "hidden": []}
    agent.responses["GET /v1/console/status"] = status
    done = rostra("status")
    shown = " ".join(done.out.split())
    assert (done.code, "is well" in shown, "skipped" in shown, "All are healthy." in shown) == (2, False, False, True)
    assert f"{url} is not responding. The other results are those of s1." in shown
    assert rostra("status", f"-http-addr={agent.address}").code == 0


def test_the_rotation_after_a_compromise_goes_to_no_other_server(rostra, agent, first, monkeypatch, tmp_path) -> None:
    use(monkeypatch, "https", first, agent.address)
    monkeypatch.setattr("rostra.cli.commands.rotate_all._with_retries", lambda call: call())
    done = rostra("rotate", "all", "-token=t", str(tmp_path))
    assert ("refused" in done.err, agent.requests) == (True, [])


def test_an_address_that_the_user_chose_is_the_only_one(rostra, agent, first, monkeypatch) -> None:
    url = use(monkeypatch, "http", first, agent.address)
    assert rostra("kv", "put", f"-http-addr={url}", "a", "b").code == 1
    monkeypatch.setenv("CONSUL_HTTP_ADDR", "unix:///another/cluster")
    assert (rostra("kv", "put", "a", "b").code, agent.requests) == (1, [])


def test_only_a_watch_changes_its_agent_after_the_first_request(agent, first, monkeypatch) -> None:
    use(monkeypatch, "http", first, agent.address)
    first.listen()
    api = Api(Namespace())
    with pytest.raises(Unavailable, match="timed out"):
        api.request("GET", "/v1/kv/a", "reading", timeout_s=0.01)
    first.shutdown(socket.SHUT_RDWR)
    with pytest.raises(Unavailable, match="refused"):
        api.put("/v1/kv/a", "writing")
    assert api.blocking_query("/v1/kv/a", "watching", 7) == (0, [])
    with pytest.raises(Unavailable, match="no other address"):
        api.put("/v1/agent/leave", "leaving")
    assert [each.method for each in agent.requests] == ["GET"]


def test_errors_name_the_variable(rostra, first, monkeypatch) -> None:
    url = use(monkeypatch, "http", first, "unix:///no/such")
    assert f"{url}: connection refused" in (error := rostra("members").err)
    assert "The other addresses of CONSUL_HTTP_ADDRS failed too" in error
    use(monkeypatch, "http", first, "ftp://a")
    assert "CONSUL_HTTP_ADDRS: address ftp://a: unknown protocol" in rostra("members").err
