"""Applications without an agent that write, send heartbeats, hold a lock and resolve names. No request is repeated."""

import subprocess
import threading
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import dns.exception
import dns.message
import dns.query
import httpx

from tests.support.waiting import Stopwatch, eventually

PAUSE_S = 0.2
TIMEOUT_S = 15
"""Above the hold time of a gateway."""
ADDRESS = "10.0.0.1"
"""Of the instance with a TTL check. Nothing connects to it."""


class Traffic:
    """``names`` has the further services that DNS must return, each with its address."""

    def __init__(self, gateway, resolver, names):
        self.url, self._resolver = f"http://{gateway}:8500", resolver
        self._names = {"beating": ADDRESS, **names}
        self._prefix = str(uuid.uuid4())
        self._kept = httpx.Client(base_url=self.url, trust_env=False, timeout=TIMEOUT_S)
        self._is_over = threading.Event()
        self.written = []
        self.requests, self.failures, self.longest_gap_s = Counter(), Counter(), Counter()

    @contextmanager
    def running(self):
        service = {"Name": "beating", "Address": ADDRESS, "Check": {"TTL": "15s"}}
        command = ["rostra", "lock", f"-http-addr={self.url}", self._prefix + "-lock", "sleep", "infinity"]
        with self._kept, subprocess.Popen(command) as holder, ThreadPoolExecutor() as threads:
            try:
                self._kept.put("/v1/agent/service/register", json=service).raise_for_status()
                session = eventually(self._lock_session, 60, "the lock is held")
                eventually(lambda: self._heartbeat() or self._resolve() or True, 60, "DNS has the instances")
                loops = [threads.submit(self._repeat, each) for each in (self._write, self._heartbeat, self._resolve)]
                yield self
                self.has_kept_lock = holder.poll() is None and self._lock_session() == session
            finally:
                self._is_over.set()
                holder.terminate()
            for loop in loops:
                loop.result()
        gaps = {kind: round(gap_s, 1) for kind, gap_s in self.longest_gap_s.items()}
        print(f"requests {dict(self.requests)}, failed {dict(self.failures)}, longest gap {gaps} s, lock kept: {self.has_kept_lock}")

    def missing_keys(self):
        """Returns the acknowledged writes that the cluster does not have."""
        stored = httpx.get(f"{self.url}/v1/kv/{self._prefix}/?keys&consistent", trust_env=False, timeout=TIMEOUT_S)
        return set(self.written) - set(stored.raise_for_status().json())

    def _repeat(self, request):
        kind, since_success = request.__name__.lstrip("_"), Stopwatch()
        while not self._is_over.wait(PAUSE_S):
            self.requests[kind] += 1
            try:
                request()
            except (AssertionError, OSError, httpx.HTTPError, dns.exception.DNSException) as error:
                self.failures[kind] += 1
                if self.failures[kind] <= 5:
                    print(f"{kind} failed: {error!r}")
            else:
                self.longest_gap_s[kind] = max(self.longest_gap_s[kind], since_success.elapsed_s)
                since_success = Stopwatch()

    def _write(self):
        """Uses a new connection, so that the Service chooses a gateway each time."""
        key = f"{self._prefix}/{uuid.uuid4()}"
        response = httpx.put(f"{self.url}/v1/kv/{key}", trust_env=False, verify=False, timeout=TIMEOUT_S)
        assert response.text == "true", response.text
        self.written.append(key)

    def _heartbeat(self):
        response = self._kept.put("/v1/agent/check/pass/service:beating")
        assert response.status_code == 200, response.text

    def _resolve(self):
        for name, address in self._names.items():
            response = dns.query.udp(dns.message.make_query(f"{name}.service.consul", "A"), self._resolver, timeout=TIMEOUT_S)
            assert [record.address for records in response.answer for record in records] == [address], response.to_text()

    def _lock_session(self):
        response = httpx.get(f"{self.url}/v1/kv/{self._prefix}-lock/.lock", trust_env=False, timeout=TIMEOUT_S)
        return response.raise_for_status().json()[0].get("Session")
