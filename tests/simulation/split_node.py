"""Plays the sequences of ``tests.process.sequences`` in virtual time, on the real code for identity, tokens and the process list.

Gossip, Raft and the catalog are reduced to what that code reads: a node ID, a cluster, and whether they respond.
"""

import asyncio
import shutil
import uuid
from contextlib import contextmanager
from functools import cache
from types import SimpleNamespace

from rostra.agent.directory import DataDirectory
from rostra.agent.layout.identity import NodeIdentity
from rostra.agent.node.link import Link
from rostra.agent.node.relay import Relay
from rostra.agent.node.sole_roles import adopt_node_id
from rostra.agent.tokens import AgentTokens
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.identity import Identity
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.health import HealthCheckResponse
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.config import load
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.errors import Unavailable
from rostra.v1 import gossip_pb2, gossip_pb2_grpc, processes_pb2_grpc
from rostra.version import VERSION
from tests.process.sequences.plan import NODE, Action, Local, State
from tests.support.builders import own_process

MACHINE = Machine("host", (InterfaceAddress("eth0", "10.0.0.7", 24),), "eth0")
ACL = '-hcl=acl{enabled=true,default_policy="allow",tokens{default="configured"}}'
CLUSTER = "ours"
STEP_S, WAIT_S = 40, 70
START_S = 1


@cache
def loaded(role, *flags):
    return load(["-data-dir=data", ACL, *flags], {}, role=role, machine=MACHINE)


class GossipPort(processes_pb2_grpc.ProcessServiceServicer, gossip_pb2_grpc.GossipServiceServicer):
    """Leads to the current run of gossip."""

    relay = status = None

    def _require_running(self):
        if self.relay is None:
            raise Unavailable("gossip is down")

    async def GetStatus(self, request, context):  # noqa: N802
        self._require_running()
        return self.status

    async def GetList(self, request, context):  # noqa: N802
        self._require_running()
        return await self.relay.GetList(request, context)

    async def Report(self, requests, context):  # noqa: N802
        self._require_running()
        async for message in self.relay.Report(requests, context):
            yield message


class SimulatedNode:
    """``gossip_address`` is the value of ``-gossip`` if the processes share no directory."""

    def __init__(self, root, layout, gossip_address, *, spans_hosts):
        self.state, self.name = State(layout), "first"
        self._root, self._gossip_address = root, gossip_address
        self._spans_hosts = spans_hosts and layout.is_server and not layout.shares_directory
        self._tasks, self._port = {}, GossipPort()
        self.serving = {}
        """The identity and the tokens of each process that has started."""
        self.has_reported_local_down = False
        handlers = Handlers()
        handlers.add(processes_pb2_grpc.add_ProcessServiceServicer_to_server, self._port)
        handlers.add(gossip_pb2_grpc.add_GossipServiceServicer_to_server, self._port)
        self._channel = InProcessChannel(handlers)

    def directory(self, process):
        return self._root / (NODE if self.state.layout.shares_directory else process)

    def start(self, process):
        self.directory(process).mkdir(exist_ok=True)
        self._tasks[process] = asyncio.create_task(self._keep_running(process))

    async def end(self, process, *, is_killed):
        if (task := self._tasks.pop(process, None)) is not None:
            self._is_killed = is_killed
            task.cancel()
            await asyncio.wait([task])

    def raise_exits(self):
        for task in self._tasks.values():
            if task.done():
                task.result()

    async def apply(self, step):
        action, named = step.action, self.state.layout.processes if step.process == NODE else [step.process]
        self.state, self.has_reported_local_down = self.state.after(step), False
        if action is Action.REPLACE_TOKEN:
            token = str(uuid.uuid4())
            version = await self.serving["gateway"].tokens.set("default", token)
            for process in self.serving.values():
                await process.tokens.follow("default", token, version)
        elif action is not Action.WAIT:
            for process in named:
                await self.end(process, is_killed=action in (Action.KILL, Action.EMPTY))
            if action is Action.EMPTY:
                shutil.rmtree(self.directory(step.process))
            if action is Action.RENAME and "gossip" in named:
                self.name += "-renamed"
            for process in sorted(set(named) - self.state.down):
                self.start(process)
        await asyncio.sleep(WAIT_S if action is Action.WAIT else STEP_S)

    async def _keep_running(self, process):
        while True:
            self._is_killed = False
            await (self._run_gossip() if process == "gossip" else self._run_other(process))

    def _loaded(self, process):
        layout = self.state.layout
        flags = [] if layout.shares_directory else [f"-gossip={self._gossip_address}", "-catalog=catalog:8513"]
        flags += ["-full-gateway"] * (layout.local is Local.FULL_GATEWAY) + ["-server"] * layout.is_server
        flags += ["-consensus-engine=etcd", "-etcd-endpoint=etcd:2379"] * layout.is_on_etcd
        return loaded(process, *(each for each in flags if not each.startswith(f"-{process}=")))

    @contextmanager
    def _serves(self, process, identity, tokens):
        self.serving[process] = SimpleNamespace(identity=identity, tokens=tokens)
        try:
            yield
        finally:
            del self.serving[process]

    async def _run_gossip(self):
        layout, settings, directory = (
            self.state.layout,
            self._loaded("gossip").settings,
            DataDirectory(self.directory("gossip"), ["gossip"]),
        )
        node_id = directory.node_id(str(uuid.uuid5(uuid.NAMESPACE_DNS, self.name)) if self._spans_hosts else "")
        identity = Identity(self.name, node_id, "dc1", "10.0.0.1", server=layout.is_server)
        tokens = AgentTokens(settings.acl, directory.path)
        own, restarts = own_process(settings, tokens), asyncio.Event()

        def restart(flag):
            directory.store_node_id(flag.removeprefix("-node-id="))
            restarts.set()

        context = SimpleNamespace(identity=identity, settings=settings, stop=restart)
        relay = Relay(own, self, directory.path, identity, take_node_id=lambda node_id: adopt_node_id(context, node_id))
        self._port.relay = relay
        self._port.status = gossip_pb2.GetStatusResponse(
            node={"name": self.name, "id": node_id, "datacenter": "dc1"},
            advertise_address=identity.address,
            server=layout.is_server,
            build=VERSION,
            joined_cluster=CLUSTER,
            pinned_cluster=CLUSTER if self._spans_hosts and not layout.is_on_etcd else "",
        )
        try:
            with self._serves("gossip", identity, tokens):
                await run_until_first_ends(relay=relay.run(), restart=restarts.wait())
        finally:
            self._port.relay = None
            directory.release()
            for stream in relay._streams.values():
                stream.send(None)

    async def set_tags(self, tags, remove, pool):
        self.has_reported_local_down |= "local" in tags.get("down", "")

    async def _run_other(self, process):
        loaded, directory = self._loaded(process), self.directory(process)
        wiring = SimpleNamespace(
            unaddressed=lambda _: self._channel,
            channel=lambda _: SimpleNamespace(unary_unary=lambda *_, **__: self._check_catalog, unary_stream=lambda *_, **__: None),
            is_here=loaded.settings.roles.run.__contains__,
            reconnect=lambda _: None,
        )
        identity = NodeIdentity(loaded, wiring, directory)
        facts = await identity.find(lambda: Identity("host", str(uuid.uuid4()), "dc1"))
        tokens = AgentTokens(loaded.settings.acl, directory, process)
        own, engine = own_process(loaded.settings, tokens), self._open_log(directory, facts.identity) if process == "consensus" else None
        link = Link(own, self._channel)
        identity.follow(SimpleNamespace(node=SimpleNamespace(own=own, listed=link.processes), is_leaving=False), tokens, None, engine)
        try:
            await link.start()
            await asyncio.sleep(START_S)
            own.started.set()
            with self._serves(process, facts.identity, tokens):
                await run_until_first_ends(link=link.run(), identity=identity.run())
        finally:
            if self._is_killed:
                link._task.cancel()
            else:
                await identity.stop()
                await link.stop()

    async def _check_catalog(self, request, **_):
        if self.state.layout.is_server and "catalog" not in self.serving:
            raise Unavailable("the catalog is down")
        return HealthCheckResponse(status=HealthCheckResponse.SERVING)

    def _open_log(self, directory, identity):
        log = directory / "consensus/log.mdb"
        if not self.state.layout.is_on_etcd:
            if not log.exists():
                log.parent.mkdir()
                log.write_text(identity.id)
            assert log.read_text() == identity.id, "consensus has opened its Raft log under another node ID"
        return SimpleNamespace(view=SimpleNamespace(cluster_id=CLUSTER), state_machines=SimpleNamespace(has_primary=True))


async def play(root, layout, steps, gossip_address, *, spans_hosts):
    """Raises an error with a note that has the steps so far."""
    node, played = SimulatedNode(root, layout, gossip_address, spans_hosts=spans_hosts), []
    token = "configured"
    try:
        for process in layout.processes:
            node.start(process)
        await asyncio.sleep(WAIT_S)
        for step in steps:
            played.append(str(step))
            before = node.state
            await node.apply(step)
            node.raise_exits()
            if step.action is Action.REPLACE_TOKEN:
                token = node.serving["gossip"].tokens.for_requests
            elif node.state.is_like_new:
                token = None
            _check_identity(node)
            stale = {name for name, process in node.serving.items() if process.tokens.for_requests != token}
            assert token is None or not stale & {"dns", "gateway", "local"} - _uninformed(node.state), f"{stale} use a replaced token"
            assert not node.has_reported_local_down or _lacks_local(before) or _lacks_local(node.state), "the node has lost its locks"
    except Exception as error:
        error.add_note(f"after {' '.join(played)}")
        raise
    finally:
        for process in node.state.layout.processes:
            await node.end(process, is_killed=True)


def _check_identity(node):
    """A process with another ID than gossip's cannot write to the catalog, so its failed instances would stay in DNS."""
    if "gossip" not in node.state.down:
        running = set(node.state.layout.processes) - node.state.down
        assert {name: each.identity for name, each in node.serving.items()} == dict.fromkeys(running, node.serving["gossip"].identity)


def _uninformed(state):
    """Returns the processes that have lost their directories together with gossip's."""
    return state.emptied if "gossip" in state.emptied else frozenset()


def _lacks_local(state):
    return {Local.OWN_PROCESS: "local", Local.FULL_GATEWAY: "gateway", Local.ABSENT: None}[state.layout.local] in state.down
