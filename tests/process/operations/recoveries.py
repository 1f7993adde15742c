"""Plays ``MODE STEP...`` as ``steps`` does, with the steps that follow a message's advice, and those in which a service must recover."""

import json
import re
import shutil
import signal
import time
from pathlib import Path

from rostra.agent.node.roster import UNCHECKED_AFTER_TICKS
from tests.support.waiting import eventually

from ..pages.journey_scene import FIVE
from ..pages.machines import ip
from . import steps
from .containers import Container, Names, new_volume
from .outage import FAILOVER_S

CACHED_S = 30
"""As CoreDNS caches a name in Kubernetes."""
FORGOTTEN_S = 35
OLDER_LOG = "newer Raft log"
HEARD_AGAIN_S = 10
LONGER_THAN_A_STALE_NAME_S = 25
FORGET_CLUSTER = "stop the server's processes, delete gossip/lan.peers from gossip's data directory, and start them again"
GHOST = {"Node": "ghost", "Address": "10.9.9.9", "Service": {"Service": "ghost"}}


def throughout(server, seconds, holds=lambda: True):
    end = time.monotonic() + seconds
    broken = []

    def has_lasted():
        if not holds():
            broken.append(round(end - time.monotonic()))
        return broken or time.monotonic() > end

    server.until(has_lasted, f"{seconds} s pass")
    assert not broken, f"broken {broken[0]} s before the end"


def health_of(node, at):
    return {each["CheckID"]: each["Status"] for each in at.ask(f"health/node/{node}").json()}["serfHealth"]


class Recoveries(steps.Procedures):
    def _save(self, *flags):
        """Returns the key's value in the backup. Until the restore, it may have any."""
        own, value = self.own, self.own.value
        own.until(lambda: own.run("snapshot", "save", *flags, "backup").returncode == 0, "the backup")
        own.value = own.registered_at = None
        return value

    def _await_empty_cluster(self):
        self._bootstrap_acls()
        self.own.until(lambda: self.own.ask("kv/own").status_code == 404, "an empty cluster")

    def _restore(self, value):
        self.own.until(lambda: self.own.run("snapshot", "restore", "backup").returncode == 0, "the restore")
        self.own.value = value

    def _await_pin(self, server):
        file = server["gossip"].volume / "gossip/lan.peers"
        server.until(lambda: re.search(r'"cluster":"\w', file.read_text()), "gossip pins the new cluster")

    def _forget_cluster(self, late=()):
        """Follows ``FORGET_CLUSTER``. The ``late`` services start only when the cluster has formed."""
        self._stop(self.servers)
        for server in self.servers:
            (server["gossip"].volume / "gossip/lan.peers").unlink()
            for role in FIVE:
                if role not in late:
                    server.replace(role)
        for server in self.servers:
            self._await_pin(server)
        self._start(self.servers)

    def _lose_logs(self):
        self._stop(self.servers, ["consensus"])
        self._start(self.servers, empty=["consensus"])

    def restore(self, how=""):
        """Follows the advice of ``status`` after all Raft logs are lost, perhaps in a ``reboot``. 0.10 advised ``leave``."""
        own = self.own
        if how == "reboot":
            value = self._save()
            self._stop(self.servers)
        self._lose_logs()
        own.status_says(2, "snapshot save -stale FILE", FORGET_CLUSTER, "rostra leave", "copy the backups elsewhere", "-init-from BACKUP")
        if how != "reboot":
            value = self._save("-stale")
        if self.is_secure:
            self._bootstrap_from_backup()
            own.value = value
            return
        if how == "leave":
            for server in self.servers:
                server.status_says(2, "rostra leave")
                server.run("leave").check_returncode()
        elif how == "leave_without_consensus":
            self._stop([own], ["consensus"])
            own.run("leave").check_returncode()
            own["catalog"].process.wait(60)
            self._start([own])
        else:
            self._forget_cluster(late=FIVE[3:] * (how == "reboot"))
        self._await_empty_cluster()
        self._restore(value)

    def _bootstrap_from_backup(self):
        own = self.own
        copies = shutil.copytree(own["catalog"].volume / "backups", new_volume() / "backups")
        assert list(copies.glob("*.snap.age"))
        self._stop(self.servers)
        settings = {"ROSTRA_INIT_FROM": "backup", "ROSTRA_BACKUP_KEY_FILE": "secrets/backup.key", "ROSTRA_BOOTSTRAP_EXPECT": ""}
        self._start([own], empty=FIVE, settings=settings)
        own.logs(own["catalog"], "initial restore complete")
        self._start(self.servers, empty=FIVE)

    def rebuild(self, how):
        """Gossip, consensus and the catalog get empty volumes. DNS and the gateway keep ``running``, or start ``late``."""
        own = self.own
        value = self._save()
        own.write("catalog/register", GHOST)
        own.until(lambda: own.glance("ghost.service"), "DNS has the instance")
        for server in self.servers:
            self._await_identities(server)
        self._stop(self.servers, FIVE if how == "late" else FIVE[:3])
        for server in self.servers:
            for role in FIVE[:3]:  # at the same address, a running service has no other reason to restart
                server.replace(role, new_volume(), address=server[role].address if server is own else "")
        for server in self.servers:
            self._await_pin(server)
        self._start(self.servers)
        self._await_empty_cluster()
        own.until(lambda: not own.glance("ghost.service"), "DNS forgets the lost cluster")
        self._restore(value)
        for role in FIVE[3:]:
            assert "no response from gossip" not in own[role].output.rpartition("the name resolves to")[2]

    def second_dns_of_rebuilt_server(self):
        """Once the server has DNS again, it looks like another copy of the deployment. Both refusals name the step that accepts it."""
        own, first = self.own, self.own["dns"]
        running, stopped = own.create("dns"), own.create("dns")
        for each in (running, stopped):
            own.use(each)
            self._await_identities(own)
        own.use(first)
        running.connect(is_connected=False)
        stopped.remove()
        self.rebuild("running")
        running.connect(is_connected=True)
        late = own.create("dns", stopped.volume)
        own.logs(running, r"stop the rejected process, delete \*\.identity from its data directory, and start it again")
        own.logs(late, rf"(?m)^rostra: the data directory belongs to .* delete {late.volume}/dns\.identity")
        for each in (running, late):
            each.stop(signal.SIGTERM)
            (each.volume / "dns.identity").unlink()
            each.start()
            own.use(each)
            own.serves()
            each.remove(signal.SIGTERM)
        own.use(first)

    def names_lead_to_copy(self):
        """All names lead to another copy of the deployment, for a running DNS and gateway and then for starting ones. The copy has never
        had DNS, so only its age distinguishes it from a rebuilt server."""
        own, copy = self.own, self._stranger("namesake")
        self._stop([copy], ["gossip", "dns"])
        copy.replace("gossip", new_volume(), address=copy["gossip"].address)
        self._await_pin(copy)
        throughout(own, HEARD_AGAIN_S)
        self._stop([own], FIVE[:3])
        for role in FIVE[:3]:
            own.point(role, copy[role])
        own.logs(own["dns"], "host name resolves to the wrong process")
        throughout(own, LONGER_THAN_A_STALE_NAME_S)
        for role in FIVE[3:]:
            own.replace(role)
        for role in FIVE[3:]:
            own.logs(own[role], "(?m)^rostra: the data directory belongs to")
            assert not re.search(r"no response from \S+: check the address", own[role].output)
        for role in FIVE[:3]:
            own.replace(role)
        copy.replace("dns")

    def renamed_client(self):
        """A client's gossip has no volume, and takes the name of its container."""
        own, names = self.own, Names()
        settings = {"HINTS": "", "ROSTRA_UPSTREAMS_GOSSIP": "gossip", "ROSTRA_GRPC_ADDR": "0.0.0.0", "ROSTRA_CLIENT_ADDR": "0.0.0.0"}
        settings |= {"ROSTRA_FULL_GATEWAY": "true", "ROSTRA_RETRY_JOIN": own["gossip"].address}
        volume = new_volume()
        for node in ("c1", "c2"):
            gossip = Container(self.engine, names, "gossip", settings, hostname=node)
            names.point("gossip", gossip.address)
            gateway = Container(self.engine, names, "gateway", settings, volume)
            if node == "c1":
                register = ("services", "register", "-name=app", f"-http-addr={gateway.address}:8500")
                own.until(lambda register=register: own.run(*register).returncode == 0, "the registration")
            own.until(lambda node=node: node in [each["Node"] for each in own.ask("catalog/service/app").json()], f"app is on {node}")
            own.until((volume / "gateway.identity").exists, "the gateway knows its node")
            own.run("leave", f"-http-addr={gateway.address}:8500").check_returncode()
            gateway.remove()
            gossip.remove()

    def healthy_leave(self):
        """The only server leaves, and then starts without the volume of consensus."""
        own, volume = self.own, self.own["consensus"].volume
        own.run("leave").check_returncode()
        for role in FIVE:
            own[role].process.wait(60)
        self._stop([own])
        self._start([own], empty=["consensus"])
        own.status_says(2, "consensus has no Raft log")
        own.replace("consensus", volume)

    def real_volume_returns(self):
        """The server has started afresh, because the volume of consensus was not mounted."""
        own, volume, value = self.own, self.own["consensus"].volume, self.own.value
        self._await_identities(own)
        self._lose_logs()
        own.status_says(2, FORGET_CLUSTER)
        own.value = own.registered_at = None
        self._forget_cluster()
        self._await_empty_cluster()
        own.replace("consensus", volume)
        own.logs(own["consensus"], f"(?m)^rostra: the data directory belongs to .*{FORGET_CLUSTER}")
        (volume / "consensus.identity").unlink()  # as 0.10 advised
        own.logs(own["consensus"], f"(?m)^rostra: the Raft log belongs to .*{FORGET_CLUSTER}")
        own.status_says(2, "consensus")
        self._forget_cluster(late=FIVE[3:])
        own.until(lambda: own.ask("kv/own?raw").text == value, "the key is back")
        own.value = value

    def new_node_key(self):
        """DNS has started with another server's key, while no server could refuse that."""
        own = self.own
        self._stop([own])
        own.replace("dns", new_volume(), settings={"ROSTRA_NODE_KEY_FILE": "secrets/server-2.key"})
        own.logs(own["dns"], "waiting for gossip")
        self._start([own])
        own.logs(own["dns"], "give each process of the server the same -node-key-file, and give this one an empty directory")
        own.replace("dns", new_volume())

    def refused_leave(self):
        own, dead = self.own, self.servers[-1]
        self._stop([dead])
        own.status_says(2, dead.node)
        own.until(lambda: own.ask("operator/autopilot/health").json()["FailureTolerance"] == 0, "the leader misses the server")
        starts = [own[role].starts for role in FIVE]
        done = own.run("leave")
        assert done.returncode == 1
        assert re.search(r"would lose the quorum.*keeps serving.*SIGTERM", done.stderr), done.stderr
        own.serves()
        assert [own[role].starts for role in FIVE] == starts
        for role in FIVE:
            own[role].remove(signal.SIGTERM)
        self._start(self.servers)

    def _lock(self):
        """Returns a new session, which holds the key of that name."""
        session = self.own.ask("session/create", "PUT").json()["ID"]
        assert self.own.ask(f"kv/{session}?acquire={session}", "PUT").json() is True
        return session

    def cached_gossip_name(self):
        """Gossip moves, and the gateway is the last to learn its address."""
        own, session = self.own, self._lock()
        self.move("gossip")
        route = ("blackhole", own["gossip"].address)
        ip("-n", own["gateway"].name, "route", "add", *route)
        throughout(own, CACHED_S)
        ip("-n", own["gateway"].name, "route", "del", *route)
        own.is_well()
        assert own.ask(f"kv/{session}").json()[0].get("Session") == session

    def restart_without_gateway(self):
        """Gossip keeps its address, so the instances get no time for a cached name. The sessions do."""
        own, session = self.own, self._lock()
        self._stop([own])
        for role in FIVE[:4]:
            own.replace(role, address=own[role].address)
        own.until(lambda: own.glance("own.service"), "DNS serves")
        eventually(lambda: not own.glance("own.service"), UNCHECKED_AFTER_TICKS + FAILOVER_S, "the instance leaves")
        own.replace("gateway")
        own.is_well()
        assert own.ask(f"kv/{session}").json()[0].get("Session") == session

    def critical_node_waits_for_checker(self):
        own, witness = self.own, self.servers[1]
        self._stop([own], ["gossip", "gateway"])
        witness.until(lambda: health_of(own.node, witness) == "critical", "the node fails")
        own.replace("gossip")
        alive = (own["gossip"].address, 1)
        witness.until(lambda: alive in [(each["Addr"], each["Status"]) for each in witness.ask("agent/members").json()], "gossip is back")
        throughout(witness, 10, lambda: health_of(own.node, witness) == "critical")
        own.replace("gateway")

    def _forget(self, role):
        """Moves a service with a copy of its volume, and lets the old container return."""
        own, old = self.own, self.own[role]
        self._await_identities(own)
        old.remove(signal.SIGTERM)
        own.use(own.create(role, Path(shutil.copytree(old.volume, new_volume() / "copy"))))
        own.is_well()
        own.register()
        forgotten = own.create(role, old.volume)
        own.status_says(2, f"the process on {forgotten.hostname} is rejected")
        return forgotten

    def forgotten(self, role):
        own, forgotten = self.own, self._forget(role)
        own[role].remove(signal.SIGTERM)
        own.logs(forgotten, "listening" if role == "gateway" else OLDER_LOG)
        own.replace(role)
        own.serves()
        assert role == "gateway" or "listening" not in forgotten.output
        forgotten.remove(signal.SIGTERM)

    def slow_replacement(self, role):
        """The successor has a copy of the volume, and waits for as long as a forgotten container."""
        own = self.own
        self._await_identities(own)
        successor = own.create(role, own[role].copy_volume())
        own.logs(successor, "waiting for the previous process")
        throughout(own, FORGOTTEN_S)
        own[role].remove(signal.SIGTERM)
        own.use(successor)
        own.logs(successor, "listening")
        assert OLDER_LOG not in successor.output

    def switch_back(self):
        """A blue-green deployment returns to its former gateway, which has waited for long."""
        own, former = self.own, self._forget("gateway")
        session = self._lock()
        throughout(own, FORGOTTEN_S)
        own.registered_at = None
        own["gateway"].remove(signal.SIGTERM)
        own.use(former)
        own.is_well()
        assert own.ask(f"kv/{session}").json()[0].get("Session") == session

    def rollback(self, role):
        """The operator wants the old container, and follows its advice."""
        own, old = self.own, self._forget(role)
        own.value = own.registered_at = None
        own[role].remove(signal.SIGTERM)
        own.logs(old, "peers.json")
        assert "listening" not in old.output
        peer = {"id": (own["gossip"].volume / "node-id").read_text().strip(), "address": f"{old.address}:8300"}
        (old.volume / "consensus/peers.json").write_text(json.dumps([peer]))
        own.use(old)
        own.logs(old, "listening")


def main():
    steps.main(Recoveries)
