"""A secure cluster as the guides set it up, with TLS on the gRPC port."""

from contextlib import contextmanager

from tests.interop.grpc_programs.scenes import TLS
from tests.process.admission.replicas import serves, start_replica
from tests.process.admission.secrets import init, token_in
from tests.process.harness.deployment import FIVE
from tests.process.harness.machines import site_in
from tests.process.harness.program import Program
from tests.support.ports import free_port


class SecureCluster:
    """A cluster from ``rostra init``. Applications connect to the machine ``entry``, which runs one process for each of ``roles``."""

    def __init__(self, site, layout, https_port):
        self.site = site
        self.https_port = https_port
        self.roles = FIVE if layout == "five-processes" else ("agent",)
        self.server = self.entry = site.machine("server")
        secrets = init(site, "secrets", f"-servers={self.server.host}:{site.admission_port}")
        site.token = token_in(secrets)
        flags = ["-server", f"-init-from={secrets}/cluster.json", "-bootstrap-expect=1"]
        if layout == "five-processes":
            flags.append("-full-gateway")
        self.server.start(*flags, roles=self.roles).serves()
        if layout == "replica":
            invitation = self.server.cli("invite", "-edge", "-ttl=never").strip()
            peer = '-hcl=agentless { client_address = "peer" }'
            self.entry = start_replica(site, "replica", self.server, f"-invite={invitation}", peer)
            serves(self.entry, self.server)

    def grant(self, service):
        """Returns the variables of an application: those that the file from ``rostra grant`` sets, and the gRPC address."""
        file = self.site.directory / f"{service}.env"
        https = f"https://{self.server.host}:{self.https_port}"
        self.server.cli("grant", service, "-program", "service", "-for", service, "-addr", https, f"-file={file}")
        shell = Program(["sh", "-ec", f". {file}; env"]).run(self.site.directory)
        variables = dict(line.split("=", 1) for line in shell.stdout.splitlines() if line.startswith("CONSUL_"))
        return {**variables, "CONSUL_GRPC_ADDR": self.entry.grpc}


@contextmanager
def secure_cluster(directory, layout):
    """``layout`` is ``agent``, ``five-processes`` or ``replica``."""
    https_port = free_port()
    with site_in(directory, TLS, f"-https-port={https_port}") as site:
        yield SecureCluster(site, layout, https_port)
