"""A cluster with default deny, encrypted gossip, all listeners open, and the records."""

from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

from rostra.v1 import command_pb2, raft_pb2
from rostra.version import COMMAND_LEVEL
from tests.process.harness.fleet import AGENTS, Node
from tests.support.ports import free_port
from tests.support.waiting import eventually

from ....interop.access.agents import GOSSIP_KEY
from ...tls.pki import Pki
from ..guarded import AGENT, DNS, ROOT, SETTINGS, Guarded
from . import records
from .calls import GRPC_PORT, HTTP, ROLE_LISTENER, SERVER_PORT, Caller, Connection, Listener, Outcome, Sample
from .methods import EARLIER, HELLO, sample

SOON_S: Final = 30.0
MORE_SETTINGS: Final = f"""
encrypt = "{GOSSIP_KEY}"
node_meta {{ registered = "by its agent" }}
ui_config {{ enabled = true }}
limits {{ http_max_conns_per_client = 0 }}
telemetry {{ prometheus_retention_time = "1m" }}
"""


class Cluster(Guarded):
    """With ``pki``, every listener that is asked has TLS. All demand a certificate, except the ports for programs on client agents.
    Agents have the management token as their own, so that it shows if they lend it to a caller."""

    def __init__(
        self,
        directory: Path,
        block: int,
        pki: Pki | None,
        *,
        form: str = AGENTS,
        servers: int = 1,
        datacenter: str = "dc1",
        settings: str = SETTINGS,
        down_policies: Sequence[str] = ("extend-cache",),
    ) -> None:
        settings = settings.replace('"trace"', '"info"').replace(AGENT, ROOT) + MORE_SETTINGS
        super().__init__(
            directory, block, form=form, servers=servers, datacenter=datacenter, settings=settings, down_policies=down_policies
        )
        self.pki = pki
        self.certificates = {kind: pki.make(kind, f"-dc={datacenter}") if pki else None for kind in ("server", "client")}
        self._strangers_certificate = pki.make("client", f"-dc={datacenter}") if pki else None
        self.words: dict[str, str] = {}
        self._words_of: dict[str, dict[str, str]] = {}
        self.listeners = [listener for node in self.nodes.values() for listener in self.open_listeners(node)]
        self.narrow = ""

    def open_listeners(self, node: Node) -> Iterator[Listener]:
        """Adds the flags for all its listeners to the commands of a node."""
        words = self._words_of.setdefault(node.node, {})
        kind = "server" if node.is_server else "client"
        https, flags = node.ports.http, []
        if self.pki is not None:
            https = free_port(node.bound)
            flags = [tls_flag(self.pki, self.certificates[kind], verify_programs=node.is_server), f"-hcl=ports {{ https = {https} }}"]

        def listener(listener: str, port: int, role: str = "agent") -> Listener:
            authority = self.pki.ca_file if self.pki else None
            demands = authority is not None and (node.is_server or listener == ROLE_LISTENER)
            name = f"{kind}.{self.datacenter}.consul"
            return Listener(listener, node.node, f"{node.bound}:{port}", words, authority, name, demands, role)

        listeners = {role: listener(ROLE_LISTENER, free_port(node.bound), role) for role in node.commands}
        node.commands = {role: [*command, *flags, f"-grpc-addr={listeners[role].address}"] for role, command in node.commands.items()}
        yield from (listener(HTTP, https), listener(GRPC_PORT, node.ports.grpc), *listeners.values())
        if node.is_server:
            yield listener(SERVER_PORT, node.ports.server)

    def at(self, *kinds: str, node: str = "") -> list[Listener]:
        return [listener for listener in self.listeners if listener.kind in kinds and node in ("", listener.node)]

    def caller(self, name: str, secret: str = "") -> Caller:
        """With a client's certificate that no agent has, if there is TLS."""
        return Caller(name, secret, self._strangers_certificate)

    @property
    def manager(self) -> Caller:
        return Caller("the management token and a server's certificate", ROOT, self.certificates["server"])

    def prepare(self) -> None:
        """Creates the tokens and records, and waits until the agents have nothing more to write."""
        self.create(records.NARROW.replace("write", "read"), DNS)
        self.narrow = self.create(records.NARROW).secret
        for node in self.nodes.values():
            records.write(node.api, node.node, self.words)
        self._set_words()
        with closing(Connection(self.at(GRPC_PORT)[0], self.manager)) as connection:
            assert {connection.ask(request).outcome for request in EARLIER} == {Outcome.ANSWERED}
        for node in self.nodes.values():
            eventually(lambda node=node: _is_synced(node), SOON_S, f"the catalog has all of {node.node}")
            eventually(lambda node=node: node.api.get("/v1/event/list").json(), SOON_S, f"{node.node} has the event")

    def _set_words(self) -> None:
        """Sets the words for the requests. The last server is the one that they would remove."""
        status = {node.node: self.inside(node, sample("ConsensusService/GetStatus")) for node in self.servers}
        last = self.servers[-1]
        for node in self.nodes.values():
            own = status.get(node.node, status[last.node])
            self._words_of[node.node] |= {
                **self.words,
                "willow": node.node,
                "$gossip": f"{self.servers[0].address}:{self.ports.serf_lan}",
                "$datacenter": self.datacenter,
                "$cluster": own.cluster_id,
                "$own_id": own.id.node_id,
                "$own_store": own.id.store_id,
                "$last_id": status[last.node].id.node_id,
                "$last_store": status[last.node].id.store_id,
                "$last_name": last.node,
                "$last_server": last.server_address,
            }

    @contextmanager
    def socket(self, node: Node, role: str) -> Generator[Connection]:
        """The socket in the data directory, which is open to the owner of the directory."""
        listener = Listener(ROLE_LISTENER, node.node, f"unix:{node.data}/{role}.sock", self._words_of[node.node])
        with closing(Connection(listener, Caller("the owner of the data folder"))) as connection:
            yield connection

    def inside(self, node: Node, request: Sample, role: str = "consensus") -> Any:
        """The first response at a socket, after a Hello."""
        with self.socket(node, role) as connection, closing(connection.stream(request)) as messages:
            return next(message for message in messages if "hello" not in {field.name for field, _ in message.ListFields()})

    def last_index(self) -> int:
        return max(int(self.inside(node, sample("ConsensusService/GetStatus")).stats["last_log_index"]) for node in self.up)

    def entries_after(self, index: int) -> list[str]:
        """What the log has after this index, as text."""
        last, found = self.last_index(), []
        if last == index:
            return []
        attach = sample("ConsensusService/Attach", HELLO, {"open": {"command_level": COMMAND_LEVEL}}, until="")
        with self.socket(self.leader(), "consensus") as connection, closing(connection.stream(attach)) as messages:
            for entry in (entry for message in messages for entry in message.entries.entries):
                if entry.index > index:
                    found.append(_describe(entry))
                if entry.index >= last:
                    return found
        raise AssertionError(f"the log ends before {last}")

    def state(self) -> Mapping[str, Any]:
        """All that is not in the log."""
        found = {}
        for node in self.nodes.values():
            if node.is_up:
                for path in ("agent/services", "agent/checks", "event/list"):
                    found[f"{node.node}: {path}"] = node.api.get(f"/v1/{path}").json()
                found[f"{node.node}: members"] = members_at(node)
        pools = eventually(lambda: self.up[0].api.get("/v1/operator/keyring").json(), SOON_S, "all members name their keys")
        found["keyring"] = [sorted(pool["Keys"]) for pool in pools]
        return found

    @contextmanager
    def unchanged(self) -> Generator[None]:
        """Fails if the log grows meanwhile, or if anything else changes."""
        index, before = self.last_index(), self.state()
        try:
            yield
        finally:
            grown = [entry for entry in self.entries_after(index) if entry != "ENTRY_KIND_NO_OP"]  # a busy machine causes elections
            assert not grown, f"the log has {len(grown)} more entries:\n" + "\n".join({entry[:20]: entry for entry in grown}.values())
        after = self.state()
        assert after == before, {key: (value, after.get(key)) for key, value in before.items() if value != after.get(key)}


def members_at(node: Node) -> Mapping[str, Any]:
    """The tags of each member."""
    members = node.api.get("/v1/agent/members").json()
    return {member["Name"]: member["Tags"] for member in members if member["Status"] in (1, 4)}


def tls_flag(pki: Pki, certificate: tuple[Path, Path] | None, *, verify_programs: bool = False) -> str:
    """TLS for all ports. It is mutual between agents, and names are checked."""
    assert certificate is not None
    files = f'ca_file = "{pki.ca_file}" cert_file = "{certificate[0]}" key_file = "{certificate[1]}"'
    between_agents = "internal_rpc { verify_incoming = true verify_server_hostname = true }"
    return f"-hcl=tls {{ defaults {{ {files} verify_incoming = {str(verify_programs).lower()} verify_outgoing = true }} {between_agents} }}"


def _is_synced(node: Node) -> bool:
    found = node.api.get(f"/v1/catalog/node/{node.node}").json()
    checks = {check["CheckID"] for check in node.api.get(f"/v1/health/node/{node.node}").json()}
    return (
        "registered" in found["Node"]["Meta"]
        and node.api.get("/v1/agent/services").json().keys() <= found["Services"].keys()
        and node.api.get("/v1/agent/checks").json().keys() <= checks
    )


def _describe(entry: raft_pb2.LogEntry) -> str:
    if entry.kind != raft_pb2.ENTRY_KIND_COMMAND:
        return raft_pb2.EntryKind.Name(entry.kind)
    command = command_pb2.Command.FromString(entry.data)
    command.ClearField("request_id")
    return " ".join(str(command).split())[:200]
