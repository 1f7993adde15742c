"""Every byte that a process with few permissions receives on a Watch stream: nothing of it is about a hidden record."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from rostra.common.model.access import digest
from rostra.common.model.catalog import Check, Deregistration, Node, Registration, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.sessions import CreateSession, Session
from rostra.common.model.topics import Topic, TopicKind, token_topic
from rostra.common.role_clients.messages import BarrierRequest, Subscribe

from ..conftest import World, stop
from ..guarded import MANAGEMENT, settings, start, token
from ..helpers import op

MARK = "hidden"
HIDDEN_SESSION = "bbbbbbbb-0000-4000-8000-00000000000f"
NAMES = {
    TopicKind.SERVICE: ("web", MARK),
    TopicKind.NODE: ("n1", MARK),
    TopicKind.ADDRESS: ("10.9.9.9",),
    TopicKind.CHECKS: ("any", "passing", "critical"),
    TopicKind.KEY: ("app/x", MARK),
    TopicKind.KEYS: ("", "app/", MARK),
    TopicKind.KEY_NAMES: ("", "app/\u0100/", "\u0100e"),
    TopicKind.SESSION: (HIDDEN_SESSION,),
    TopicKind.NODE_SESSIONS: ("n1", MARK),
}
"""The names under which topics are watched. Other kinds have one topic, with the empty name."""
PERMISSIONS = {
    "anonymous": "",
    "some": 'node "n1" { policy = "read" } service "web" { policy = "read" } key_prefix "app/" { policy = "read" }',
}


async def write_hidden(world: World, text: str) -> None:
    """Writes a hidden record of each kind. All texts in it begin with the mark."""
    node = Node(MARK, "10.0.0.66", meta={MARK: text})
    check = Check(MARK, text, text, output=text)
    web = Service(f"{text}-web", "web", address="10.9.9.9")  # without tags: who may read a service sees all its tags, as in Consul
    for command in (
        Registration(node, service=web, checks=(check, replace(check, check_id=f"{text}-web", service_id=web.id))),
        Registration(Node("n1", "10.0.0.1"), service=Service(MARK, MARK, tags=(text,), address="10.9.9.9")),
        op("set", MARK.encode(), text.encode()),
    ):
        await world.role.writes.write(command)
    await token(world, f'key "{text}" {{ policy = "read" }}')


async def received(world: World, secret: str) -> bytes:
    """What a process with this token receives while it watches everything and hidden records come, change and go."""
    topics = [Topic(kind, name) for kind in TopicKind for name in NAMES.get(kind, ("",))]
    messages: list[bytes] = []
    async with world.streams.watch() as watch:

        async def read_all() -> None:
            await watch.send(BarrierRequest(len(messages) + 1, Consistency.DEFAULT, 20.0))
            while True:
                message = await watch.read()
                messages.append(message.SerializeToString())
                assert "topic.name" not in str(message)
                if any(each.HasField("barrier_reached") for each in (message, *message.batch.responses)):
                    return

        for number, topic in enumerate([*topics, token_topic(digest(secret))], start=1):
            await watch.send(Subscribe(number, topic, 0, "", secret), Subscribe(number + 1000, topic, 0, "", secret, once=True))
        await read_all()
        await write_hidden(world, f"{MARK}-changed")
        await read_all()
        await world.role.writes.write(Deregistration(MARK))
        await world.role.writes.write(op("delete", MARK.encode()))
        await read_all()
    return b"".join(messages)


@pytest.mark.parametrize("permissions", PERMISSIONS)
async def test_a_stream_has_no_hidden_name_and_no_secret(tmp_path: Path, permissions: str) -> None:
    world = await start(settings(tmp_path))
    await write_hidden(world, MARK)
    await world.role.writes.write(CreateSession(Session(HIDDEN_SESSION, MARK)))
    secret = await token(world, PERMISSIONS[permissions]) if PERMISSIONS[permissions] else ""
    everything = await received(world, MANAGEMENT)
    for text in (MARK, HIDDEN_SESSION, "10.0.0.66"):
        assert text.encode() in everything, "the records are there for those who may see them"
    await write_hidden(world, MARK)
    await world.role.writes.write(CreateSession(Session(HIDDEN_SESSION, MARK)))
    shown = await received(world, secret)
    for text in (MARK, HIDDEN_SESSION, "10.0.0.66", MANAGEMENT):
        assert text.encode() not in shown
    assert (b"app/x" in shown) == (permissions == "some")
    await stop(world.task)
