"""What an answer costs, in calls of Python functions and in garbage, and that the cheap ways give the same answers."""

import gc
import random
import sys
from collections.abc import Callable

import dns.message
import pytest

from rostra.common.model.topics import Topic, TopicKind
from rostra.dns.core.core import Core, Outcome
from rostra.dns.core.settings import DnsSettings
from rostra.dns.core.view_reader import MissingView
from rostra.dns.core.wire import Transport
from tests.support.work import no_collections

from ..support import Asker, Catalog, lines, make_instance

WEB = Topic(TopicKind.SERVICE, "web")
QUESTION = dns.message.make_query("web.service.consul", "A").to_wire()


def catalog_with(addresses: list[str]) -> Catalog:
    catalog = Catalog()
    catalog.add(*(make_instance(catalog.node(f"n{i}", address, meta={"rack": "r1"}), "web") for i, address in enumerate(addresses)))
    return catalog


@no_collections()
def calls_of(work: Callable[[], object]) -> int:
    events: list[str] = []
    before = sys.getprofile()
    sys.setprofile(lambda frame, event, _: events.append(event) if frame.f_globals.get("__name__", "").startswith("rostra.") else None)
    try:
        work()
    finally:
        sys.setprofile(before)
    return events.count("call")


def test_the_first_answer_and_each_further_order_take_few_calls() -> None:
    views = {WEB: catalog_with(["10.0.0.1", "10.0.0.2", "10.0.0.3"]).get_view(WEB)}
    core = Core(DnsSettings(), random.Random(1))
    assert calls_of(lambda: core.respond(QUESTION, Transport.UDP, views.get, epoch=1)) < 110
    assert calls_of(lambda: core.respond(QUESTION, Transport.UDP, views.get, epoch=1)) < 10


def test_a_known_question_without_its_view_is_not_parsed_again() -> None:
    core = Core(DnsSettings(), random.Random(1))
    core.respond(QUESTION, Transport.UDP, catalog_with(["10.0.0.1"]).get_view)
    outcomes: list[Outcome] = []
    assert calls_of(lambda: outcomes.append(core.respond(QUESTION, Transport.UDP, lambda _: None))) < 10
    assert isinstance(outcomes[0], MissingView)
    assert outcomes[0].topic == WEB


def test_a_missing_view_leaves_nothing_for_the_garbage_collector() -> None:
    core = Core(DnsSettings(), random.Random(1))

    def ask() -> None:
        outcome = core.respond(QUESTION, Transport.UDP, lambda _: None)
        assert isinstance(outcome, MissingView)

    gc.disable()
    try:
        gc.collect(0)
        ask()
        assert not any(isinstance(each, MissingView) for each in gc.get_objects(0))
    finally:
        gc.enable()


@pytest.mark.ci
@pytest.mark.parametrize("qtype", ["A", "ANY", "SRV"])
@pytest.mark.parametrize("edns", [None, 512, 4096])
@pytest.mark.parametrize("disable_compression", [False, True])
def test_a_further_order_is_the_response_that_a_new_core_gives(qtype: str, edns: int | None, disable_compression: bool) -> None:
    catalog = catalog_with([f"10.0.0.{i}" if i % 4 else f"2001:db8::{i}" for i in range(48)])
    settings, source = DnsSettings(disable_compression=disable_compression), random.Random(1)
    message = dns.message.make_query("wEb.service.consul", qtype, use_edns=False if edns is None else 0, payload=edns).to_wire()
    core = Core(settings, source)
    first = core.respond(message, Transport.UDP, catalog.get_view)
    for seed in (2, 3):
        source.seed(seed)
        further = core.respond(message, Transport.UDP, catalog.get_view)
        assert first != further == Core(settings, random.Random(seed)).respond(message, Transport.UDP, catalog.get_view)


def test_an_srv_question_after_an_address_question_has_all_its_records() -> None:
    asker = Asker(catalog_with(["10.0.0.1"]))
    assert asker.records("web.service.consul") == ["web.service.consul. A 10.0.0.1"]
    response = asker.ask("web.service.consul", "SRV")
    assert lines(response.answer) == ["web.service.consul. SRV 1 1 80 n0.node.dc1.consul."]
    assert "n0.node.dc1.consul. A 10.0.0.1" in lines(response.additional)
