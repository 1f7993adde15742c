"""Real processes that are paused, starved or far apart fail no live instance. The sleeps are the durations of the faults."""

import asyncio
import re
import signal
import socket
import threading
import time
from contextlib import contextmanager, suppress

import grpc
import pytest

from rostra.common.admission.directory import AdmissionDirectory
from rostra.v1.agentless_pb2 import ReportReplicaRequest
from rostra.v1.agentless_pb2_grpc import AgentlessServiceStub
from tests.process.admission.replicas import serves, start_replica
from tests.process.deploy.previous import LAST, commit_of, prepared_version
from tests.process.etcd.cluster import on_etcd
from tests.process.harness import etcd
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import Deployment, durable_agent, six_processes
from tests.process.harness.machines import servers_in, site_in, started
from tests.process.harness.replicas import Replica
from tests.support.ports import Ports, free_port
from tests.support.waiting import eventually

from .tokens import ROOT, acl

TTL_S, BEAT_S = 4, 2.4
SHORT_SESSIONS = '-hcl=session_ttl_min = "4s"'


@contextmanager
def in_background(work):
    """Runs a coroutine in a thread during the block."""
    done = threading.Event()

    async def main():
        task = asyncio.create_task(work)
        await asyncio.to_thread(done.wait)
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task

    thread = threading.Thread(target=asyncio.run, args=(main(),))
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def register(api, name):
    body = {"Name": "web", "ID": name, "Address": "10.0.0.1", "Check": {"TTL": f"{TTL_S}s", "Status": "passing"}}
    api.put("/v1/agent/service/register", body, within_s=20).raise_for_status()


def metric(api, name):
    return float(re.findall(rf"\n{name} (.*)", api.get("/v1/agent/metrics?format=prometheus").text)[0])


@contextmanager
def applications(api, count=60, token=""):
    """Instances and a lock's holder send on a fixed schedule. All must survive the block, and an instance without heartbeats must not."""
    paths = []

    async def send(path):
        loop, (host, port) = asyncio.get_running_loop(), api.address.split(":")
        request = f"PUT {path} HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: {token}\r\nContent-Length: 0\r\n\r\n"
        with socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as connection:
            connection.connect_ex((host, int(port)))  # unless the backlog is full, the request leaves in this turn
            await loop.sock_sendall(connection, request.encode())
            await loop.sock_recv(connection, 4096)

    async def keep_sending():
        began = time.monotonic()
        async with asyncio.TaskGroup() as group:
            for turn in range(10**9):
                if (early_s := began + turn * BEAT_S / (count + 1) - time.monotonic()) > 0:  # a late sender catches up at once
                    await asyncio.sleep(early_s)
                if turn % (count + 1) < len(paths):
                    group.create_task(send(paths[turn % (count + 1)]))

    def changed():
        checks = api.get("/v1/health/checks/web", within_s=20).json()
        return [each["ServiceID"] for each in checks if each["ModifyIndex"] != each["CreateIndex"]]

    with in_background(keep_sending()):
        for number in range(count):
            eventually(lambda: register(api, str(number)) is None, SOON_S)  # noqa: B023
            paths.append(f"/v1/agent/check/pass/service:{number}")
        session = api.put("/v1/session/create", {"TTL": f"{TTL_S}s"}).json()["ID"]
        paths.append(f"/v1/session/renew/{session}")
        assert api.put(f"/v1/kv/lock?acquire={session}").json()
        assert '"unknown"' in api.put("/v1/agent/check/pass/unknown").text
        yield
        eventually(lambda: register(api, "dead") is None, SOON_S)
        assert eventually(changed, SOON_S) == ["dead"]
        assert api.get("/v1/kv/lock").json()[0]["Session"] == session


def pause(process, seconds, meanwhile=bool):
    process.send(signal.SIGSTOP)
    timer = threading.Timer(seconds, process.send, (signal.SIGCONT,))
    timer.start()
    try:
        meanwhile()
    finally:
        timer.join()


def gateway_at(owned, tmp_path, address, *flags):
    """Returns a replica that uses only this server."""
    ports = Ports.free()
    command = ["gateway", f"-catalog={address}", *ports.flags("http", "grpc"), "-hcl=limits { http_max_conns_per_client = 0 }", *flags]
    gateway = owned(Deployment(tmp_path / f"gateway{ports.http}", "", ports, {"gateway": command}))
    gateway.bring_back("gateway")
    return gateway


@pytest.mark.parametrize(("layout", "count", "seconds"), [(durable_agent, 480, 11), (six_processes, 60, 11)])
def test_a_paused_replica(owned, tmp_path, layout, count, seconds):
    """The instances last 12 s, which must also suffice to read the backlog."""
    (server := owned(layout(tmp_path / "server", SHORT_SESSIONS))).start()
    (replica := owned(Replica(tmp_path / "replica", [server]))).start()
    with applications(replica.api, count):
        pause(replica.only, seconds)


@pytest.mark.interop
def test_a_paused_replica_on_etcd(owned, tmp_path):
    with etcd.started(etcd.Etcd(tmp_path)) as cluster:
        servers = on_etcd(tmp_path, cluster, count=1)
        servers.flags.append(SHORT_SESSIONS)
        with started(servers):
            (replica := owned(Replica(tmp_path / "replica", f"{servers.machines[0].host}:{servers.ports.server}"))).start()
            with applications(replica.api):
                pause(replica.only, 9)


def test_a_paused_replica_behind_a_follower_with_acls_and_a_dead_server(owned, tmp_path):
    with started(servers_in(tmp_path, flags=[SHORT_SESSIONS, acl(initial_management=ROOT, agent=ROOT)], network="127.60.73")) as servers:
        servers.token = ROOT
        servers.wait_for_voters(3)
        leader = servers.wait_for_leader()
        follower, dead = (each for each in servers.machines if each is not leader)
        gateway = gateway_at(owned, tmp_path, f"{follower.host}:{servers.ports.server}", acl(agent=ROOT))
        gateway.api.act_for(ROOT)
        dead.pause()
        with applications(gateway.api, token=ROOT):
            pause(gateway.only, 9, lambda: eventually(lambda: "are delayed by" in " ".join(follower.run("status").stdout.split()), 9))


def test_a_starved_leader(owned, tmp_path):
    (server := owned(durable_agent(tmp_path / "server", SHORT_SESSIONS))).start()
    (replica := owned(Replica(tmp_path / "replica", [server]))).start()
    with applications(replica.api, 480):
        for _ in range(100):
            pause(server.only, 0.194)
            time.sleep(0.006)


def test_a_starved_replica_reports_how_long_connections_wait_at_its_port(owned, tmp_path):
    (server := owned(durable_agent(tmp_path / "server", SHORT_SESSIONS))).start()
    (replica := owned(Replica(tmp_path / "replica", [server]))).start()

    def reported_delay_s():
        late = re.search(r"are delayed by ([\d.]+) s", server.api.get("/v1/console/status").text)
        return float(late[1]) if late else 0.0

    with applications(replica.api, 480):
        for _ in range(150):
            replica.only.send(signal.SIGSTOP)
            delay_s = reported_delay_s()
            pause(replica.only, 0.15)
            if delay_s > 5:
                break
            time.sleep(0.005)
        assert delay_s > 5


def test_a_slow_link(owned, tmp_path):
    (server := owned(durable_agent(tmp_path / "server", SHORT_SESSIONS))).start()
    port, delay_s = free_port(), 0.0

    async def carry(reader, writer):
        loop, due = asyncio.get_running_loop(), 0.0
        try:
            while data := await reader.read(65_536):
                due = max(due + 1e-6, loop.time() + delay_s)
                loop.call_at(due, writer.write, data)
        finally:
            writer.close()

    async def accept(reader, writer):
        with suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection(server.address, server.ports.server)
            await asyncio.gather(carry(reader, far_writer), carry(far_reader, writer))

    async def relay():
        listener = await asyncio.start_server(accept, "127.0.0.1", port)
        try:
            await asyncio.Event().wait()
        finally:
            listener.close()

    with in_background(relay()), applications(gateway_at(owned, tmp_path, f"127.0.0.1:{port}").api, 480):
        delay_s = 1.3
        time.sleep(25)
        delay_s = 0.0


def test_only_an_admitted_replica_slows_the_clock_and_a_clean_stop_does_not(tmp_path):
    with site_in(tmp_path, SHORT_SESSIONS) as site:
        server = site.first("server")
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        replica = start_replica(site, "replica", server, f"-invite={server.invite(Edge=True)}")
        name = serves(replica, server)
        with applications(replica.api, token=site.token):
            pause(
                replica.process, 9, lambda: eventually(lambda: f"Requests from {name}" in " ".join(server.run("status").stdout.split()), 9)
            )
        register(replica.api, "last")
        replica.stop()
        slowed_s = metric(server.api, "rostra_catalog_agentless_slowed_seconds_total")

        directory = AdmissionDirectory(client.data)
        credentials = grpc.ssl_channel_credentials(
            *(each.read_bytes() for each in (directory.authority, directory.key, directory.certificate))
        )
        options = [("grpc.ssl_target_name_override", "server.dc1.consul")]
        with grpc.secure_channel(f"{server.host}:{site.ports.server}", credentials, options) as channel:
            report = ReportReplicaRequest(replica={"name": name, "is_gateway": True}, keeps_pace=True, delay_ms=9000)
            for token in ("", directory.read_credentials().token):
                assert not AgentlessServiceStub(channel).ReportReplica(report, metadata=[("x-consul-token", token)]).expects_pace
        time.sleep(3)
        assert metric(server.api, "rostra_catalog_agentless_slowed_seconds_total") == slowed_s > 3


@pytest.mark.parametrize("older", ["replica", "follower", "leader"])
def test_heartbeats_with_a_process_of_the_last_release(owned, tmp_path, older):
    program = prepared_version(commit_of(LAST))
    with servers_in(tmp_path, 0, [SHORT_SESSIONS], network="127.60.74") as site:
        leader = site.machine("leader").start("-server", "-bootstrap", program=program if older == "leader" else None)
        follower = site.machine("follower").start("-server", f"-retry-join={leader.lan}", program=program if older == "follower" else None)
        assert site.wait_for_leader() is leader
        gateway = gateway_at(owned, tmp_path, f"{follower.host}:{site.ports.server}")
        if older == "replica":
            gateway.kill()
            gateway.program = program
            gateway.bring_back("gateway")
        with applications(gateway.api):
            assert gateway.api.put("/v1/agent/check/pass/service:0").is_success
        register(gateway.api, "changing")
        for verb, status in (("fail", "critical"), ("warn", "warning"), ("pass", "passing")):
            gateway.api.put(f"/v1/agent/check/{verb}/service:changing").raise_for_status()
            assert gateway.api.get("/v1/agent/checks").json()["service:changing"]["Status"] == status


def test_a_heartbeat_that_failed_during_an_outage_releases_no_lock(owned, tmp_path):
    (server := owned(durable_agent(tmp_path / "server"))).start()
    (replica := owned(Replica(tmp_path / "replica", [server]))).start()
    api = replica.api
    service = {"Name": "web", "Address": "10.0.0.1", "Check": {"TTL": "1h", "Status": "passing"}}
    eventually(lambda: api.put("/v1/agent/service/register", service).is_success, SOON_S)
    session = api.put("/v1/session/create", {"Checks": ["service:web"]}).json()["ID"]
    assert api.put(f"/v1/kv/lock?acquire={session}").json()
    server.kill()
    assert api.put("/v1/agent/check/fail/service:web", within_s=30).is_error
    server.start()
    eventually(lambda: metric(api, "rostra_replica_undelivered_heartbeats") == 0, SOON_S)
    assert api.get("/v1/health/checks/web").json()[0]["Status"] == "passing"
    assert api.get("/v1/kv/lock").json()[0]["Session"] == session
