"""Default reads stay linearizable while they skip barriers, and separate processes are frozen, killed and replaced.

One transaction writes a key and a node. Its log index orders the writes, so the history is linearizable if no read returns a lower index
than a write or read that ended before it began.
"""

import http.client
import json
import signal
import threading
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness.fleet import ROLES_APART, Fleet
from ..harness.hints import saved_reads

pytestmark = [pytest.mark.guard, pytest.mark.process, pytest.mark.timeout(900)]

READS = ("/v1/kv/register", "/v1/catalog/nodes")
WAIT_S = 90


def transaction():
    value = uuid.uuid4().hex
    node = {"Node": "a-register", "Address": "10.0.0.1", "Meta": {"value": value}}
    return [{"KV": {"Verb": "set", "Key": "register", "Value": value}}, {"Node": {"Verb": "set", "Node": node}}]


class History:
    def __init__(self):
        self.newest = 0
        self.stale = []
        self.done = Counter()
        self.is_over = threading.Event()
        self._lock = threading.Lock()

    def repeat(self, node, method, path, pause_s):
        with closing(http.client.HTTPConnection(node.http_address, timeout=WAIT_S)) as connection:
            while not self.is_over.wait(pause_s):
                floor = self.newest
                try:
                    connection.request(method, path, json.dumps(transaction()) if method == "PUT" else None)
                    response = connection.getresponse()
                    body = response.read()
                except (OSError, http.client.HTTPException):
                    connection.close()
                    continue
                if response.status < 500:
                    found = json.loads(body)
                    self._record(node, path, floor, (found["Results"][0]["KV"] if method == "PUT" else found[0])["ModifyIndex"])

    def _record(self, node, path, floor, index):
        with self._lock:
            self.newest = max(self.newest, index)
            self.done[path] += 1
            if index < floor:
                self.stale.append((node.node, path, floor, index))

    def goes_on(self):
        goal = self.done["/v1/txn"] + 8
        eventually(lambda: self.done["/v1/txn"] >= goal, WAIT_S, "writes go on")
        assert self.stale[:5] == []


@contextmanager
def clients(servers):
    history = History()
    work = [*(("GET", path, 0.004) for path in READS), ("PUT", "/v1/txn", 0.4)]
    with ThreadPoolExecutor(len(servers) * len(work)) as threads:
        running = [threads.submit(history.repeat, node, *each) for node in servers for each in work]
        try:
            yield history
        finally:
            history.is_over.set()
    for each in running:
        each.result()
    assert history.stale == []


def wait_until_skipping(node):
    """On a follower, that takes a read grant."""
    before = eventually(lambda: [saved_reads(node, "barrier")], WAIT_S, "the gateway has metrics")[0]
    eventually(lambda: saved_reads(node, "barrier") > before, WAIT_S, f"{node.node} skips barriers")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    with Fleet(tmp_path_factory.mktemp("hints"), ROLES_APART, block=141).running() as running:
        running.leader().api.put("/v1/txn", transaction()).raise_for_status()
        yield running


def test_a_restore_is_visible_at_once(fleet):
    def values():
        return {node.api.get(READS[0]).json()[0]["Value"] for node in fleet.servers}

    leader, before = fleet.leader(), values()
    backup = leader.api.get("/v1/snapshot").content
    with clients(fleet.servers) as history:
        history.goes_on()
        for node in fleet.servers:
            wait_until_skipping(node)
    assert values() != before
    httpx.put(f"http://{leader.http_address}/v1/snapshot", content=backup, timeout=WAIT_S, trust_env=False).raise_for_status()
    assert values() == before


@pytest.mark.parametrize("role", ["consensus", "catalog", "gateway"])
@pytest.mark.parametrize("place", ["follower", "leader"])
def test_a_frozen_or_killed_process_causes_no_stale_read(fleet, place, role):
    def victim():
        node = fleet.leader() if place == "leader" else fleet.followers()[0]
        wait_until_skipping(node)
        return node

    with clients(fleet.servers) as history:
        process = victim().running[role]
        process.send(signal.SIGSTOP)
        try:
            history.goes_on()
        finally:
            process.send(signal.SIGCONT)
        history.goes_on()
        node = victim()
        node.running[role].kill()
        node.bring_back(role)
        history.goes_on()
        wait_until_skipping(node)


def test_transfers_and_membership_changes_cause_no_stale_read(fleet):
    added = fleet.add_server("dc1-s4")

    def transfer():
        eventually(lambda: fleet.leader().api.ask("POST", "/v1/operator/raft/transfer-leader").is_success, WAIT_S, "a transfer")

    with clients(fleet.up) as history:
        for change in (transfer, transfer, fleet.start, added.leave):
            for node in fleet.servers[:3]:
                wait_until_skipping(node)
            change()
            history.goes_on()
