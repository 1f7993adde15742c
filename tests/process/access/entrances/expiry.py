"""Streams and blocking queries that are open while their permissions end. Each must end, and show nothing that is written later."""

import threading
import time
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Final

import grpc

from tests.support.pressure import stretched
from tests.support.waiting import Stopwatch, eventually

from ..guarded import REFUSED, status
from . import methods, records, routes
from .calls import ENDLESS, GRPC_PORT, HTTP, REFUSAL, SERVER_PORT, Caller, Connection, Listener, Sample
from .cluster import SOON_S, Cluster
from .expected import OPEN_TO_AGENTS

LIFE_S: Final = (9, 27, 81)
"""A token that expires before all streams are open is replaced by one that lives longer."""
LATER: Final = (b"afterwards", b"10.66.66.66")
LATER_WRITES: Final = """
PUT /v1/catalog/register {"Node":"afterwards","Address":"10.66.66.66","Service":{"Service":"medlar","Port":1,"Tags":["afterwards"]}}
PUT /v1/kv/app/afterwards afterwards
PUT /v1/event/fire/afterwards
PUT /v1/acl/policy {"Name":"afterwards"}
"""
IN_ELECTIONS: Final = (b"No cluster leader", b"rpc error getting client: the leader did not respond in time")
"""A busy machine causes elections. An agent gives the second answer until it has heard that there is no leader."""
STREAMS: Final = (
    "CatalogService/WatchServiceInstances",
    "CatalogStreamService/Watch",
    "KeyValueService/WatchKeys",
    "AclReplicationService/WatchAclRecords",
    "SessionService/Elect",
    "EventService/WatchEvents",
    "GossipService/WatchMembers",
    "GossipService/WatchUserEvents",
    "AgentService/StreamLogs",
    methods.XDS,
)


class Reader:
    """Reads a stream, or repeats a blocking query, until it ends or is refused."""

    def __init__(self, listener: Listener, caller: Caller, sample: Sample) -> None:
        self._connection, self._sample = Connection(listener, caller), sample
        self.has_begun = threading.Event()
        """Set when the first response is there, or none will come."""
        self.was_open = False

    def __str__(self) -> str:
        return f"{self._sample} at {self._connection.listener}"

    def read(self) -> str:
        """Returns what is wrong, or nothing."""
        try:
            with closing(self._connection), closing(self._answers()) as responses:
                for response in responses:
                    if REFUSAL.search(response):
                        break
                    self.was_open = True
                    self.has_begun.set()
                    if any(word in response for word in LATER):
                        return f"shows {response[:200]!r}"
        except grpc.RpcError as error:
            self.was_open |= error.code() is grpc.StatusCode.UNIMPLEMENTED
            return "does not end" if error.code() is grpc.StatusCode.DEADLINE_EXCEEDED else ""
        except TimeoutError:
            return "does not end"
        finally:
            self.has_begun.set()
        return ""

    def _answers(self) -> Iterator[bytes]:
        sample = self._sample
        if not sample.line:
            if sample.name.endswith("StreamLogs"):  # it sends nothing until something is logged
                yield b""
            yield from (str(message).encode() for message in self._connection.stream(replace(sample, until="")))
        elif sample.name.endswith(ENDLESS):
            with closing(self._connection.send(sample.line)) as connection, connection.getresponse() as response:
                if response.status == 200:
                    yield b""
                    yield from (line for line in response if sample.name.endswith("watch"))
        else:
            yield from self._blocking_answers()

    def _blocking_answers(self) -> Iterator[bytes]:
        line, query, watch = self._sample.line, "", Stopwatch()
        while True:
            with closing(self._connection.send(line + query)) as connection, connection.getresponse() as response:
                content = response.read()
            if content in IN_ELECTIONS and watch.is_within(SOON_S):
                continue
            assert response.status in (200, REFUSED), content
            yield content
            query = f"{'&' if '?' in line else '?'}index={response.headers['X-Consul-Index']}&wait=5m"


def _lasting(listener: Listener) -> list[Sample]:
    """One request of each route that can wait, or of each stream."""
    if listener.kind != HTTP:
        by_certificate = OPEN_TO_AGENTS.get(listener.kind, ()) if listener.authority is not None else ()
        return [sample for sample in methods.SAMPLES if sample.name in STREAMS and sample.name not in by_certificate]
    waits = [each for each in routes.SAMPLES if "index" in routes.ROUTES[each.name].parameters or each.name.endswith(ENDLESS)]
    waits = [each for each in waits if not each.name.endswith("/ca/roots")]  # the authorities need no token
    return list({each.name: each for each in reversed(waits) if not each.has_no_record and "self" not in each.line}.values())


def outlive_token(cluster: Cluster) -> Caller:
    """Returns the caller, whose management token has expired. The API makes no token for less than a minute, so it is proposed."""
    listeners = [
        *cluster.at(HTTP, GRPC_PORT, node="extend-cache"),
        *cluster.at(HTTP, GRPC_PORT, SERVER_PORT, node=cluster.servers[-1].node),
    ]
    for life_s in LIFE_S:
        caller = cluster.caller("an expired token", records.new_id())
        readers = [Reader(listener, caller, sample) for listener in listeners for sample in _lasting(listener)]
        command = methods.new_token(caller.secret, expiration_time_ns=time.time_ns() + life_s * 10**9)
        index = cluster.inside(cluster.leader(), methods.proposal(command)).results.results[0].index
        assert index
        with _reading(readers):
            for node in cluster.nodes.values():
                eventually(lambda node=node, caller=caller: status(node, caller.secret, "/v1/agent/self") == REFUSED, 60, "it expires")
            were_open = all(reader.was_open for reader in readers)
            _write_later(cluster, is_last=were_open)
        eventually(
            lambda index=index: any("remove_access" in each for each in cluster.entries_after(index)), SOON_S, "the leader removes it"
        )
        if were_open:
            return caller
    raise AssertionError(f"never open: {[str(reader) for reader in readers if not reader.was_open]}")


@contextmanager
def streams_of_the_agent(cluster: Cluster, node: str, caller: Caller) -> Generator[None]:
    """Opens the streams that an agent serves by itself. The block ends the permissions of the caller."""
    own = ("GET /v1/agent/monitor", *methods.OF_THE_NODE)
    listeners = cluster.at(HTTP, GRPC_PORT, node=node)
    readers = [Reader(listener, caller, sample) for listener in listeners for sample in _lasting(listener) if sample.name.startswith(own)]
    with _reading(readers):
        assert [str(reader) for reader in readers if not reader.was_open] == []
        yield
        _write_later(cluster, is_last=True)


@contextmanager
def _reading(readers: Sequence[Reader]) -> Generator[None]:
    """Begins when all have begun, and ends when all have ended. Fails with what is wrong."""
    with ThreadPoolExecutor(len(readers)) as pool:
        problems = [pool.submit(reader.read) for reader in readers]
        assert all(reader.has_begun.wait(stretched(SOON_S)) for reader in readers)
        yield
    wrong = [f"{reader}: {problem.result()}" for reader, problem in zip(readers, problems, strict=True) if problem.result()]
    assert not wrong, "\n" + "\n".join(wrong)


def _write_later(cluster: Cluster, *, is_last: bool) -> None:
    """Gives each stream something to send. Before another attempt, this has other names."""
    name = "afterwards" if is_last else records.new_id()
    for line in LATER_WRITES.strip().split("\n"):
        records.must(cluster.up[0].api, line.replace("afterwards", name).replace("10.66.66.66", "10.66.66.66" if is_last else "10.6.6.6"))
    for node in cluster.nodes.values():
        cluster.inside(node, methods.sample("GossipService/SetTags", {"set": {"tag": name}}), "gossip")
        records.must(node.api, "PUT /v1/agent/reload")  # each process logs it
