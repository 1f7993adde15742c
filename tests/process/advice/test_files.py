"""Advice about single files. ``admission/test_data_directory.py`` damages each file of a secure cluster; here are the other cases."""

import json
import re
import shutil
from dataclasses import asdict
from pathlib import Path

import pytest

from rostra.cli.commands.rotate_all import STATE_FILE
from rostra.cli.operations.rotation import plan
from tests.process.admission.secrets import token_in
from tests.process.admission.split_servers import SecureSplit
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import dev_services
from tests.process.tls.pki import Pki
from tests.support.waiting import eventually

from .cluster import logs, move_away, offers, register, stop, use_new_directory, zero

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

OF_CONSUL = Path(__file__).parents[2] / "unit" / "agent" / "consul" / "written_by_1_8_7"
NOT_SECURE = pytest.mark.parametrize("cluster", ["open", "acls"], indirect=True)


def test_a_client_without_its_corrupt_files_serves_again(cluster):
    server = cluster.start()
    client = cluster.add("client", "-hcl=acl { enable_token_persistence = true }")
    set_token = ("acl", "set-agent-token", "default", cluster.site.token)
    advice = {"node-id": "remove the file to become a new node", "local/registrations.mdb": "Delete it, and restart the agent"}
    if cluster.site.token:
        client.cli(*set_token)
        advice["acl-tokens.json"] = "Delete the file, start again, and set the tokens again"
    register(client, "web")
    for name, words in advice.items():
        zero(stop(client).data / name)
        assert words in client.start().refusal()
        (client.data / name).unlink()
        client.start().serves()
        if name.startswith("local"):
            register(client, "web")
        elif name.startswith("acl"):
            client.cli(*set_token)
        offers(client, "web")
        node_id = (client.data / "node-id").read_text().strip()
        eventually(lambda: server.api.get("/v1/catalog/node/client").json()["Node"]["ID"] == node_id, SOON_S, name)  # noqa: B023
    cluster.has_data(server, client)


def test_servers_recover_from_a_corrupt_promise_and_a_corrupt_log(cluster):
    servers = first, second, third = [cluster.server, cluster.site.machine("second"), cluster.site.machine("third")]
    flags = (cluster.bootstrap[0], "-bootstrap-expect=3", *(f"-retry-join={each.host}" for each in servers))
    promise = third.data / "consensus" / "bootstrap-promise"

    for server in (second, third):  # too few for a bootstrap
        eventually((server.start(*flags).data / "consensus" / "journal").exists, SOON_S)
    third.kill()
    promise.write_bytes(bytes(10))
    assert "never had a leader, move the directory" in third.start().refusal()
    second.kill()
    for server in (second, third):
        move_away(server.data / "consensus")
    for server in servers:
        server.start(*flags)
    first.serves().cli("kv", "put", "kept", cluster.value)

    zero(stop(third.serves()).data / "consensus" / "bootstrap-promise")
    assert "has been a member of its cluster, delete the file" in third.start().refusal()
    promise.unlink()
    cluster.has_data(third.start())

    zero(stop(third).data / "consensus" / "log.mdb")
    move_away(*re.findall(r"Move the directory (\S+) away. If other servers have the Raft log, start this one", third.start().refusal()))
    third.start(*cluster.joining(as_server=True))
    cluster.has_data(*servers)
    eventually(lambda: first.api.get("/v1/operator/autopilot/health").json()["FailureTolerance"] == 1, SOON_S)


@NOT_SECURE
def test_a_server_with_auto_encrypt_replaces_its_corrupt_client_ca(cluster):
    pki = Pki(cluster.site.directory / "pki")
    cluster.site.flags.append(f'-hcl=ca_file = "{pki.ca_file}" verify_outgoing = true verify_server_hostname = true')
    server = cluster.start(pki.block(more="verify_incoming = true"), "-hcl=auto_encrypt { allow_tls = true }")
    client = cluster.add("client", "-hcl=auto_encrypt { tls = true }")
    zero(stop(server).data / "admission" / "authority-key.pem")
    move_away(*re.findall(r"move the directory (\S+) away, and start again", server.start().refusal()))
    cluster.has_data(server.start(), client)


def test_an_incomplete_admin_env_is_moved_away(secure):
    server = secure.start()
    file = stop(server).data / "admin.env"
    file.write_text(f"export CONSUL_HTTP_TOKEN={secure.site.token}")
    logs(server.start(), "or move the file away")
    move_away(file)
    secure.has_data(stop(server.serves()).start())
    assert "management token file is empty" not in server.process.output


def test_commands_keep_the_secrets_of_another_cluster_and_use_an_empty_directory(secure):
    server, other, empty = secure.start(), secure.site.directory / "other", secure.site.directory / "empty"
    assert "choose an empty directory" in server.run("init", str(secure.secrets)).stderr
    server.cli("init", str(other))
    before = {file: file.read_bytes() for file in other.iterdir()}
    assert "choose an empty directory" in server.run("secrets", "export", str(other)).stderr
    server.cli("secrets", "export", str(empty))
    secure.has_data(secure.site.machine("second").start(f"-init-from={empty}/cluster.json"))
    assert {file: file.read_bytes() for file in other.iterdir()} == before


def test_a_rotation_starts_again_without_its_progress_file(secure):
    server, file = secure.start(), secure.secrets / STATE_FILE
    command = ("rotate", "all", "-keep=server", "-yes", str(secure.secrets))
    interrupted = plan(server.api.get("/v1/operator/secrets/holders").json(), set(), {"server"}, None)
    file.write_text(json.dumps(asdict(interrupted)))
    assert f"If a secret has leaked since, delete {file}, and run the command again" in server.run(*command[:-2], command[-1]).stdout
    zero(file)
    assert f"{file} is corrupt: delete it, and repeat the command" in server.run(*command).stderr

    file.unlink()
    server.cli(*command)
    secure.site.token = token_in(secure.secrets)
    secure.has_data(server)


def test_the_processes_of_a_server_get_a_node_key_and_a_directory_each(secure):
    server, split = secure.start(), SecureSplit(secure.site, "split")
    join = (secure.bootstrap[0], f"-retry-join={server.host}")
    split.flags = join
    split.start_on(split.consensus)
    logs(split.consensus, "start each process of the server with that key as -node-key-file, in an empty directory")
    split.consensus.kill()
    use_new_directory(split.consensus)
    split.start(*join)
    eventually(lambda: server.voters() == {"server", "split"}, SOON_S)
    secure.has_data(split.front)


@NOT_SECURE
def test_a_migrated_server_keeps_its_data_whichever_way_the_operator_decides(cluster):
    server = cluster.server
    shutil.copytree(OF_CONSUL, server.data)
    own, journal = server.data / "rostra-data", server.data / "serf" / "local.snapshot"
    for secret in (*server.data.glob("serf/*.keyring"), server.data / "acl-tokens.json"):
        secret.unlink()
    journal.write_text("")  # no peers to contact
    for name in ("services", "checks"):  # nor targets of checks
        shutil.rmtree(server.data / name)
    zero(server.data / "node-id")
    assert "remove the file to become a new node" in server.start(*cluster.bootstrap).refusal()
    (server.data / "node-id").unlink()
    stop(cluster.start())

    journal.write_text("clock: 7\n")  # Consul has run again
    assert f"To migrate from Consul again, move {own} away" in server.start().refusal()
    aside = own.rename(cluster.site.directory / "aside")
    stop(server.start().serves())
    move_away(own)
    aside.rename(own)

    assert f"To continue with rostra's data, remove {journal.parent}" in server.start().refusal()
    shutil.rmtree(journal.parent)
    cluster.has_data(server.start())


def test_dev_services_start_without_the_directory_that_others_could_write(tmp_path):
    with dev_services(tmp_path) as services:
        services.bring_back("gossip")
        services.kill()
        (directory,) = services.data.iterdir()
        directory.chmod(0o777)
        assert services.start_one("catalog").wait() == 1
        assert "must be owned by this user and inaccessible to others: remove it" in services.output
        shutil.rmtree(directory)
        services.start()
        services.cli("kv", "put", "key", "value")
