"""What a server makes of the answers of etcd."""

from __future__ import annotations

from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.bootstrap import create_request
from rostra.consensus.etcd.keys import Cluster, Keys
from rostra.consensus.etcd.log import append_request, next_batch
from rostra.consensus.etcd.state import Found, State

from .store import Store


def test_a_page_that_was_asked_for_before_the_log_grew_forgets_nothing() -> None:
    etcd, state = Store(lambda: 0.0), State(Keys("/r/"), PeerId("n", "p"), 2)
    etcd.txn(create_request(state.keys, Cluster("c", 1), b"0", 1))
    assert state.take_page(etcd.txn(state.page_request())) is Found.ALL
    append(etcd, state, b"1")
    early = state.page_request()
    append(etcd, state, b"2")
    assert state.take_page(etcd.txn(early)) is Found.ALL
    assert (state.log.base_index, state.log.last_index) == (0, 3)


def append(etcd: Store, state: State, nonce: bytes) -> None:
    batch = next_batch(state.log, nonce, [b"command"], 1, 1)
    answer = etcd.txn(append_request(state.keys, state.log, batch))
    state.take_batch(state.log.last_index + 1, batch, answer.header.revision)
