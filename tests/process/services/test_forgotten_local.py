"""A node whose gossip remembers no ``local``, because the node has had none, or because gossip has lost its directory."""

import json
import shutil
import socket
import uuid

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import FIVE
from ..harness.machines import site_in
from ..harness.running import Running

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]
FIRST_REPORT_S = 60


def test_a_dead_instance_stays_out_of_dns_until_local_returns(tmp_path):
    """Gossip has no token, so it cannot read the node's checks."""
    with site_in(tmp_path) as site:
        site.token = str(uuid.uuid4())
        site.flags.append('-hcl=acl { enabled = true default_policy = "deny" }')
        tokens = f'agent = "{site.token}" default = "{site.token}"'
        server = site.server("server", f'-hcl=acl {{ tokens {{ initial_management = "{site.token}" {tokens} }} }}').serves()
        client = site.machine("client", f"-retry-join={server.lan}")
        address = f"{client.host}:{free_port()}"
        client.start(*client.flags, f"-grpc-addr={address}", roles=("gossip",))
        gossip = client.process

        def start_local():
            flags = [f"-data-dir={tmp_path / 'local'}", f"-gossip={address}", f"-config-file={tmp_path / 'services.json'}", *site.flags]
            client.processes.append(Running(site.program, site.directory, ["local", *flags, f"-hcl=acl {{ tokens {{ {tokens} }} }}"]))
            return client.process

        def health():
            return next(each for each in server.api.get("/v1/health/node/client").json() if each["CheckID"] == "serfHealth")

        def node_id():
            return server.api.get("/v1/catalog/node/client").json()["Node"]["ID"]

        def resolves(service):
            return server.dns.code(f"{service}.service.consul") != "NXDOMAIN"

        with socket.create_server((client.host, 0)) as application:
            check = {"tcp": f"{client.host}:{application.getsockname()[1]}", "interval": "1s"}
            (tmp_path / "services.json").write_text(json.dumps({"services": [{"name": "dead", "check": check}, {"name": "living"}]}))
            local = start_local()
            eventually(lambda: resolves("dead"), SOON_S, "the check passes")
            local.kill()
        former_id = node_id()
        gossip.kill()
        eventually(lambda: health()["Status"] == "critical", SOON_S, "the node fails")
        shutil.rmtree(client.data)
        client.start(roles=("gossip",))

        def has_given_up():
            if resolves("dead"):
                raise RuntimeError("the dead instance has returned to DNS")
            tags = next(each["Tags"] for each in server.api.get("/v1/agent/members").json() if each["Name"] == "client")
            return "local" in tags and "awaits" not in tags

        eventually(has_given_up, FIRST_REPORT_S + SOON_S, "gossip no longer waits for local")
        eventually(lambda: node_id() != former_id and "local role does not run" in health()["Output"], SOON_S, "the new node is critical")
        assert not resolves("dead")

        start_local()
        eventually(lambda: resolves("living") and not resolves("dead"), SOON_S, "the node's services follow their checks")


def test_a_node_without_local_keeps_its_lock_when_it_gets_one(tmp_path):
    with site_in(tmp_path) as site:
        node = site.machine("node").start("-server", "-bootstrap", roles=FIVE)
        gossip = node.processes[0]
        for number, check in enumerate([{"Status": "passing"}, {"Status": "passing", "Definition": {"TCP": f"{node.host}:1"}}]):
            entry = {"Node": "node", "Address": node.host, "SkipNodeUpdate": True, "Check": {"Name": f"check-{number}", **check}}
            eventually(lambda: node.api.put("/v1/catalog/register", entry).is_success, SOON_S)  # noqa: B023
        gossip.kill()
        (node.data / "roles.json").unlink(missing_ok=True)
        node.start(roles=("gossip",))

        def acquire(**terms):
            session = eventually(lambda: node.api.put("/v1/session/create", {"LockDelay": "0s", **terms}).json()["ID"], SOON_S)
            assert node.api.put(f"/v1/kv/{session}?acquire={session}").json() is True
            return session

        def is_held(session):
            return node.api.get(f"/v1/kv/{session}").json()[0].get("Session") == session

        eventually(lambda: node.members() == {"node": "alive"}, SOON_S)
        lock, timer = acquire(), acquire(TTL=f"{FIRST_REPORT_S // 2 + 3}s")
        eventually(lambda: not is_held(timer), FIRST_REPORT_S + SOON_S, "twice the TTL has passed, and so has the time for a first report")
        assert is_held(lock), "the registrations through the catalog have made gossip require local"

        node.start(roles=("local",)).serves()
        assert is_held(lock)
        assert "a role of this node is down" not in node.output
