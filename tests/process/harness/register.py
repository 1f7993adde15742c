"""Clients that check whether default reads are linearizable.

One transaction writes a key and a node. Its log index orders the writes, so the history is linearizable if no read returns a lower index
than a write or read that ended before it began.
"""

import http.client
import json
import threading
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from tests.support.waiting import eventually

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
                except OSError, http.client.HTTPException:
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
