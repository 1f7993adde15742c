"""A view that comes from any log position of another server ends up equal to the state, and learns no hidden name."""

import asyncio
import random
from collections.abc import Mapping, Sequence
from itertools import product
from typing import Any

import pytest

from rostra.catalog.store import topic_walks
from rostra.catalog.streams.watch_stream import Send, SendDelta, SendPart, SendResumed
from rostra.catalog.topics.topic_parts import encode_entry
from rostra.common.loop import time_slices
from rostra.common.model.catalog import Deregistration, HealthStatus
from rostra.common.model.changes import Command
from rostra.common.model.sessions import DestroySession
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES, SESSIONS_TOPIC, Entry, Topic, TopicKind, keys_topic
from rostra.views.view import View

from ..helpers import ID_1, check, load, op, registration, save, service, session
from .watched_server import WEB, Server, decoded, reader

TOPICS = (
    *(NODES, SERVICES, WEB, Topic(TopicKind.NODE, "n1"), Topic(TopicKind.ADDRESS, "10.1.1.1"), keys_topic(b"a/")),
    *(ANY_CHECKS, Topic(TopicKind.CHECKS, "critical")),
    *(SESSIONS_TOPIC, Topic(TopicKind.SESSION, ID_1), Topic(TopicKind.NODE_SESSIONS, "n1")),
)
WEB_READER = reader('node_prefix ""', 'service "web"', 'key "a/1"', 'session "n1"')
FULL_READER = reader('node_prefix ""', 'service_prefix ""', 'key_prefix ""', 'session_prefix ""')
CALLERS = (
    WEB_READER,
    reader('node_prefix "n"', 'service_prefix ""', 'key_prefix "a/"', 'session_prefix "n"'),
    reader('node "N1"', 'node "m"', 'service "db"', 'session "N1"'),
    FULL_READER,
)


class Follower:
    """Applies a history in batches. Views arrive from any position of that history, also from one that it has not reached."""

    def __init__(self, history: Sequence[Command], topics=TOPICS, callers=CALLERS) -> None:
        self.server = Server()
        self.position = 0
        self._history = history
        self._watched = list(product(topics, callers))
        self._views: dict[int, tuple[View, int, int]] = {}
        """By subscription: the view, the number of its topic and caller, and the position from which it came."""
        self._parts: dict[int, dict[str, object]] = {}
        leader = Server()
        self._truths = [[(0, {}) for _ in self._watched]]
        """For each position: the index and the visible entries of each watched topic."""
        for command in history:
            leader.do(command)
            self._truths.append([(leader.book.state.topics.of(each[0]), as_sent(leader.truth(*each))) for each in self._watched])
        self._ever_visible = [{key for truth in self._truths for key in truth[number][1]} for number in range(len(self._watched))]

    def apply(self, count: int, *, as_snapshot: bool = False) -> None:
        book, publications = self.server.book, self.server.publications
        for command in self._history[self.position : self.position + count]:
            applied = book.do(command)
            self.position += 1
            if not as_snapshot:
                publications.publish(book.state.applied_index, applied)
        if as_snapshot:
            book.state = load(save(book.state))
            publications.reload(book.state)
        publications.flush()

    def resume_from(self, position: int) -> None:
        for watched, (topic, caller) in enumerate(self._watched):
            index, values = self._truths[position][watched]
            view, number = View(topic), len(self._views) + 1
            view.load("log", index, [Entry(key, index, value) for key, value in values.items()])
            self._views[number] = view, watched, position
            self.server.session.subscribe(number, self.server.publications.open(topic, caller), index or None)

    async def check(self) -> list[Send]:
        """Delivers all messages, and compares the views whose position the server has reached."""
        while self.server.publications._loading:  # noqa: ASYNC110
            await asyncio.sleep(0)
        sent: list[Send] = []
        while sends := self.server.session.turn():
            sent += sends
        for send in sent:
            if isinstance(send, SendDelta | SendPart):
                self._deliver(send)
        for view, watched, position in self._views.values():
            if position <= self.position:
                values = {entry.key: entry.value for entry in view.entries()}
                assert values == self._truths[self.position][watched][1], f"{view.topic} from {position} at {self.position}"
        return sent

    def _deliver(self, send: SendDelta | SendPart) -> None:
        view, watched, _ = self._views[send.subscription]
        content = send.delta if isinstance(send, SendDelta) else send.part
        values = decoded(content.entries)
        assert values.keys() <= self._ever_visible[watched] or self._watched[watched][1] is FULL_READER, "a hidden name was revealed"
        if isinstance(send, SendDelta):
            view.apply(content.index, [Entry(key, content.index, value) for key, value in values.items()])
            return
        self._parts.setdefault(send.subscription, {}).update(values)
        if not send.part.more:
            view.load("log", content.index, [Entry(key, content.index, value) for key, value in self._parts.pop(send.subscription).items()])


def as_sent(values: Mapping[str, Any]) -> dict[str, Any]:
    """Drops the fields that no stream carries."""
    return decoded(b"".join(encode_entry(Entry(key, 1, value)) for key, value in values.items()))


def random_command(rng: random.Random) -> Command:
    """Few names, so that entries come and go, and are renamed back and forth. A node is renamed by its case."""
    node = rng.choice(("n1", "n1", "N1", "m"))
    instance = service(rng.choice(("web", "db")), "id", address="10.1.1.1")
    checks = (check("c", rng.choice((HealthStatus.PASSING, HealthStatus.CRITICAL)), service_id="id"),)
    choices: dict[int, tuple[Command, ...]] = {
        1: (Deregistration(node), Deregistration(node, "id"), Deregistration(node, check_id="c"), DestroySession(ID_1)),
        2: (session(ID_1, node, node_checks=()), op(rng.choice(("set", "delete")), rng.choice((b"a/1", b"a/2")))),
        4: (registration(node, service=instance), registration(node, service=instance, checks=checks)),
    }
    return rng.choice([command for weight, commands in choices.items() for command in commands * weight])


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(24))
async def test_a_view_equals_the_state_wherever_it_resumes(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 3 == 0:  # topics are loaded in steps
        monkeypatch.setattr(topic_walks, "ENTRY_BATCH_SIZE", 0)
        monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    rng = random.Random(seed)
    history = [random_command(rng) for _ in range(16)]
    follower = Follower(history)
    while follower.position < len(history):
        follower.apply(rng.randint(1, 6), as_snapshot=rng.random() < 0.2)
        if rng.random() < 0.3:
            await follower.check()
        for position in range(1, len(history) + 1):
            follower.resume_from(position)
        if rng.random() < 0.7:
            await follower.check()
    await follower.check()


def named(name: str, *, with_check: bool = False) -> Command:
    return registration("n1", service=service(name, "id"), checks=(check("c", service_id="id"),) if with_check else ())


@pytest.mark.parametrize("is_early", [True, False], ids=["before the batch", "after the batch"])
async def test_a_view_loses_an_instance_that_the_server_added_and_removed_in_one_batch(*, is_early: bool) -> None:
    follower = Follower([registration("n1", service=service()), named("web"), Deregistration("n1", "id")], [WEB], [WEB_READER])
    follower.apply(1)
    follower.resume_from(2 if is_early else 1)
    await follower.check()
    follower.apply(2)
    follower.resume_from(2)
    await follower.check()


@pytest.mark.parametrize("as_snapshot", [True, False], ids=["snapshot", "log"])
async def test_a_view_loses_a_check_that_a_rename_has_hidden(*, as_snapshot: bool) -> None:
    follower = Follower([named("web", with_check=True), named("db")], [ANY_CHECKS], [WEB_READER])
    follower.apply(1)
    follower.resume_from(1)
    await follower.check()
    follower.apply(1, as_snapshot=as_snapshot)
    await follower.check()
    follower.resume_from(1)
    await follower.check()


async def test_a_batch_costs_no_snapshot_for_a_view_that_is_live_or_resumes_after_it() -> None:
    history = [named("web", with_check=True), registration("n1", service=service("db")), Deregistration("n1", "db")]
    follower = Follower(history, [Topic(TopicKind.NODE, "n1"), ANY_CHECKS], [WEB_READER])
    follower.apply(1)
    follower.resume_from(1)
    follower.apply(2)
    follower.resume_from(3)
    assert {type(send) for send in await follower.check()} == {SendResumed, SendDelta}
