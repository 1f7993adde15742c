"""How a process without gossip finds its node, stores it, and follows changes. ``test_identity_rules`` has the decisions alone."""

import asyncio
from functools import cache
from types import SimpleNamespace

import msgspec
import pytest

from rostra.agent.layout.identity import NodeIdentity
from rostra.agent.layout.identity_rules import GOSSIP_WAIT_S, STALE_NAME_S, YIELD_FOR_S, NodeFacts
from rostra.agent.layout.identity_search import setup_of
from rostra.agent.layout.missing_flags import RESPONSE_TIMEOUT_S
from rostra.agent.node.sole_roles import SUCCESSOR
from rostra.agent.tokens import AgentTokens
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.rpc.health import HealthCheckResponse
from rostra.common.telemetry import troubles
from rostra.config import load
from rostra.config.addresses.machine import InterfaceAddress, Machine
from rostra.errors import Conflict, RostraError, TooOld, Unavailable
from rostra.v1.gossip_pb2 import GetStatusResponse, ListMembersResponse
from rostra.v1.processes_pb2 import GetListResponse, ReportResponse
from rostra.version import VERSION
from tests.support.virtual_time import in_virtual_time

MACHINE = Machine("host", (InterfaceAddress("eth0", "10.0.0.7", 24),), "eth0")
NODE = Identity("n1", "the-id", "dc1", "10.0.0.1", server=True)
CONFIGURED = Identity("host", "", "dc1")
DEFAULT_TOKEN = '-hcl=acl{enabled=true,tokens{default="secret"}}'
SERVERS = (Member("s1", "10.0.0.2", 8301, {}, MemberStatus.ALIVE, 1),)


@cache
def loaded(role, *flags):
    return load(["-data-dir=data", "-gossip=gossip", *flags], {}, role=role, machine=MACHINE)


def status_of(name=NODE.name, address=NODE.address, cluster="ours"):
    node = {"name": name, "id": NODE.id, "datacenter": NODE.datacenter}
    return GetStatusResponse(node=node, advertise_address=address, server=True, pinned_cluster=cluster, build=VERSION)


def engine_of(cluster):
    return SimpleNamespace(view=SimpleNamespace(cluster_id=cluster), state_machines=SimpleNamespace(has_primary=False))


def stored_facts(file):
    return msgspec.json.decode(file.read_bytes(), type=NodeFacts)


class Peer:
    """A channel to the other services of the node. ``status`` is None while gossip is down."""

    def __init__(self, status):
        self.status = status
        self.new_for_ms = 0
        self.token_changes = []
        self.generations = {}
        self.refused_ids = set()
        self.role_requests = 0

    def unary_unary(self, path, **_):
        async def call(request, **_):
            await asyncio.sleep(0.001)
            responses = {
                "GetStatus": self.status,
                "ListMembers": ListMembersResponse(),
                "GetList": GetListResponse(new_for_ms=self.new_for_ms, token_changes=self.token_changes, generations=self.generations),
                "Check": HealthCheckResponse(status=HealthCheckResponse.SERVING),
            }
            response = responses[path.rpartition("/")[2]]
            if response is None:
                raise Unavailable("gossip is down")
            return response

        return call

    unary_stream = unary_unary

    def stream_stream(self, path, **_):
        return lambda requests, **_: SimpleNamespace(read=lambda: self._admit(next(requests).process))

    async def _admit(self, process):
        self.role_requests += 1
        if process.id in self.refused_ids:
            raise Conflict("another process has the role")
        return ReportResponse()


class Process:
    """A ``NodeIdentity`` with its wiring. ``source`` is the service that it reads from."""

    def __init__(self, directory, role, *flags, stored=None, source="catalog"):
        self.peer = Peer(status_of())
        self.file = directory and directory / f"{role}.identity"
        if stored is not None:
            self.file.write_bytes(msgspec.json.encode(stored))
            if stored.has_log:
                (directory / "consensus").mkdir()
                (directory / "consensus/log.mdb").touch()
        self.own = SimpleNamespace(id="this", link_failures=0, gossip_heard_at_s=0.0)
        self.control = SimpleNamespace(node=SimpleNamespace(own=self.own, listed=list), is_leaving=False)
        self.wiring = SimpleNamespace(
            unaddressed=lambda _: self.peer,
            channel=lambda _: self.peer,
            channel_at=lambda *_: self.peer,
            addresses=lambda wanted: [source] if wanted == source else [],
            is_here=lambda wanted: wanted == role,
            reconnect=lambda _: None,
        )
        self.identity = NodeIdentity(loaded(role, *flags), self.wiring, directory)

    def find(self):
        return asyncio.create_task(asyncio.wait_for(self.identity.find(lambda: CONFIGURED), 4 * YIELD_FOR_S))

    async def start(self, tokens=None, servers=None, engine=None):
        await self.find()
        self.identity.follow(self.control, tokens, servers, engine)
        running = asyncio.create_task(self.identity.run())
        assert not await ends(running)
        return running


async def ends(task, within_s=2 * GOSSIP_WAIT_S):
    await asyncio.wait([task], timeout=within_s)
    if task.done():
        task.result()
    return task.done()


@pytest.mark.parametrize(("role", "servers"), [("dns", SERVERS), ("local", ())])
@in_virtual_time
async def test_a_process_stores_what_its_next_start_needs(tmp_path, role, servers):
    process = Process(tmp_path, role)
    await process.start(servers=SimpleNamespace(live_servers=lambda: SERVERS))
    stored = stored_facts(process.file)
    assert stored == NodeFacts(NODE, servers=servers, cluster="ours", seen_at_s=stored.seen_at_s)
    assert process.own.pinned_cluster() == "ours"


@pytest.mark.parametrize(("is_leaving", "cluster"), [(False, "ours"), (True, "")])
@in_virtual_time
async def test_only_a_process_that_leaves_forgets_its_cluster(tmp_path, is_leaving, cluster):
    process = Process(tmp_path, "dns")
    await process.start()
    process.control.is_leaving = is_leaving
    await process.identity.stop()
    assert stored_facts(process.file).cluster == cluster


@in_virtual_time
async def test_a_server_reports_a_lost_log_only_while_it_has_none(tmp_path):
    process, engine = Process(tmp_path, "consensus"), engine_of("")
    running = await process.start(engine=engine)
    assert [each.kind for each in troubles.active()] == ["log_lost"]
    assert not stored_facts(process.file).has_log
    engine.view.cluster_id = "ours"
    assert not await ends(running)
    assert troubles.active() == []
    assert stored_facts(process.file).has_log


@pytest.mark.parametrize("status", [status_of(address="10.0.0.9"), status_of(cluster="rebuilt")], ids=["moved", "rebuilt"])
@in_virtual_time
async def test_a_process_restarts_when_its_node_has_changed(tmp_path, status):
    process = Process(tmp_path, "dns")
    running = await process.start()
    process.peer.status = status
    process.own.link_failures += 1
    assert await ends(running, 2 * STALE_NAME_S)
    assert process.identity.has_changed
    assert stored_facts(process.file).cluster == status.pinned_cluster


@in_virtual_time
async def test_a_process_that_has_found_its_node_ignores_the_gossip_of_a_stranger():
    process = Process(None, "dns")
    await process.find()
    process.peer.status.node.id = process.peer.status.node.name = "another"
    process.identity.follow(process.control, None, None, None)
    assert not await ends(asyncio.create_task(process.identity.run()), 2 * STALE_NAME_S)


@pytest.mark.parametrize(("command", "source"), [("dns", "catalog"), ("catalog -observer -consensus=consensus", "consensus")])
@in_virtual_time
async def test_a_process_without_data_starts_beside_a_rebuilt_server(tmp_path, command, source):
    process = Process(tmp_path, *command.split(), stored=NodeFacts(NODE, cluster="former"), source=source)
    assert (await process.find()).cluster == "ours"


@in_virtual_time
async def test_the_log_of_another_cluster_is_refused_once_the_name_cannot_be_stale(tmp_path):
    search = Process(tmp_path, "consensus", stored=NodeFacts(NODE, has_log=True, cluster="former")).find()
    assert not await ends(search, STALE_NAME_S - 1)
    with pytest.raises(RostraError, match=r"belongs to .* cluster former.*To return to the cluster.*points to .* cluster ours"):
        await search


@in_virtual_time
async def test_a_name_that_leads_to_another_node_is_resolved_again():
    process = Process(None, "dns", "-node=n1")
    process.peer.status = status_of(name="n2")
    process.wiring.reconnect = lambda _: process.peer.status.CopyFrom(status_of())
    assert (await process.find()).identity == NODE


@in_virtual_time
async def test_a_name_that_leads_to_a_node_whose_role_is_taken_is_resolved_again(tmp_path):
    process = Process(tmp_path, "local")
    process.peer.refused_ids = {"first", SUCCESSOR}
    process.wiring.reconnect = lambda _: process.peer.refused_ids.clear()
    assert await ends(process.find())


@in_virtual_time
async def test_a_first_start_waits_for_no_predecessor(tmp_path):
    process = Process(tmp_path, "local")
    process.peer.refused_ids = {SUCCESSOR}
    assert await ends(process.find())


@pytest.mark.parametrize("role", ["local", "consensus"])
@in_virtual_time
async def test_a_replaced_process_waits_for_its_role_and_for_gossip_and_with_a_log_for_ever(tmp_path, role):
    process = Process(tmp_path, role, stored=NodeFacts(NODE, has_log=role == "consensus"))
    process.peer.refused_ids, process.peer.generations = {"first", SUCCESSOR}, {role: {"number": 1, "id": "successor"}}
    search = process.find()
    assert not await ends(search, 30)
    assert process.peer.role_requests < 60 / RESPONSE_TIMEOUT_S
    process.peer.refused_ids.clear()
    assert await ends(search, 2 * YIELD_FOR_S) is (role == "local")
    search.cancel()

    restarted = Process(tmp_path, role)
    restarted.peer.status = None
    assert not await ends(restarted.find(), YIELD_FOR_S)


@pytest.mark.parametrize(("former", "is_kept"), [(Identity("n1", NODE.id, "dc1"), False), (Identity("n2", "other-id", "dc1"), True)])
@in_virtual_time
async def test_only_a_generation_of_its_own_node_makes_a_process_drop_its_registrations(tmp_path, former, is_kept):
    (tmp_path / "local").mkdir()
    (file := tmp_path / "local/registrations.mdb").touch()
    process = Process(tmp_path, "local", stored=NodeFacts(former))
    process.peer.status.server, process.peer.generations = False, {"local": {"number": 7, "id": "successor"}}
    await process.find()
    assert file.exists() is is_kept


@in_virtual_time
async def test_a_process_without_the_current_registrations_yields_only_for_a_time(tmp_path):
    process = Process(tmp_path, "local")
    process.peer.generations = {"local": {"number": 7, "id": "other"}}
    running, store = await process.start(), process.identity.search.stores["local"]
    assert not store.generation.id
    assert not await ends(running, YIELD_FOR_S)
    assert (store.generation.number, store.has_claimed) == (8, True)


@in_virtual_time
async def test_a_copy_of_a_log_claims_a_generation_only_when_a_catalog_uses_it(tmp_path):
    process, engine = Process(tmp_path, "consensus", stored=NodeFacts(NODE, has_log=True)), engine_of("ours")
    running, store = await process.start(engine=engine), process.identity.search.stores["consensus"]
    assert not store.has_claimed
    engine.state_machines.has_primary = True
    assert not await ends(running, 1)
    assert store.has_claimed


@pytest.mark.parametrize(
    ("command", "stored", "identity"),
    [
        ("local", NodeFacts(NODE), NODE),
        ("local -node=n2", NodeFacts(NODE), None),
        ("local -catalog=catalog", None, None),
        ("consensus", NodeFacts(NODE, has_log=True), NODE),
        ("consensus", NodeFacts(NODE), None),
        (f"dns -catalog=catalog {DEFAULT_TOKEN}", NodeFacts(NODE), None),
        (f"gateway -catalog=catalog {DEFAULT_TOKEN}", NodeFacts(NODE), None),
        (f"local {DEFAULT_TOKEN}", NodeFacts(NODE), None),
        ("dns -catalog=catalog", None, CONFIGURED),
        ("dns -catalog=catalog -hcl=acl{enabled=true}", None, None),
        (f"gateway -catalog=catalog {DEFAULT_TOKEN}", None, None),
    ],
)
@in_virtual_time
async def test_a_start_without_gossip_needs_stored_facts_or_only_reads_from_a_given_catalog(tmp_path, command, stored, identity):
    process = Process(tmp_path if stored else None, *command.split(), stored=stored)
    process.peer.status = None
    search = process.find()
    assert (search.result().identity if await ends(search) else None) == identity
    assert process.identity.search.is_provisional is (identity is CONFIGURED)


@in_virtual_time
async def test_a_process_that_knows_only_its_settings_assumes_that_the_node_has_access_control():
    process = Process(None, "dns", "-catalog=catalog")
    process.peer.status = None
    assert (await process.find()).enforces


@in_virtual_time
async def test_a_process_stores_the_cluster_that_forms_after_its_start(tmp_path):
    process = Process(tmp_path, "dns")
    process.peer.status = status_of(cluster="")
    running = await process.start()
    process.peer.status = status_of()
    assert not await ends(running)
    assert stored_facts(process.file).cluster == "ours"


@pytest.mark.parametrize("is_gossip_late", [False, True])
@pytest.mark.parametrize("role", ["catalog", "dns"])
@in_virtual_time
async def test_a_process_starts_afresh_with_a_gossip_that_forgot_the_cluster(tmp_path, role, is_gossip_late):
    process = Process(tmp_path, role, stored=NodeFacts(NODE, cluster="former"))
    process.peer.status = None if is_gossip_late else status_of(cluster="")
    running = await process.start()
    process.peer.status = status_of(cluster="")
    assert not await ends(running)
    assert process.own.pinned_cluster() == ""
    process.peer.status = status_of()
    assert not await ends(running)
    assert stored_facts(process.file).cluster == "ours"


@in_virtual_time
async def test_a_running_process_keeps_its_cluster_if_only_gossip_forgets_it(tmp_path):
    process = Process(tmp_path, "catalog")
    running = await process.start()
    process.peer.status = status_of(cluster="")
    process.own.link_failures += 1
    assert not await ends(running)
    assert process.own.pinned_cluster() == "ours"


def test_only_consensus_in_development_mode_would_lose_its_log_in_a_restart():
    assert setup_of(loaded("consensus", "-dev")).has_log_in_memory
    assert not setup_of(loaded("consensus")).has_log_in_memory
    assert not setup_of(loaded("dns", "-dev", "-catalog=catalog")).has_log_in_memory


@pytest.mark.parametrize("new_for_ms", [None, 3_600_000])
@in_virtual_time
async def test_a_cluster_that_ran_beside_the_own_one_is_no_rebuilt_one(tmp_path, new_for_ms):
    process = Process(tmp_path, "dns")
    running = await process.start()
    process.peer.status, process.peer.new_for_ms = status_of(cluster="theirs"), new_for_ms
    process.own.link_failures += 1
    assert not await ends(running, 2 * STALE_NAME_S)


@in_virtual_time
async def test_a_process_has_the_tokens_of_gossip_before_it_starts():
    process, tokens = Process(None, "dns", DEFAULT_TOKEN), AgentTokens(loaded("dns", DEFAULT_TOKEN).settings.acl, None)
    process.peer.token_changes = [{"type": "default", "secret": "new", "version": 1}]
    await process.start(tokens)
    assert tokens.for_requests == "new"


@pytest.mark.parametrize(("former", "is_kept"), [(NODE, True), (Identity("other", "other-id", "dc1", server=True), False)])
@in_virtual_time
async def test_the_tokens_in_the_directory_of_another_server_are_dropped(tmp_path, former, is_kept):
    (file := tmp_path / "acl-tokens.json").write_text('{"default":"theirs"}')
    await Process(tmp_path, "dns", DEFAULT_TOKEN, stored=NodeFacts(former)).find()
    assert file.exists() is is_kept


@pytest.mark.parametrize(("role", "engine"), [("local", None), ("consensus", engine_of("ours"))])
@in_virtual_time
async def test_after_gossip_has_lost_its_id_only_a_process_with_a_log_keeps_the_former_one(tmp_path, role, engine):
    process = Process(tmp_path, role)
    running = await process.start(engine=engine)
    process.peer.status.node.id = "new"
    process.own.link_failures += 1
    assert await ends(running, 2 * STALE_NAME_S) is (engine is None)
    assert stored_facts(process.file).identity.id == (NODE.id if engine else "new")
    assert getattr(process.own, "log_node_id", "") == (NODE.id if engine else "")


@in_virtual_time
async def test_a_log_on_etcd_dictates_no_node_id(tmp_path):
    process = Process(tmp_path, "consensus", "-consensus-engine=etcd", "-etcd-endpoint=etcd:2379")
    await process.start(engine=engine_of("ours"))
    assert not hasattr(process.own, "log_node_id")


@in_virtual_time
async def test_a_process_starts_beside_a_gossip_of_0_12_but_not_beside_an_older_one(tmp_path):
    process = Process(tmp_path, "dns", stored=NodeFacts(NODE))
    process.peer.status.build = "0.11.0"
    with pytest.raises(TooOld, match=f"the gossip process runs rostra 0.11.0, and rostra {VERSION} works only"):
        await process.find()
    process.peer.status.build = "0.12.0"
    assert (await process.find()).identity == NODE


@in_virtual_time
async def test_a_running_process_stops_if_gossip_returns_with_an_old_version(tmp_path):
    process = Process(tmp_path, "dns")
    running = await process.start()
    process.peer.status.build = "0.11.0"
    process.own.link_failures += 1
    with pytest.raises(TooOld):
        await ends(running)
