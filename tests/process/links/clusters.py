"""Two secure clusters on loopback addresses: the reader ``east`` and the provider ``west``. Both use the same node names."""

from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

from tests.process.admission.split_servers import SecureSplit, load_token
from tests.process.harness.defaults import SOON_S
from tests.process.harness.etcd import Etcd, started
from tests.process.harness.machines import Machine, Site, site_in
from tests.support.waiting import eventually

from .network import Network

POLICY: Final = "shared"
RULES: Final = 'node_prefix "" { policy = "read" } service_prefix "web" { policy = "read" }'
WEB_ADDRESS: Final = "192.0.2.10"
"""Of the provider's service ``web``. Its service ``billing`` is on the same node, and is not shared."""


class Cluster:
    """``servers`` have the HTTP and DNS ports. ``catalogs`` are the same machines, unless each role has its own host."""

    def __init__(self, site: Site, datacenter: str, size: int, mode: str) -> None:
        self.site = site
        self.datacenter = datacenter
        self.secrets = site.directory / "secrets"
        names = [f"s{number}" for number in range(1, size + 1)]
        self.splits = [SecureSplit(site, name) for name in names] if mode == "split" else []
        self.servers = [each.front for each in self.splits] or [site.machine(name) for name in names]
        self.catalogs = [each.catalog for each in self.splits] or self.servers
        self._expect = [] if mode == "etcd" else [f"-bootstrap-expect={size}"]

    @property
    def first(self) -> Machine:
        return self.servers[0]

    def start(self) -> None:
        issuers = ",".join(f"{each.host}:{self.site.admission_port}" for each in self.catalogs)
        self.first.cli("init", f"-datacenter={self.datacenter}", f"-servers={issuers}", str(self.secrets))
        load_token(self.site)
        joins = [f"-retry-join={each.front.host}" for each in self.splits]
        for server in self.splits or self.servers:
            server.start(f"-init-from={self.secrets}/cluster.json", *self._expect, *joins)

    def serves(self) -> None:
        for server in self.servers:
            server.serves()

    def client(self, name: str, *flags: str) -> Machine:
        """Starts a client agent, and waits until it serves."""
        return self.site.machine(name).start(f"-invite-file={self.secrets}/invite", *flags).serves()

    def policy(self, name: str, rules: str) -> str:
        self.put("/v1/acl/policy", {"Name": name, "Rules": rules})
        return name

    def token(self, name: str, rules: str) -> str:
        """Returns the secret of a new token, which has a new policy with this name."""
        return str(self.put("/v1/acl/token", {"Policies": [{"Name": self.policy(name, rules)}]})["SecretID"])

    def register(self, service: str, node: str = "host-1", address: str = WEB_ADDRESS) -> None:
        self.put("/v1/catalog/register", {"Node": node, "Address": address, "Service": {"Service": service, "Port": 80}})

    def links(self, direction: str) -> dict[str, Any]:
        """Returns the ``outbound`` or ``inbound`` links by name."""
        listed = self.first.api.get("/v1/links", within_s=SOON_S).raise_for_status().json()
        return {each["Name"]: each for each in listed if each["Direction"] == direction}

    def put(self, path: str, body: object = None) -> Any:
        response = self.first.api.put(path, body, within_s=SOON_S)
        assert response.is_success, response.text
        return response.json()


class Pair:
    """``name`` is the reader's name for a link. ``invited`` is the provider's."""

    def __init__(self, reader: Cluster, provider: Cluster, network: Network) -> None:
        self.reader = reader
        self.provider = provider
        self.network = network

    def invite(self, invited: str = "east", policies: Sequence[str] = (POLICY,), **more: object) -> str:
        """Retries, because a new cluster needs a moment to reach its command level."""
        body = {"Policies": list(policies), **more}
        return str(eventually(lambda: self.provider.put(f"/v1/links/inbound/{invited}", body)["Invitation"], SOON_S))

    def relays(self) -> list[str]:
        """Returns the hosts at which ``network`` leads to the provider."""
        ports = (self.provider.site.admission_port, self.provider.site.ports.server)
        machines = (*self.provider.catalogs, *(each.consensus for each in self.provider.splits))
        return [self.network.expose(each.host, ports) for each in machines]

    def link(self, name: str = "west", invited: str = "east", policies: Sequence[str] = (POLICY,), *, is_direct: bool = False) -> None:
        """Creates or replaces a link, and waits until it works. A direct link uses the announced addresses, and bypasses ``network``."""
        body = {"Invitation": self.invite(invited, policies), "Name": name, "Servers": [] if is_direct else self.relays()}
        self.reader.put("/v1/links/outbound", body)
        self.wait_until_readable(name)

    def wait_until_readable(self, name: str = "west") -> None:
        def is_readable() -> bool:
            for server in self.reader.servers:
                response = server.api.get(f"/v1/catalog/services?dc={name}")
                assert response.is_success, f"{server.name}: {response.text}"
            return True

        eventually(is_readable, SOON_S, f"all servers read {name}")

    def wait_for_state(self, state: str, name: str = "west") -> None:
        eventually(lambda: self.reader.links("outbound")[name]["State"] == state, SOON_S, f"{name} is {state}")


@contextmanager
def cluster_in(directory: Path, datacenter: str, size: int = 1, mode: str = "raft", flags: Sequence[str] = ()) -> Generator[Cluster]:
    """Starts a cluster, without waiting for it. The logs are written to the directory at the end."""
    directory.mkdir()
    with ExitStack() as stack:
        if mode == "etcd":
            etcd = stack.enter_context(started(Etcd(directory, 1)))
            flags = (*flags, "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}")
        cluster = Cluster(stack.enter_context(site_in(directory, *flags)), datacenter, size, mode)
        cluster.start()
        yield cluster


@contextmanager
def pair_in(directory: Path, size: int = 1, mode: str = "raft", flags: Sequence[str] = ()) -> Generator[Pair]:
    """Yields two running clusters without a link. The provider has ``POLICY``, and the services ``web`` and ``billing``."""
    with ExitStack() as stack:
        network = Network()
        stack.callback(network.close)
        reader = stack.enter_context(cluster_in(directory / "east", "east", size, mode, flags))
        provider = stack.enter_context(cluster_in(directory / "west", "west", size, mode, flags))
        reader.serves()
        provider.serves()
        provider.policy(POLICY, RULES)
        provider.register("web")
        provider.register("billing")
        yield Pair(reader, provider, network)
