"""What a token learns from the reads of a transaction."""

import pytest

from rostra.catalog.serving.transaction_reads import visible_result, without_hidden_reads
from rostra.common.access import Caller, Level, Permissions, Policy, read_rules
from rostra.common.access.caller import unrestricted
from rostra.common.access.hiding import may_hide_results
from rostra.common.model.catalog import Check, Service
from rostra.common.model.keys import CatalogVerb, CheckOperation, ServiceOperation, Transaction, TransactionResult

from ..helpers import Book

CHECK = Check("n1", "alive", "alive")
GET_CHECK = Transaction((CheckOperation(CatalogVerb.GET, CHECK),))
GET_SERVICE = Transaction((ServiceOperation(CatalogVerb.GET, "n1", Service("web", "")),))


def reader_of(target):
    rules = read_rules(f'{target} {{ policy = "read" }}').rules
    return Caller("accessor", Permissions([Policy("p", rules)], datacenter="dc1", default=Level.DENY))


@pytest.mark.parametrize(("target", "kept"), [('service "web"', [GET_CHECK, GET_SERVICE]), ('node "n1"', [GET_CHECK]), ('node "n2"', [])])
def test_a_read_is_dropped_only_if_it_can_find_nothing_visible(target, kept):
    assert [each for each in (GET_CHECK, GET_SERVICE) if without_hidden_reads(each, reader_of(target)) == each] == kept


def test_the_check_of_a_node_is_as_visible_as_the_node():
    result, store = TransactionResult((CHECK,), ()), Book().state.store
    assert visible_result(result, reader_of('node "n1"'), store).results == (CHECK,)
    assert visible_result(result, reader_of('node "n2"'), store).results == ()


def test_only_a_limited_token_is_informed_that_results_may_be_hidden():
    assert may_hide_results(reader_of('service "web"'), GET_SERVICE)
    assert not may_hide_results(unrestricted(), GET_SERVICE)
