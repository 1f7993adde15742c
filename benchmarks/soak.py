"""Shows that memory levels off: an hour of ever new names against three durable servers and a client agent, with access control.

Each name is a policy, a role, a token, a service with a check, a session and a key. It is read by HTTP and DNS, watched by a caller that
goes away, and deleted. Half of the names use the client agent, and half a server. Every two minutes a new member joins and leaves. Virtual
nodes come and go through a gateway replica, and the first server is their check runner. So the catalog stays small, and whatever grows is a
cache or a leak. In the first third of the run, further keys, services and reads fill the tables that have a fixed size, such as the
remembered outcomes, deletions and changes.

The rule: a process is flat if its median in the last quarter of the run exceeds that in the third quarter by at most 3 MB of anonymous
resident memory, 3 descriptors and 3 threads. The exit code is 0 only if all processes are flat. Some caches forget after 20 minutes, so a
run of less than 40 minutes may fail.

A failed request is repeated and counted. A busy machine makes the run longer, but it has the same number of names.
"""

import argparse
import asyncio
import json
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Generator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any, Final, NamedTuple

import httptools
import psutil
import uvloop

sys.path.insert(0, str(Path(__file__).parents[1]))

from tests.support.consul import Agent, is_registered, running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

MANAGEMENT: Final = str(uuid.uuid4())
AT_ONCE: Final = 20
"""Names in one round. They share messages and fsyncs, which keeps the load on the machine low."""
FILLS: Final = 20
"""Calls of ``fill``. Together they make 38,000 writes, 18,000 keys, 18,000 services, and 4,200 different reads at each of two agents."""
VIRTUAL_NODES: Final = 40
"""For each name."""
ADDRESSES: Final = map(str, IPv4Network("127.64.0.0/10").hosts())
MEMBER_S: Final = 120.0
RESPONSE_S: Final = 30.0
GIVE_UP_S: Final = 300.0
"""A request that fails for this long ends the run."""
LINES: Final = 60
"""Lines of progress in a run."""


class Usage(NamedTuple):
    """What a process holds."""

    memory_mb: float
    descriptors: float
    threads: float

    def __str__(self) -> str:
        return f"{self.memory_mb:6.1f} MB {self.descriptors:3.0f} fd {self.threads:2.0f} thr"


MAX_GROWTH: Final = Usage(3.0, 3, 3)


def usage_of(process: psutil.Process) -> Usage:
    memory = process.memory_info()
    return Usage((memory.rss - memory.shared) / 1e6, process.num_fds(), process.num_threads())


def growth(samples: Sequence[Usage]) -> Usage:
    """The medians of the last quarter, less those of the third."""
    half, three_quarters = len(samples) // 2, len(samples) * 3 // 4
    columns = zip(*samples, strict=True)
    return Usage(*(statistics.median(column[three_quarters:]) - statistics.median(column[half:three_quarters]) for column in columns))


def is_flat(samples: Sequence[Usage]) -> bool:
    return all(grown <= most for grown, most in zip(growth(samples), MAX_GROWTH, strict=True))


class Response:
    """Collects one HTTP answer."""

    def __init__(self) -> None:
        self.parser = httptools.HttpResponseParser(self)
        self.body = b""
        self.is_complete = False

    def on_body(self, part: bytes) -> None:
        self.body += part

    def on_message_complete(self) -> None:
        self.is_complete = True


class Caller:
    """A connection to an agent. ``failures`` counts the failed attempts by their reason."""

    def __init__(self, agent: Agent, failures: Counter[str]) -> None:
        self.agent = agent
        self.headers = ""
        self._failures = failures
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def ask(self, request: str, body: object = None, token: str = MANAGEMENT) -> Any:
        """The JSON of the response to ``METHOD path``. A callable ``body`` is called for each attempt. A repeated removal may fail."""
        give_up_at, is_repeated = time.monotonic() + GIVE_UP_S, False
        while True:
            try:
                async with asyncio.timeout(RESPONSE_S):
                    status, text = await self._exchange(request, body() if callable(body) else body, token)
                if status == 200:
                    return json.loads(text or b"null")
                if is_repeated and status in (403, 404) and (request.startswith("DELETE") or "/deregister/" in request):
                    return None
                reason, details = f"status {status}", repr(text)
            except OSError as error:
                self.close()
                reason, details = type(error).__name__, str(error)
            self._failures[reason] += 1
            if self._failures[reason] == 1:
                print(f"first failure of its kind: {self.agent.node}: {request}: {reason}: {details}", flush=True)
            if time.monotonic() > give_up_at:
                raise RuntimeError(f"{self.agent.node}: {request}: {reason}: {details}")
            is_repeated = True
            await asyncio.sleep(1.0)

    async def send(self, request: str, body: object, token: str) -> asyncio.StreamReader:
        self._streams = self._streams or await asyncio.open_connection(self.agent.host, self.agent.ports.http)
        data = "" if body is None else json.dumps(body)
        head = f"{request} HTTP/1.1\r\nHost: soak\r\n{self.headers}X-Consul-Token: {token}\r\nContent-Length: {len(data)}\r\n\r\n"
        self._streams[1].write((head + data).encode())
        return self._streams[0]

    def close(self) -> None:
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None

    async def _exchange(self, request: str, body: object, token: str) -> tuple[int, bytes]:
        reader, response = await self.send(request, body, token), Response()
        while not response.is_complete:
            if not (data := await reader.read(1 << 16)):
                raise ConnectionResetError("the agent has closed the connection")
            response.parser.feed_data(data)
        return response.parser.get_status_code(), response.body


async def resolve(agent: Agent, name: str, failures: Counter[str]) -> None:
    """Asks for the SRV records of a name. Any response will do, and a lost one is only counted."""
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    with socket.socket(type=socket.SOCK_DGRAM) as listener:
        listener.setblocking(False)
        try:
            listener.sendto(struct.pack("!6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack("!B2H", 0, 33, 1), (agent.host, agent.ports.dns))
            async with asyncio.timeout(RESPONSE_S):
                await asyncio.get_running_loop().sock_recv(listener, 4096)
        except OSError:
            failures["DNS"] += 1


def new_name() -> str:
    return f"n{uuid.uuid4().hex[:15]}"


async def life_of_a_name(agent: Agent, failures: Counter[str]) -> None:
    """Creates, uses and deletes one record of each kind."""
    name, caller, watcher = new_name(), Caller(agent, failures), Caller(agent, failures)
    ask = caller.ask
    rules = f'key_prefix "{name}" {{ policy = "write" }}\nsession_prefix "" {{ policy = "write" }}'
    policy = (await ask("PUT /v1/acl/policy", lambda: {"Name": new_name(), "Rules": rules}))["ID"]
    role = (await ask("PUT /v1/acl/role", lambda: {"Name": new_name(), "Policies": [{"ID": policy}]}))["ID"]
    token = await ask("PUT /v1/acl/token", {"Roles": [{"ID": role}], "ServiceIdentities": [{"ServiceName": name}]})
    as_owner = partial(ask, token=token["SecretID"])
    check = {"CheckID": name, "TTL": "1h", "Status": "passing"}
    await as_owner("PUT /v1/agent/service/register", {"Name": name, "Port": 80, "Tags": [name], "Check": check})
    session = (await as_owner("PUT /v1/session/create", {"Name": name, "TTL": "10m", "NodeChecks": []}))["ID"]
    await as_owner(f"PUT /v1/kv/{name}?acquire={session}", name)
    try:
        await watcher.send(f"GET /v1/kv/{name}/?recurse&index={1 << 40}", None, token["SecretID"])
    except OSError:
        failures["watch"] += 1
    await as_owner(f"GET /v1/health/service/{name}?filter=Service.ID=={name}")
    await as_owner(f"GET /v1/catalog/service/{name}?tag={name}")
    await as_owner(f"GET /v1/session/info/{session}")
    await as_owner(f"GET /v1/kv/{name}")
    await resolve(agent, f"{name}.service.consul", failures)
    await resolve(agent, f"no-{name}.service.consul", failures)
    watcher.close()
    await as_owner(f"PUT /v1/agent/check/fail/{name}")
    await as_owner(f"PUT /v1/session/destroy/{session}")  # begins a lock delay
    await as_owner(f"DELETE /v1/kv/{name}")
    await as_owner(f"PUT /v1/agent/service/deregister/{name}")
    for record in (f"token/{token['AccessorID']}", f"role/{role}", f"policy/{policy}"):
        await ask(f"DELETE /v1/acl/{record}")
    caller.close()


async def lives_of_virtual_nodes(replica: Agent, failures: Counter[str]) -> None:
    """Registers and deregisters instances, each from a new address. The runner refuses their checks, so nothing is called."""
    caller = Caller(replica, failures)
    addresses = [next(ADDRESSES) for _ in range(VIRTUAL_NODES)]
    service = {"Name": "app", "Checks": [{"TTL": "1h"}, {"TCP": "127.0.0.2:9", "Interval": "1h"}]}
    for request, body in (("register", service), ("deregister/app", None)):
        for address in addresses:
            caller.headers = f"X-Forwarded-For: {address}\r\n"
            await caller.ask(f"PUT /v1/agent/service/{request}", body)
    caller.close()


async def fill(listeners: Sequence[Agent], failures: Counter[str]) -> None:
    """Creates and deletes many keys and services. Many connections at once make each write cheap."""

    async def keys(caller: Caller) -> None:
        names = [new_name() for _ in range(9)]
        for name in names * 2:
            await caller.ask(f"PUT /v1/kv/{name}", name)
        await caller.ask("PUT /v1/txn", [{"KV": {"Verb": "delete", "Key": name}} for name in names])
        caller.close()

    async def services(caller: Caller) -> None:
        node, names = {"Node": new_name(), "Address": "127.0.0.1"}, [new_name() for _ in range(45)]
        entries = [{"Service": {"Verb": "set", "Node": node["Node"], "Service": {"ID": name, "Service": name}}} for name in names]
        await caller.ask("PUT /v1/txn", [{"Node": {"Verb": "set", "Node": node}}, *entries])
        for name in names[:21]:
            await caller.ask(f"GET /v1/health/service/{name}")
        await caller.ask("PUT /v1/catalog/deregister", node)
        caller.close()

    await asyncio.gather(*(keys(Caller(listeners[-1], failures)) for _ in range(100)))
    await asyncio.gather(*(services(Caller(agent, failures)) for agent in listeners))


def start(directory: Path, node: str, join: Ports, *flags: str, ports: Ports | None = None) -> AbstractContextManager[Agent]:
    """An agent that keeps its data in ``directory``."""
    tokens = dict.fromkeys(("initial_management", "agent", "default"), MANAGEMENT)
    settings = {
        "data_dir": str(directory / node),
        "log_level": "warn",
        "retry_join": [f"127.0.0.1:{join.serf_lan}"],
        "retry_interval": "1s",
        "acl": {"enabled": True, "default_policy": "deny", "tokens": tokens},
    }
    if node == "server1":
        settings["external_checks"] = {"enabled": True, "allow": ["127.64.0.0/10"], "token": MANAGEMENT}
    file = directory / f"{node}.json"
    file.write_text(json.dumps(settings))
    program = [sys.executable, "-m", "rostra"]
    return running_consul(f"-config-file={file}", *flags, node=node, ports=ports, token=MANAGEMENT, ready=None, program=program)


@contextmanager
def gateway_replica(server: Ports) -> Generator[Agent]:
    ports = Ports.free()
    settings = f'agentless {{ client_address = "X-Forwarded-For" }} acl {{ enabled = true tokens {{ agent = "{MANAGEMENT}" }} }}'
    flags = [f"-servers=127.0.0.1:{server.server}", f"-http-port={ports.http}", "-grpc-port=-1", "-log-level=warn", f"-hcl={settings}"]
    with subprocess.Popen([sys.executable, "-m", "rostra", "gateway", *flags], stdout=subprocess.DEVNULL) as process:
        try:
            replica = Agent("replica", "127.0.0.1", ports, process, MANAGEMENT)
            eventually(lambda: replica.get("/v1/status/leader"), GIVE_UP_S, "the replica serves")
            yield replica
        finally:
            process.kill()


@contextmanager
def cluster(directory: Path) -> Generator[list[Agent]]:
    """The servers, the replica, and last the client."""
    ports = [Ports.free() for _ in range(3)]
    with ExitStack() as stack:
        starts = [start(directory, f"server{at}", ports[0], "-server", "-bootstrap-expect=3", ports=own) for at, own in enumerate(ports, 1)]
        agents = [stack.enter_context(each) for each in (*starts, start(directory, "client", ports[0]))]
        eventually(lambda: all(map(is_registered, agents)), GIVE_UP_S, "all agents are registered")
        yield [*agents[:-1], stack.enter_context(gateway_replica(ports[0])), agents[-1]]


async def members(directory: Path, join: Ports, failures: Counter[str]) -> None:
    """Lets a new member join and leave, again and again."""
    ports = Ports.free()
    while True:
        await asyncio.sleep(MEMBER_S)
        with start(directory, new_name(), join, ports=ports) as member:
            try:
                await asyncio.to_thread(eventually, partial(is_registered, member), RESPONSE_S, "the new member is registered")
                await Caller(member, failures).send("PUT /v1/agent/leave", None, MANAGEMENT)
                await asyncio.to_thread(eventually, lambda: member.process.poll() is not None, RESPONSE_S, "it has left")
            except AssertionError, OSError:
                failures["member"] += 1


async def soak(directory: Path, agents: Sequence[Agent], rounds: int, round_s: float, say: Callable[[str], None]) -> dict[str, list[Usage]]:
    """Runs the load. Returns the usage of each agent after the pause that ends each round."""
    processes = {agent.node: psutil.Process(agent.process.pid) for agent in agents}
    samples: dict[str, list[Usage]] = defaultdict(list)
    failures: Counter[str] = Counter()
    listeners = (agents[0], agents[-1]) * (AT_ONCE // 2)
    began, fills = time.monotonic(), 0
    say(f"{'minute':>6} {'names':>6} {'failed':>6}  " + "  ".join(f"{node:>23}" for node in processes))
    async with asyncio.TaskGroup() as tasks:
        visits = tasks.create_task(members(directory, agents[0].ports, failures))
        for done in range(1, rounds + 1):
            await asyncio.gather(*(life_of_a_name(agent, failures) for agent in listeners))
            await asyncio.gather(*(lives_of_virtual_nodes(agents[-2], failures) for _ in listeners))
            while fills < FILLS * min(1, 3 * done / rounds):
                await fill(listeners, failures)
                fills += 1
            await asyncio.sleep(began + done * round_s - time.monotonic())
            for agent in agents:
                if agent.process.poll() is not None:
                    raise RuntimeError(f"{agent.node} has ended with the code {agent.process.returncode}")
                samples[agent.node].append(usage_of(processes[agent.node]))
            if done * LINES % rounds < LINES:
                latest = "  ".join(str(each[-1]) for each in samples.values())
                say(f"{(time.monotonic() - began) / 60:6.1f} {done * AT_ONCE:6} {failures.total():6}  {latest}")
        visits.cancel()
    used_s = sum(sum(process.cpu_times()[:4]) for process in (*processes.values(), psutil.Process()))
    say(f"{used_s:.0f} s of CPU time in all, {used_s / (time.monotonic() - began):.2f} cores; failed: {dict(failures) or 'nothing'}")
    return samples


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-minutes", type=float, default=60.0, help="the length (default: 60)")
    parser.add_argument("-pace", type=float, default=20.0, help="names a minute (default: 20)")
    options = parser.parse_args()
    rounds = round(options.minutes * options.pace / AT_ONCE)
    if rounds < 4 or options.pace <= 0:
        parser.error(f"-minutes and -pace must come to at least {4 * AT_ONCE} names")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the agents are stopped
    with tempfile.TemporaryDirectory(prefix="rostra-soak-") as name, cluster(Path(name)) as agents:
        samples = uvloop.run(soak(Path(name), agents, rounds, 60 * AT_ONCE / options.pace, partial(print, flush=True)))
    print(f"\nGrowth from the third quarter to the last; flat is at most {str(MAX_GROWTH).strip()}")
    for node, usage in samples.items():
        print(f"{node:<8} {growth(usage)}  {'flat' if is_flat(usage) else 'GROWS'}")
    return 0 if all(map(is_flat, samples.values())) else 1


if __name__ == "__main__":
    sys.exit(main())
