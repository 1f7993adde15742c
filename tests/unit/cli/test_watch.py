"""``rostra watch``: what it asks, when it runs its handler, and when it gives up."""

import http.server
import json
import threading
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

from rostra.cli import exits
from rostra.cli.commands import watch

from .conftest import FakeAgent, Rostra, Server

HIDDEN = {"what the anonymous token may read": []}


class Scripted:
    """An agent whose responses are a list of (status, index, document), one for each read in turn; the last asks the watch to end by
    making its handler fail."""

    def __init__(self, responses: list[tuple[int, int, object]]) -> None:
        self.responses = iter(responses)
        self.asked: list[str | None] = []

    def handler(self) -> type[http.server.BaseHTTPRequestHandler]:
        script = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status, index = 200, 1
                document: object = {}
                if "/agent/self" not in self.path:
                    script.asked.append(parse_qs(urlsplit(self.path).query).get("index", [None])[0])
                    status, index, document = next(script.responses)
                body = json.dumps(document).encode()
                self.send_response(status)
                self.send_header("X-Consul-Index", str(index))
                if document in (HIDDEN, {}):
                    self.send_header("X-Rostra-Needs-Token", "true")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002
                pass

        return Handler


@pytest.fixture
def follow(rostra: Rostra, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[object]:
    """Runs a watch over scripted answers until one holds "end": what was asked, and what the handler was given."""
    monkeypatch.setattr(watch, "RETRY_S", 0.001)
    seen = tmp_path / "seen"

    def run(responses: list[tuple[int, int, object]], *words: str) -> tuple[list[str | None], list[str], str]:
        script = Scripted(responses)
        with Server(("127.0.0.1", 0), script.handler()) as server:
            thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
            thread.start()
            command = f"input=$(cat); echo $CONSUL_INDEX $input >> {seen}; case $input in *end*) exit 3;; esac"
            outcome = rostra("watch", *(words or ["-type=services"]), f"-http-addr=127.0.0.1:{server.server_port}", command)
            server.shutdown()
            thread.join()
        assert outcome.code == exits.FAILED
        assert outcome.err.endswith("Error executing handler: exit status 3\n")
        return script.asked, seen.read_text().splitlines(), outcome.err

    return run


END: tuple[int, int, object] = (200, 99, {"end": []})


@pytest.mark.ci
def test_the_handler_runs_for_each_answer_that_is_another(follow) -> None:
    asked, seen, _ = follow([(200, 7, {"a": []}), (200, 7, {"a": []}), (200, 9, {"a": []}), (200, 12, {"b": ["x"]}), END])
    assert seen == ['7 {"a":[]}', '12 {"b":["x"]}', '99 {"end":[]}']
    assert asked == [None, "7", "7", "9", "12"]


def test_an_answer_that_is_empty_for_the_want_of_a_token_is_an_error_with_advice(follow) -> None:
    asked, seen, errors = follow([(200, 7, {"a": []}), (200, 8, {}), END])
    assert (asked, seen) == ([None, "7", None], ['7 {"a":[]}', '99 {"end":[]}'])
    assert "the watch has no token" in errors
    assert "CONSUL_HTTP_TOKEN" in errors


@pytest.mark.ci
def test_the_handler_gets_the_part_that_the_anonymous_token_may_read(follow) -> None:
    _, seen, _ = follow([(200, 8, HIDDEN), END])
    assert seen[0] == '8 {"what the anonymous token may read":[]}'


def event(name: str) -> dict[str, str]:
    return {"ID": f"id of {name}"}


@pytest.mark.ci
def test_each_event_is_handled_once_in_order_even_if_the_agent_lists_it_again(follow) -> None:
    a, b, c = event("a"), event("b"), event("c")
    restarted: tuple[int, int, object] = (200, 1, [])
    _, seen, _ = follow(
        [(200, 7, [a]), (200, 9, [a, b]), (200, 9, [a, b]), restarted, (200, 7, [a, c]), (200, 5, [event("end")])], "-type=event"
    )
    assert [line.partition(" ")[2] for line in seen] == [json.dumps([each], separators=(",", ":")) for each in (a, b, c, event("end"))]


def test_a_watch_of_events_begins_with_an_empty_list_where_there_are_none(follow) -> None:
    _, seen, _ = follow([(200, 1, []), (200, 1, []), (200, 7, [event("end")])], "-type=event", "-name=x")
    assert seen == ["1 []", '7 [{"ID":"id of end"}]']


@pytest.mark.ci
def test_a_key_is_null_while_it_is_missing_and_writes_of_others_run_nothing(follow) -> None:
    record = {"LockIndex": 0, "Key": "a", "Flags": 1, "Value": None, "CreateIndex": 5, "ModifyIndex": 7}
    missing: list[tuple[int, int, object]] = [(404, 8, ""), (404, 9, "")]
    _, seen, _ = follow([(200, 7, [record]), *missing, (200, 10, [{**record, "Session": "end"}])], "-type=key", "-key=/a")
    shown = '{"Key":"a","CreateIndex":5,"ModifyIndex":7,"LockIndex":0,"Flags":1,"Value":null,"Session":"%s"}'
    assert seen == [f"7 {shown % ''}", "8 null", f"10 {shown % 'end'}"]


@pytest.mark.ci
def test_an_index_that_goes_back_starts_over(follow) -> None:
    asked, _, _ = follow([(200, 7, {"a": []}), (200, 3, {"a": []}), (200, 3, {"c": []}), END])
    assert asked == [None, "7", None, "3"]


@pytest.mark.ci
def test_what_fails_is_tried_again_from_the_start_and_is_reported(follow) -> None:
    asked, seen, errors = follow([(200, 7, {"a": []}), (500, 0, "No cluster leader"), (200, 8, {"a": []}), END])
    assert asked == [None, "7", None, "8"]
    assert len(seen) == 2
    assert "No cluster leader" in errors


def test_without_a_program_it_shows_the_view_and_ends(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses.update({"GET /v1/agent/self": {}, "GET /v1/catalog/nodes": [{"Node": "a"}]})
    outcome = rostra("watch", "-type", "nodes", "-stale")
    assert (outcome.code, outcome.out) == (exits.OK, '[\n    {\n        "Node": "a"\n    }\n]\n')
    assert agent.requests[-1].query == {"stale": [""]}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("words", "path", "query"),
    [
        ("-type=services", "/v1/catalog/services", {}),
        ("-type=service -service=a/b", "/v1/health/service/a%2Fb", {}),
        ("-type=service -service=a -passingonly true", "/v1/health/service/a", {"passing": ["1"]}),
        ("-type=service -service=a -passingonly false", "/v1/health/service/a", {}),
        ("-type=service -service=a -passingonly=true -tag=x -tag=y", "/v1/health/service/a", {"passing": ["1"], "tag": ["x", "y"]}),
        ("-type=nodes -filter=Node==a", "/v1/catalog/nodes", {"filter": ["Node==a"]}),
        ("-type=checks", "/v1/health/state/any", {}),
        ("-type=checks -state=critical", "/v1/health/state/critical", {}),
        ("-type=checks -service=a", "/v1/health/checks/a", {}),
        ("-type=event", "/v1/event/list", {}),
        ("-type=event -name=a/b", "/v1/event/list", {"name": ["a/b"]}),
    ],
)
def test_each_type_asks_for_its_view(rostra: Rostra, agent: FakeAgent, words: str, path: str, query: dict[str, list[str]]) -> None:
    agent.responses.update({"GET /v1/agent/self": {}, f"GET {path}": []})
    assert rostra("watch", *words.split()).out == "[]\n"
    assert (agent.requests[-1].path, agent.requests[-1].query) == (path, query)


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("", "Watch type must be specified"),
        ("-type=foo", "Unsupported watch type: foo"),
        ("-type=nodes -name=x", "Invalid parameters: [name]"),
        ("-type=event -filter=a", "Invalid parameters: [filter]"),
        ("-type=service", "Must specify a single service to watch"),
        ("-type=key", "Must specify a single key to watch"),
        ("-type=keyprefix", "Must specify a single prefix to watch"),
        ("-type=nodes -service=x", "Invalid parameters: [service]"),
        ("-type=checks -service=a -state=any", "Cannot specify service and state"),
    ],
)
def test_flags_that_make_no_sense_are_refused_before_anything_is_asked(rostra: Rostra, agent: FakeAgent, words: str, text: str) -> None:
    outcome = rostra("watch", *words.split())
    assert outcome.code == exits.FAILED
    assert text in outcome.err
    assert not agent.requests


def test_words_after_the_program_are_its_own_and_without_a_shell_it_is_run_as_it_is(rostra: Rostra, agent: FakeAgent) -> None:
    agent.responses.update({"GET /v1/agent/self": {}, "GET /v1/catalog/services": {}})
    outcome = rostra("watch", "-type=services", "-shell=false", "sh", "-c", "exit 5")
    assert (outcome.code, outcome.err) == (exits.FAILED, "Error executing handler: exit status 5\n")
    assert rostra("watch", "-type=services", "-shell=false", "/nope").err.startswith("Error starting handler: /nope: no such file")


def test_an_agent_that_is_not_there_is_reported_immediately(rostra: Rostra) -> None:
    outcome = rostra("watch", "-type=services", "-http-addr=127.0.0.1:1", "cat")
    assert outcome.code == exits.FAILED
    assert outcome.err.startswith("Error querying Consul agent: ")


def test_a_long_outage_does_not_lengthen_the_pause_beyond_five_seconds() -> None:
    follower = watch.Follower(watch.Watched("nodes"), watch.RETRY_S, watch.RETRY_MAX_S)
    assert [follower.failed() for _ in range(5)] == [1, 4, 5, 5, 5]
