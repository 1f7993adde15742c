"""Plays the tutorial's journey on an agent and on one step of guides/operate/processes.md, and then replaces each service.

The page that it gets contains only the name of the step. Each container is a machine with its own network and data directory.
"""

import json
import re
import shlex
import signal
import subprocess
from pathlib import Path

from tests.process.pages import play
from tests.process.pages.page import Step, blocks

GUIDE = Path(__file__).parents[3] / "docs/guides/operate/processes.md"
STEPS = ("development", "durable", "containers", "three servers", "secure")
GROWN = "grown"
"""Two servers have joined the one of step 3, which still has its bootstrap setting and no join address."""
FIVE = ("gossip", "consensus", "catalog", "dns", "gateway")
CALLS = """
import sys, grpc
from pathlib import Path
from rostra.v1 import dns_pb2
token, *addresses = sys.argv[1:]
query = dns_pb2.QueryRequest(name="server-1.node.consul", type="A").SerializeToString()
methods = ("GossipService/ListMembers", "ConsensusService/GetStatus", "CatalogService/ListNodes", "DnsService/Query")
for address, method in zip(addresses, methods, strict=True):
    channel = grpc.insecure_channel(address)
    if token:
        files = [Path("/var/lib/rostra/admission", name).read_bytes() for name in ("authority.pem", "node-key.pem", "node.pem")]
        channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*files), [("grpc.default_authority", "server.dc1.consul")])
    response = channel.unary_unary("/rostra.v1." + method)(query * ("Dns" in method), timeout=60, metadata=[("x-consul-token", token)])
    print(method, b"server-" in response)
"""


def changes_of(step):
    return [each.text for each in blocks(GUIDE) if each.language == "diff"][STEPS.index(step)].splitlines()


def settings_of(step):
    """Returns the variables after the guide's changes up to this step, in its variant with a host for each service."""
    lines = []
    for each in STEPS[: STEPS.index(step) + 1]:
        for line in changes_of(each):
            (lines.append if line[0] == "+" else lines.remove)(line[1:])
    settings = dict(line.replace("/etc/rostra-secrets", "secrets").split("=") for line in lines if line.startswith("ROSTRA_"))
    if settings.pop("ROSTRA_ADVERTISE_ADDR", None):
        settings["ROSTRA_RETRY_JOIN"] = settings["ROSTRA_RETRY_JOIN"].replace("10.0.0.", "gossip-")
        settings |= {f"ROSTRA_UPSTREAMS_{role.upper()}": f"{role}-1" for role in FIVE[:3]}
    return settings


class Traveller(play.Player):
    def play(self, page):
        step = page.read_text()
        self._commands = dict(zip(FIVE, blocks(GUIDE)[0].text.splitlines(), strict=True))
        self._count = 1 if step in STEPS[:3] else 3
        self._is_spread = step not in STEPS[:2]
        self._name_hosts()
        self._desk = "agent"
        self._run("rostra agent -dev -node server-1", "agent", "")
        expected = self._journey("127.0.0.1", ["127.0.0.1:8502"] * 4)
        self._leave(self._running("", "agent"))

        self._desk = self._host("gateway")
        self._start_all(step)
        hosts = [self._host(role) if self._is_spread else "127.0.0.1" for role in FIVE[:4]]
        found = self._journey(hosts[3], [f"{host}:{port}" for port, host in enumerate(hosts, 8511)])
        assert found == expected, f"{found}\ndiffers from the agent's\n{expected}"
        if self._is_spread:
            self._check_addresses()
        if step == "secure":
            self._type("rostra rotate authority && rostra secrets export secrets")
        for role in ("consensus",) if step == GROWN else FIVE:
            self._replace(role, hosts[3], loses_data=False, keeps_key=(step, role) != ("development", "consensus"))
            if step != "development":
                self._replace(role, hosts[3], loses_data=True, keeps_key=role != "consensus" or self._count > 1)
        self._leave([self._running(f"rostra {role}", self._host(role))[0] for role in FIVE])

    def _host(self, role, number=1):
        if not self._is_spread or (role, number) == ("gossip", 1):
            return "server-1"
        return f"{role}-{number}"

    def _name_hosts(self):
        containers = [(role, number) for number in range(1, self._count + 1) for role in FIVE]
        hosts = {self._host(role, number): f"{role}-{number} {role * (number == 1)}" for role, number in containers} | {"agent": ""}
        self._addresses = {host: f"10.0.0.{number}" for number, host in enumerate(hosts, 1)}
        names = self._logs / "hosts"
        names.write_text("127.0.0.1 localhost\n" + "".join(f"{self._addresses[host]} {host} {more}\n" for host, more in hosts.items()))
        subprocess.run(["mount", "--bind", names, "/etc/hosts"], check=True)  # in the mount namespace of the page
        for host in hosts:
            self._machines.find(host)

    def _start_all(self, step):
        if step == "secure":
            init = next(each.text for each in blocks(GUIDE) if each.text.startswith("rostra init"))
            self._type(init.replace("10.0.0.", "catalog-") + ". secrets/admin.env")
        for number in range(1, self._count + 1):
            settings = settings_of(step if step != GROWN else "containers" if number == 1 else "three servers")
            lines = [re.sub(r"-1(\.key)?$", rf"-{number}\1", f"{name}={value}") for name, value in settings.items()]
            (directory := self._directory / str(number)).mkdir()
            (directory / "rostra.env").write_text("\n".join(lines) + "\n")
            (directory / "secrets").symlink_to("../secrets")
            validate = f"(cd {number}; set -a; . ./rostra.env; rostra validate -quiet {'-services' * (step == 'development')})"
            self._do(Step("try", 0, validate, machines=(self._host("gateway", number),)), "")
            for role in reversed(FIVE):
                self._start(role, number)
            if step == GROWN:
                self._until_healthy(voters=1 if number == 1 else 0)
        self._until_healthy(self._count)

    def _start(self, role, number=1):
        self._run(f"cd {number}; {self._commands[role]}; exit", self._host(role, number), "")

    def _type(self, command, *, until=None):
        """Returns the output. With ``until``, it repeats the command until that succeeds and shows the text."""
        output = self._logs / "output"
        script = f"{{ {command}\n}} > {output} || {{ cat {output}; false; }}; cat {output}"
        self._do(Step("try" if until is None else "try until", 0, script, until or "", (self._desk,)), "")
        return output.read_text()

    def _get(self, path, *, until=None):
        return self._type(f"curl -sf -H \"X-Consul-Token: ${{CONSUL_HTTP_TOKEN:-}}\" 'localhost:8500{path}'", until=until)

    def _until_healthy(self, voters):
        if voters:
            self._type(f"rostra status && test $(rostra operator raft list-peers | grep -c true) = {voters}", until="is well")

    def _register(self):
        self._type("rostra services register web.hcl && rostra kv put greeting hello", until="")

    def _journey(self, dns, direct):
        [definition] = [each.text for each in blocks(GUIDE.parents[2] / "tutorial.md") if each.language == "hcl"]
        (self._directory / "web.hcl").write_text(definition)
        dig = f"dig @{dns} -p 8600 +short"
        seen = {"status": self._type("rostra status", until="is well").splitlines()[0]}
        name, address, *seen["member"] = self._type("rostra members | grep server-1").split()
        assert self._type(f"{dig} {name}.node.consul").strip() == address.partition(":")[0]
        node = json.loads(self._get("/v1/catalog/nodes"))[0]
        seen["node"] = list(node), node["Node"], node["Meta"], list(node["TaggedAddresses"])
        seen["console"] = re.search("<title>.*</title>", self._get("/ui/"))[0]
        self._register()
        self._get("/v1/health/checks/web", until="refused")
        seen["critical"] = self._type(f"rostra catalog services -tags; {dig} web.service.consul SRV")
        self._run("python3 -m http.server 8080 --bind 127.0.0.1", self._desk, "")
        seen["passing"] = self._type(f"{dig} web.service.consul SRV", until="8080")
        seen["checks"] = [each["CheckID"] for each in json.loads(self._get("/v1/health/service/web?passing"))[0]["Checks"]]
        seen["direct"] = self._type(f'python3 -c {shlex.quote(CALLS)} "${{CONSUL_HTTP_TOKEN:-}}" {" ".join(direct)}')
        assert seen["direct"].count("True") == 4, seen["direct"]
        seen["end"] = self._type("rostra reload && rostra services deregister -id web")
        return seen

    def _check_addresses(self):
        status = json.loads(self._type("rostra status -format=json", until=""))
        rows = [*({**each, "server": "server-1"} for each in status["services"]), *status["server_services"]]
        assert len(rows) == 5 * self._count, rows
        for row in rows:
            host = self._host(row["roles"][-1], int(row["server"][-1]))
            assert (row["address"].partition(":")[0], bool(row["version"])) == (self._addresses[host], True), row
        print(self._type("rostra status", until=""))

    def _replace(self, role, dns, *, loses_data, keeps_key):
        print("replacing", role, "without" if loses_data else "with", "its data", flush=True)
        self._register()
        host = self._host(role)
        self._running(f"rostra {role}", host)[0].end(signal.SIGKILL)
        if loses_data and self._is_spread:
            self._machines.find(host).lose_disk()
        elif loses_data:
            self._type(f"rm -rf 1/data/{role} 1/data/{role}.* {'1/data/local' * (role == 'gateway')}")
        self._start(role)
        self._until_shown(self._started[-1], "… role API listening…")
        if self._is_spread and not keeps_key:
            self._type("! rostra status", until="no Raft log")
            self._leave([self._running(f"rostra {each}", self._host(each))[0] for each in FIVE])
            for each in FIVE:
                self._start(each)
        self._until_healthy(self._count)
        self._type("rostra kv put marker set", until="")
        assert ("greeting:hello" in self._type("rostra kv get -recurse")) is keeps_key
        instances = 0 if loses_data and role == "gateway" else 1
        self._type(f"test $(dig @{dns} -p 8600 +short web.service.consul | wc -l) = {instances}", until="")

    def _leave(self, terminals):
        self._type("rostra leave")
        assert {each.process.wait(play.SOON_S) for each in terminals if "rostra" in each.commands} == {0}


def main():
    return play.main(Traveller)
