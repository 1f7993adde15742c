"""How often streams get reports."""

import asyncio
from itertools import pairwise

import pytest

from rostra.catalog.streams import reports as module
from rostra.catalog.streams.reports import IDLE_REPORTS_PER_S, MAX_ENTRIES_BETWEEN_REPORTS, ReportRecipient, ReportScheduler
from rostra.common.model.consistency import Contact
from rostra.common.role_clients.messages import Pace
from rostra.common.role_clients.streams import BidiStream
from rostra.common.rpc.hello import make_hello
from rostra.v1.catalog_stream_pb2 import WatchRequest, WatchResponse
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from tests.support.waiting import until

from ..conftest import World
from ..fake_consensus_servicer import IDENTITY

WELL = Contact(known_leader=True)


def listening(reports: ReportScheduler, longest_ms: int) -> tuple[ReportRecipient, list[Contact]]:
    sent: list[Contact] = []
    listener = ReportRecipient(sent.append)
    reports.add(listener, WELL)
    reports.set_max_interval(listener, longest_ms, lambda: WELL)
    return listener, sent


def with_idle(count: int) -> ReportScheduler:
    reports = ReportScheduler()
    for _ in range(count):
        listening(reports, 10_000)
    return reports


@pytest.mark.parametrize(
    ("idle", "longest_ms", "interval_s"),
    [(0, 10_000, 4), (6 * IDLE_REPORTS_PER_S - 1, 10_000, 6), (0, 1000, 1), (999, 10_000, 10), (999, 0, 1)],
)
def test_each_report_comes_when_it_was_announced(idle: int, longest_ms: int, interval_s: int) -> None:
    reports = with_idle(idle)
    _, sent = listening(reports, longest_ms)
    times = []
    for tick in range(1, 31):
        before = len(sent)
        reports.report_due(WELL, tick * 0.999)
        times += [tick] * (len(sent) - before)
    assert {later - earlier for earlier, later in pairwise(times)} == {interval_s}
    assert {contact.next_within_ms or 1000 for contact in sent[1:]} == {interval_s * 1000}


def test_an_idle_stream_is_notified_immediately_of_news_of_many_entries_and_when_it_wakes() -> None:
    reports = with_idle(999)
    listener, sent = listening(reports, 10_000)
    reports.report_due(WELL, 1.0)
    sent.clear()
    reports.report_all(Contact())
    reports.report_due(Contact(applied_index=MAX_ENTRIES_BETWEEN_REPORTS - 1), 2.0)
    reports.report_due(Contact(applied_index=MAX_ENTRIES_BETWEEN_REPORTS), 3.0)
    reports.set_max_interval(listener, 0, lambda: WELL)
    reports.report_due(WELL, 4.0)
    assert sent == [Contact(next_within_ms=10_000), Contact(applied_index=MAX_ENTRIES_BETWEEN_REPORTS, next_within_ms=10_000), WELL, WELL]


@pytest.mark.parametrize(
    "fault", [Contact(known_leader=True, last_contact_ms=2001), Contact(known_leader=True, barrier_problem="catching up")]
)
def test_an_idle_stream_that_was_notified_of_a_fault_hears_of_its_end_within_a_second(fault: Contact) -> None:
    reports = with_idle(999)
    _, sent = listening(reports, 10_000)
    for second, contact in enumerate((fault, fault, WELL, WELL), start=1):
        reports.report_due(contact, second)
    assert [contact.is_healthy for contact in sent] == [True, False, True]


async def test_a_pace_and_its_answer_travel_on_the_stream(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "IDLE_REPORTS_PER_S", 1)
    servicer = world.role.stream_servicer
    for _ in range(9):
        listening(servicer.reports, 10_000)
    async with world.streams.watch() as watch:
        for longest_ms in (5000, 0):
            await watch.send(Pace(longest_ms))
            await until(lambda: servicer.send_due_reports() or servicer.reports.idle == 9 + bool(longest_ms))  # type: ignore[func-returns-value] # noqa: B023
            while not isinstance(contact := await watch.receive(), Contact) or contact.next_within_ms != longest_ms:
                pass


async def test_a_plain_client_gets_every_report_beside_idle_ones(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Its opening has only a Hello, and it never sends a pace."""
    monkeypatch.setattr(module, "IDLE_REPORTS_PER_S", 1)
    monkeypatch.setattr(world.role.stream_servicer, "send_due_reports", lambda: None)  # the role's own report would replace an unsent one
    reports = world.role.stream_servicer.reports
    (_, rare), *_ = (listening(reports, 10_000) for _ in range(9))
    hello = make_hello(IDENTITY, "client")
    async with BidiStream[WatchRequest, WatchResponse](CatalogStreamServiceStub(world.channel).Watch, WatchRequest(hello=hello)) as plain:
        heard = [await plain.read()]
        for second in range(1, 6):
            reports.report_due(Contact(leader=f"report {second}"), asyncio.get_running_loop().time() + second)
            while heard[-1].contact.leader != f"report {second}":
                heard.append(await plain.read())
    assert {(message.WhichOneof("content"), message.contact.next_within_ms) for message in heard} == {("contact", 0)}
    assert rare[-1].next_within_ms == 9000
