"""Requests: connections, time limits, and what is tried again."""

import asyncio
from pathlib import Path

import pytest

from rostra.client import BadAnswer, Client, ClientError, Forbidden, NotReachable, OutcomeUnknown, Refused
from rostra.errors import NoServers, NotReady, NotServed
from tests.support.virtual_time import stopped_clock
from tests.support.waiting import until

from .small_agent import Hangup, Request, SmallAgent, answer, small_agent

ENTRY = {"Key": "a", "Value": "MQ==", "Flags": 0, "ModifyIndex": 7, "LockIndex": 0, "CreateIndex": 7}


async def forever(request: Request) -> bytes:
    await asyncio.Event().wait()
    return b""


async def test_a_connection_is_used_again(agent: SmallAgent, client: Client) -> None:
    agent.script(*[answer([ENTRY])] * 5)
    for _ in range(5):
        assert (await client.keys.get("a")).value == b"1"
    assert agent.connections["made"] == 1


@pytest.mark.ci
async def test_many_calls_share_a_bounded_number_of_connections(agent: SmallAgent, client: Client) -> None:
    async def slowly(request: Request) -> bytes:
        await asyncio.sleep(0)
        return answer([ENTRY])

    agent.reply = slowly
    found = await asyncio.gather(*(client.keys.get("a", timeout=60) for _ in range(300)))
    assert len(found) == 300
    assert agent.connections["made"] <= 16


async def test_closing_the_client_closes_its_connections(agent: SmallAgent) -> None:
    agent.script(answer([ENTRY]))
    async with Client(agent.address) as client:
        await client.keys.get("a")
        assert agent.connections["open"] == 1
    await until(lambda: agent.connections["open"] == 0)
    with pytest.raises(ClientError, match="closed"):
        await client.keys.get("a")


async def test_a_cancelled_call_leaves_no_connection_open(agent: SmallAgent, client: Client) -> None:
    agent.reply = forever
    call = asyncio.create_task(client.keys.get("a"))
    await until(lambda: bool(agent.requests))
    call.cancel()
    await asyncio.wait({call})
    await until(lambda: agent.connections["open"] == 0)


async def test_reads_and_repeatable_writes_survive_lost_connections_and_a_missing_leader(agent: SmallAgent, client: Client) -> None:
    agent.script(Hangup, answer(b"No cluster leader", 500), answer(b"busy", 503), answer([ENTRY]), Hangup, answer(True))
    assert (await client.keys.get("a")).index == 7
    assert await client.keys.put("a", b"2")
    assert [request.body for request in agent.requests[4:]] == [b"2", b"2"]


async def test_a_conditional_write_without_an_answer_is_not_repeated(agent: SmallAgent, client: Client) -> None:
    agent.script(answer(b"No cluster leader", 500), Hangup)
    with pytest.raises(OutcomeUnknown, match="it may have been done"):
        await client.keys.put("a", b"2", expected=None)
    assert [request.query for request in agent.requests] == [{"cas": "0"}] * 2


@pytest.mark.parametrize(
    "error", [NoServers(["10.0.0.1:8300"]), NotServed("the disk is full"), NotReady("no catalog answers this agent now")]
)
async def test_a_conditional_write_that_the_agent_could_not_pass_on_is_repeated(
    agent: SmallAgent, client: Client, error: Exception
) -> None:
    agent.script(answer(str(error).encode(), 500), answer(True))
    assert await client.keys.put("a", b"2", expected=None)


async def test_a_conditional_write_whose_outcome_the_agent_does_not_know_has_an_unknown_outcome(agent: SmallAgent, client: Client) -> None:
    agent.script(answer(b"the write was sent, but no result arrived in time; it may or may not have been applied", 500))
    with pytest.raises(OutcomeUnknown):
        await client.keys.put("a", b"2", expected=None)


@pytest.mark.parametrize("status", [502, 504])
async def test_if_a_load_balancer_got_no_answer_only_a_repeatable_write_is_repeated(agent: SmallAgent, client: Client, status: int) -> None:
    agent.script(answer(b"<html>", status), answer(True), answer(b"<html>", status), answer(False))
    assert await client.keys.put("a", b"1")
    with pytest.raises(OutcomeUnknown):
        await client.keys.put("a", b"2", expected=None)


async def test_the_time_of_a_call_is_limited(agent: SmallAgent, client: Client) -> None:
    with stopped_clock() as move:  # the time runs out once the request has arrived

        async def too_late(request: Request) -> bytes:
            move(1.0)
            return await forever(request)

        agent.reply = too_late
        with pytest.raises(NotReachable, match="no answer in time") as read:
            await client.keys.get("a", timeout=0.05)
        assert not isinstance(read.value, OutcomeUnknown)
        with pytest.raises(OutcomeUnknown, match="no answer in time"):
            await client.keys.put("a", b"", timeout=0.05)


async def test_without_an_agent_the_error_names_address_and_reason(agent: SmallAgent) -> None:
    async with Client("unix:///nowhere/agent.sock", timeout=0.1) as client:
        with pytest.raises(NotReachable, match=r"GET /v1/kv/a: unix:///nowhere/agent.sock: .*No such file") as error:
            await client.keys.get("a")
    assert not isinstance(error.value, OutcomeUnknown)


async def test_a_refusal_is_not_repeated_and_says_why(agent: SmallAgent, client: Client) -> None:
    agent.script(answer(b"Invalid check: TTL must be > 0", 500), answer(b"Permission denied", 403))
    with pytest.raises(Refused, match="500 Invalid check: TTL must be > 0") as refused:
        await client.keys.get("a")
    assert refused.value.status == 500
    with pytest.raises(Forbidden, match="Permission denied"):
        await client.keys.get("a")


async def test_a_replaced_token_file_is_read_again(agent: SmallAgent, tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("old\n")
    async with Client(agent.address, token_file=str(file)) as client:
        agent.script(answer([ENTRY]), answer(b"ACL not found", 403), answer([ENTRY]), answer(b"ACL not found", 403))
        await client.keys.get("a")
        file.write_text("new\n")
        await client.keys.get("a")
        with pytest.raises(Forbidden):
            await client.keys.get("a")
    assert [request.headers["x-consul-token"] for request in agent.requests] == ["old", "old", "new", "new"]


@pytest.mark.parametrize(
    "sent",
    [
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3;x=y\r\n[nu\r\n3\r\nll]\r\n0\r\nTrailer: x\r\n\r\n",
        b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n[null]",
        b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 6\r\n\r\n[null]",
    ],
)
async def test_every_form_of_a_body_is_read_to_its_end(agent: SmallAgent, client: Client, sent: bytes) -> None:
    agent.script(sent, answer({"web": ["a"]}))
    with pytest.raises(BadAnswer, match=r"\[null\]"):  # which is no node
        await client.catalog.nodes()
    assert await client.catalog.services() == {"web": ("a",)}


@pytest.mark.parametrize(
    ("sent", "complaint"),
    [
        (b"SSH-2.0-OpenSSH\r\n\r\n", "not HTTP"),
        (b"HTTP/1.1 200 OK\r\n" + b"A: b\r\n" * 20000 + b"\r\n", "too large"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n", "wrong size"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 1001\r\n\r\n", "larger than answer_size_max"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3E8\r\n" + b"x" * 1000 + b"\r\n1\r\nx", "larger than answer_size_max"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", "wrong size"),
        (answer(b"<html>"), "not one of Consul's HTTP API"),
        (answer({"a": 1}), "not one of Consul's HTTP API"),
    ],
)
async def test_answers_that_make_no_sense_are_errors_of_the_client(agent: SmallAgent, sent: bytes, complaint: str) -> None:
    agent.script(sent)
    async with Client(agent.address, timeout=5.0, answer_size_max=1000) as client:
        with pytest.raises(BadAnswer, match=complaint):
            await client.catalog.nodes()


async def test_every_call_checks_its_answer(agent: SmallAgent, client: Client) -> None:
    agent.script(*[answer([1])] * 4)
    for call in (client.catalog.services(), client.agent.services(), client.keys.get("a"), client.sessions.create()):
        with pytest.raises(BadAnswer):
            await call


async def test_requests_go_to_a_unix_socket(tmp_path: Path) -> None:
    async with small_agent(str(tmp_path / "agent.sock")) as agent, Client(agent.address) as client:
        agent.script(answer([ENTRY]))
        assert (await client.keys.get("a")).value == b"1"


async def test_names_are_escaped(agent: SmallAgent, client: Client) -> None:
    agent.reply = _nothing
    await client.keys.get("a b/ü?x=1#%2F+")
    await client.health.instances("../we b/?")
    await client.health.instances("..")
    assert [request.target for request in agent.requests] == [
        "/v1/kv/a%20b/%C3%BC%3Fx%3D1%23%252F%2B",
        "/v1/health/service/..%2Fwe%20b%2F%3F",
        "/v1/health/service/%2E%2E",
    ]


async def _nothing(request: Request) -> bytes:
    return answer([])


async def test_all_requests_in_progress_use_a_replaced_token_file(agent: SmallAgent, tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("old")
    together = asyncio.Barrier(3)

    async def reply(request: Request) -> bytes:
        if request.headers["x-consul-token"] == "new":
            return answer([ENTRY])
        await together.wait()
        return answer(b"ACL not found", 403)

    agent.reply = reply
    async with Client(agent.address, token_file=str(file)) as client:
        file.write_text("new")
        found = await asyncio.gather(client.keys.get("a"), client.keys.get("a"), anext(client.keys.watch_one("a")))
    assert [entry.value for entry in found] == [b"1"] * 3
