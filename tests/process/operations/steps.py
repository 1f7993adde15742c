"""Plays ``MODE STEP...`` on the first server. A step is a method of ``Operations`` or ``Procedures`` with its arguments."""

import json
import re
import signal
import sys
import time
import uuid
from pathlib import Path

from ..deploy.previous import LAST, commit_of, prepared_version
from ..harness import etcd
from ..harness.defaults import GOSSIP_KEY
from ..harness.hints import saved_reads_at
from ..harness.program import prepared_rostra
from ..harness.register import clients, transaction
from ..pages.journey_scene import FIVE, settings_of
from ..pages.machines import ip
from .containers import OUTSIDE, Engine, Names, new_volume
from .server import Server

SOLE = ("consensus", "gateway")


class Operations:
    """Each operation removes its cause before it returns. The node must then recover without help."""

    def __init__(self, engine, mode):
        self.engine, self.names, self.token, self.strangers = engine, Names(), "", {}
        self.is_secure = "secure" in mode
        settings = settings_of("secure" if self.is_secure else "three servers" if "three" in mode else "containers")
        if "one" in mode:
            settings["ROSTRA_BOOTSTRAP_EXPECT"] = "1"
        if self.is_secure:
            self._create_secrets()
        self.has_acls = "acl" in mode
        if self.has_acls:
            self.token = str(uuid.uuid4())
            settings |= {"ROSTRA_ACL_ENABLED": "true", "ROSTRA_ENCRYPT": GOSSIP_KEY, "ROSTRA_ACL_DEFAULT_POLICY": "deny"}
            settings |= {"ROSTRA_ACL_TOKENS_AGENT": self.token, "ROSTRA_ACL_TOKENS_DNS": self.token}
        if "etcd" in mode:
            etcd.NETWORK = OUTSIDE.removesuffix(".1")
            self.etcd = etcd.Etcd(new_volume(), 1)
            self.etcd.start()
            settings |= {"ROSTRA_CONSENSUS_ENGINE": "etcd", "ROSTRA_ETCD_ENDPOINTS": self.etcd.endpoints[0]}
        program = prepared_version(commit_of(LAST)) if mode == "released" else None
        self.servers = [self._add_server(number + 1, settings, program) for number in range(int(settings["ROSTRA_BOOTSTRAP_EXPECT"]))]
        self.own = self.servers[0]
        self._bootstrap_acls()

    def _bootstrap_acls(self):
        """Gives a new cluster the token that the services are configured with."""
        own = self.own

        def is_done():
            own.ask("acl/bootstrap", "PUT", {"BootstrapSecret": self.token})  # an earlier attempt may have succeeded
            return own.ask("acl/token/self").is_success

        if self.has_acls:
            own.until(is_done, "the first token")

    def _create_secrets(self):
        run, secrets = prepared_rostra().run, self.engine.logs / "work/secrets"
        run(self.engine.logs, "init", "-servers", "catalog-1,catalog-2,catalog-3", "secrets").check_returncode()
        for number in (1, 2, 3):
            (key := secrets / f"server-{number}.key").touch(0o600)
            key.write_text(run(self.engine.logs, "node", "key").stdout)
        self.token = re.search(r"TOKEN='?([\w-]+)", (secrets / "admin.env").read_text())[1]

    def _add_server(self, number, settings, program=None):
        own = {name: re.sub(r"-1(\.key)?$", rf"-{number}\1", value) for name, value in settings.items()}
        return Server(self.engine, self.names, own, f"server-{number}", token=self.token, program=program)

    def _stranger(self, kind):
        """Another copy of the Compose file. A ``namesake`` has the same node name, and so the same ID."""
        if kind not in self.strangers:
            name = "server-1" if kind == "namesake" else kind
            self.strangers[kind] = stranger = Server(self.engine, Names(), settings_of("containers"), name, "foreign")
            stranger.is_well()
            self._await_identities(stranger)
        return self.strangers[kind]

    def _await_identities(self, server):
        """Waits until each service has stored what gossip says, a few seconds after its first start."""
        for role in FIVE[1:]:
            volume = server[role].volume
            server.until(lambda volume=volume: [each for each in volume.glob("*.identity") if '"cluster":""' not in each.read_text()], role)

    def leader(self):
        address = self.own.ask("status/leader").json()
        return next((each for each in self.servers if address == f"{each['consensus'].address}:8300"), None)

    def move(self, role):
        self.own[role].remove(signal.SIGTERM)
        self.own.replace(role)

    def rename(self):
        own = self.own
        for hostname in ("renamed", own.hostname):
            own.hostname = hostname
            own.registered_at = None  # it moves to the new node
            self.move("gossip")
            name = own.settings.get("ROSTRA_NODE_NAME", own.hostname)
            own.until(lambda name=name: [each["Node"] for each in own.ask("catalog/service/own").json()] == [name], name)
            own.is_well()

    def swap(self, one, other):
        own = self.own
        addresses = own[other].address, own[one].address
        own[other].remove()
        for role, address in zip((one, other), addresses, strict=True):
            own.replace(role, address=address)

    def start_first(self, role):
        """The successor has the same volume."""
        old, new = self.own[role], self.own.create(role, self.own[role].volume)
        self.own.logs(new, "DNS listening" if role == "dns" and not self.is_secure else "rostra: data directory")
        old.remove(signal.SIGTERM)
        self.own.use(new)

    def double(self, role, outcome="removed"):
        """The second container has an empty volume. It is ``removed``, perhaps after ``gossip`` has moved, or it ``succeeds``."""
        own, second = self.own, self.own.create(role)
        if role in SOLE:
            own.status_says(2, f"is already running on {own[role].hostname}", second.hostname, "replicas")
        else:
            own.logs(second, "role API listening")
        if outcome == "gossip":
            self.move("gossip")
        own.serves()
        if outcome == "succeeds":
            self.lose(role, second)
        else:
            assert role not in SOLE or "listening" not in second.output
            second.remove(signal.SIGTERM)

    def lose(self, role, successor=None):
        own, old = self.own, self.own[role]
        old.remove(signal.SIGTERM if successor else signal.SIGKILL)
        if role == "gateway":
            own.registered_at = None
        own.use(successor or own.create(role))
        if role == "consensus" and len(self.servers) == 1:
            own.status_says(2, "consensus has no Raft log", "rostra leave", "rostra snapshot restore")
            own.logs(own[role], "lost the Raft log")
            own.replace(role, old.volume)

    def older_volume(self, role):
        own, older = self.own, self.own[role].copy_volume()
        value = own.value
        own.serves()
        own.replace(role, older)
        if role == "consensus":  # the recovery guide's storage rollback
            own.value = value

    def foreign_volume(self, role, kind):
        own, volume = self.own, self.own[role].volume
        foreign = self._stranger(kind)[role].copy_volume()
        own.replace(role, foreign)
        if role in ("catalog", "dns") and kind != "namesake" and not self.is_secure:  # they store nothing of the node
            own.is_well()
        elif self.is_secure:
            own.logs(own[role], "(?m)^rostra: |role API listening")
        else:
            own.logs(own[role], r"(?m)^rostra: .*node \S+ \(.* in cluster.*node \S+ \(.* in cluster")
            own.status_says(2, role)
        own.replace(role, volume)

    def returns(self, role, fault="partition"):
        """The container is cut off or frozen, and replaced with a snapshot of its volume. Then it comes back."""
        own, old = self.own, self.own[role]
        old.connect(is_connected=fault != "partition")
        copy, starts = old.copy_volume(stays_frozen=fault == "freeze"), old.starts
        own.use(own.create(role, copy))
        if role == "consensus":  # among three servers, the node serves without it
            own.logs(own[role], "role API listening")
        own.serves()
        own.register()
        old.process.send(signal.SIGCONT)
        old.connect(is_connected=True)
        if role in SOLE:
            own.until(lambda: old.starts > starts, "the predecessor exits")
            own.status_says(2, f"the process on {old.hostname} is rejected")
        elif role != "gossip":  # otherwise it would stay listed as down for ten minutes
            own.until(lambda: all(each["State"] != "down" for each in own.ask("agent/processes").json()), "it reports again")
        own.serves()
        old.remove(signal.SIGTERM)

    def wrong_name(self, role, kind):
        """While the service is stopped, its name leads to a stranger's."""
        own, stranger = self.own, self._stranger(kind)
        self._await_identities(own)
        own.point(role, stranger[role])
        own[role].remove()
        # A gateway exits instead if it has only just learned its cluster.
        own.status_says(2, role if self.is_secure else rf"-{role} \S+ points to {role} of node|The gateway is not responding")
        stranger.is_well()
        own.replace(role)


class Procedures(Operations):
    """What must keep working."""

    def _stop(self, servers, roles=FIVE):
        for server in servers:
            for role in roles:
                server[role].remove()

    def _start(self, servers, empty=(), **options):
        for server in servers:
            for role in FIVE:
                if server[role] not in self.engine.containers:
                    server.replace(role, new_volume() if role in empty else None, **options)

    def linearizable(self, name, *arguments):
        """Plays a step while clients read and write at every server."""
        for server in self.servers:
            server.write("txn", transaction())
        with clients(self.servers) as history:
            self.own.uses_hints("barrier")
            getattr(self, name)(*arguments)
            self.own.uses_hints("barrier")
            history.goes_on()

    def unused_successor(self):
        """Gossip loses consensus and admits a copy, but the catalog still writes to the first one. So the copy's index stands still."""
        own, first = self.own, self.own["consensus"]
        ip("-n", first.name, "route", "add", "blackhole", own["gossip"].address)
        second = own.create("consensus", first.copy_volume())
        own.until(
            lambda: (second.hostname, "running") in [(each["Host"], each["State"]) for each in own.ask("agent/processes").json()],
            "it is admitted",
        )
        with clients([own]) as history:
            history.goes_on()  # the metric lags
            saved = saved_reads_at(f"{own['gateway'].address}:9107", "barrier")
            history.goes_on()
            assert saved_reads_at(f"{own['gateway'].address}:9107", "barrier") == saved
        second.remove(signal.SIGTERM)
        ip("-n", first.name, "route", "del", "blackhole", own["gossip"].address)

    def without_gossip(self):
        own = self.own
        self._await_identities(own)
        self._stop([own])
        for role in FIVE[1:]:
            own.replace(role)
        own.until(lambda: own.ask("kv/own?raw").text == own.value and own.glance("own.service"), "the services run without gossip")
        own.replace("gossip")

    def other_catalog(self):
        self.own.replace("gateway", settings={"ROSTRA_UPSTREAMS_CATALOG": "catalog-2"})
        self.own.is_well()
        self._stop([self.own], ["catalog"])
        self.own.write("kv/elsewhere")
        self._start([self.own])
        self.move("gateway")

    def plain_gateways(self):
        own, full = self.own, self.own["gateway"]
        plain = [own.create("gateway", settings={"ROSTRA_FULL_GATEWAY": "false"}) for _ in range(2)]
        for each in plain:
            own.use(each)
            own.until(lambda: own.ask("kv/own?raw").text == own.value, "a plain gateway serves")
        own.use(full)

    def empty_volumes(self):
        self._stop(self.servers)
        self.own.value = self.own.registered_at = None
        self._start(self.servers, empty=FIVE)

    def power_cut(self):
        """The first server keeps its bootstrap setting while two others join. It then returns first, without its log."""
        own = self.own
        self.names.point("gossip-1", own["gossip"].address)
        self.servers += [self._add_server(number, settings_of("three servers")) for number in (2, 3)]
        own.until(lambda: own.run("operator", "raft", "list-peers").stdout.count("true") == 3, "three voters")
        self._stop(self.servers)
        self._start([own], empty=["consensus"])
        self.names.point("gossip-1", own["gossip"].address)
        own.logs(own["consensus"], "lost the Raft log")
        own.status_says(2, "start the other servers")
        self._start(self.servers)

    def quorum_loss(self):
        own = self.own
        self._stop(self.servers[1:])
        self._stop([own], ["consensus"])
        peer = {"id": (own["gossip"].volume / "node-id").read_text().strip(), "address": f"{own['consensus'].address}:8300"}
        (own["consensus"].volume / "consensus/peers.json").write_text(json.dumps([peer]))
        self._start([own], address=own["consensus"].address)
        own.serves()
        self._start(self.servers, empty=FIVE)

    def upgrade(self, program=None):
        """Replaces one service at a time."""
        for role in FIVE:
            self.own[role].remove(signal.SIGTERM)
            self.own.replace(role, program=program)
            self.own.is_well()

    def downgrade(self):
        self.upgrade(prepared_version(commit_of(LAST)))

    def etcd_rollback(self):
        own, value, file = self.own, self.own.value, new_volume() / "etcd.db"
        self.etcd.save(file)
        own.serves()
        own.value = None
        self.etcd.restore(file)
        own.status_says(2, "delete the key")
        self.etcd.ctl("del", "/rostra/dc1/cluster")
        own.until(lambda: own.ask("kv/own?raw").text == value, "the renamed cluster")


def main(operator_class):
    logs, mode, *steps = sys.argv[1:]
    engine, began = Engine(Path(logs)), time.monotonic()
    try:
        operator = operator_class(engine, mode)
        operator.own.is_well()
        for step in steps:
            print(f"{time.monotonic() - began:4.0f} s: {step}", flush=True)
            name, *arguments = step.split()
            getattr(operator, name)(*arguments)
            operator.own.is_well()
            operator.own.uses_hints("response")
            if "etcd" not in mode:  # a follower would need a read grant, and so more reads than a busy machine can send in turn
                operator.own.until(operator.leader, "a leader").uses_hints("barrier")
        for stranger in operator.strangers.values():
            stranger.is_well()
    finally:
        for container in engine.containers:
            container.stop()
