"""Advice for a machine that is a copy, was removed, or belongs to another cluster."""

import re
import signal

import pytest

from tests.process.admission.secrets import init, token_in
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import FIVE
from tests.support.waiting import eventually

from .cluster import advises, copy_directory, logs, move_away, offers, register, stop, use_new_directory

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]


def test_a_copy_of_a_client_becomes_a_node_of_its_own(cluster):
    server = cluster.start()
    original, copy = cluster.add("web"), cluster.site.machine("web")
    register(original, "first")
    copy_directory(original, copy)
    copy.start(*original.flags)
    for machine in (server, copy):
        advises(
            machine,
            "identity",
            "If its data directory is a copy, keep the copy, and start that machine as a new node with a new data directory",
        )

    stop(copy)
    use_new_directory(copy)
    copy.name = "web-2"
    register(copy.start(*cluster.joining()).serves(), "second")
    offers(original, "first")
    offers(copy, "second")
    cluster.has_data(server, original, copy)


def test_a_copy_of_a_server_joins_with_an_empty_directory(cluster):
    server, copy = cluster.start(), cluster.site.machine("copy")
    original = cluster.add("original", as_server=True)
    copy_directory(original, copy)
    if cluster.is_secure:  # it must keep the name in its credentials, so gossip reports it first
        copy.name = original.name
        copy.start(*original.flags)
        advises(server, "identity", "start that machine as a new node with a new data directory")
        copy.kill()
    else:
        copy.start(*original.flags).refusal()
        assert "A new server must start with an empty directory" in copy.output

    use_new_directory(copy)
    copy.name = "copy"
    copy.start(*cluster.joining(as_server=True))
    eventually(lambda: server.voters() == {"server", "original", "copy"}, SOON_S)
    cluster.has_data(server, original, copy)


def test_a_stray_server_joins_and_its_own_data_survives(cluster):
    server, stray = cluster.start(), cluster.site.machine("stray")
    if cluster.is_secure:  # only a cluster from a backup has the same gossip key
        alone = (f"-init-from={cluster.save()}", f"-backup-key-file={cluster.secrets}/backup.key")
    else:
        alone = ("-server", "-bootstrap")
    stray.start(*alone).serves().cli("kv", "put", "stray", "only here")
    server.cli("join", stray.host)
    advises(server, "identity", "To join it to this cluster, start it with a new data directory and without -bootstrap")

    stop(stray)
    old = use_new_directory(stray)
    stray.start(*cluster.joining(as_server=True))
    eventually(lambda: server.voters() == {"server", "stray"}, SOON_S)
    cluster.has_data(server, stray)

    stray.kill()
    server.kill()
    stray.data = old
    assert stray.start(*alone).serves().cli("kv", "get", "stray").strip() == "only here"


@pytest.mark.parametrize("as_server", [False, True], ids=["client", "server"])
def test_a_removed_node_is_admitted_again_with_its_services(secure, as_server):
    server = secure.start()
    node = secure.add("node", as_server=as_server)
    register(node, "web")
    server.cli("node", "remove", "node")
    said = advises(node, "identity", "move the admission subdirectory out of its data directory")

    node.kill()
    move_away(node.data / "admission")
    if as_server:
        assert "on a server, also the consensus subdirectory" in said
        assert "already belongs to a cluster" in node.start(*secure.joining(as_server=True)).refusal()
        move_away(node.data / "consensus")
    offers(node.start(*secure.joining(as_server=as_server)).serves(), "web")
    eventually(lambda: ("node" in server.voters()) == as_server, SOON_S)
    secure.has_data(server, node)


def test_a_node_moves_to_another_cluster_and_its_old_directory_still_works(secure):
    site, server = secure.site, secure.start()
    node, other = secure.add("node"), site.machine("other")
    register(node, "web")
    stop(node)
    home, token = node.flags, site.token
    files = {
        name: init(site, name, f"-servers={other.host}:{site.admission_port}", *flags)
        for name, flags in (("west", ["-datacenter=west"]), ("same", []))
    }
    for flag, advice in (
        (f"-invite-file={files['west']}/invite", "use an empty data directory"),
        (f"-init-from={files['same']}/cluster.json", "use this cluster's file, or an empty data directory"),
        (secure.bootstrap[0], "use an empty directory for a server"),
    ):
        assert advice in node.start(flag).refusal()
    logs(node.start(f"-invite-file={files['same']}/invite"), "To move this node to another cluster, use an empty data directory")
    stop(node)

    old = use_new_directory(node)
    site.token = token_in(files["same"])
    other.start(f"-init-from={files['same']}/cluster.json", "-bootstrap-expect=1")
    stop(node.start().serves())

    site.token, node.data = token, old
    offers(node.start(*home).serves(), "web")
    stop(node)
    server.cli("node", "remove", "node")
    use_new_directory(node)
    use_new_directory(node)  # the first is that of the other cluster
    node.start(secure.bootstrap[0])
    eventually(lambda: server.voters() == {"server", "node"}, SOON_S)
    secure.has_data(server, node)


def test_a_server_of_an_open_cluster_joins_a_secure_one_and_its_own_data_survives(secure):
    server, node, alone = secure.start(), secure.site.machine("node"), ("-server", "-bootstrap")
    node.start(*alone).serves().cli("kv", "put", "open", "only here")
    assert "and was left as it is: use an empty directory" in stop(node).start(*secure.joining(as_server=True)).refusal()
    old = use_new_directory(node)
    secure.has_data(node.start(), server)

    node.kill()
    server.kill()
    node.data = old
    assert node.start(*alone).serves().cli("kv", "get", "open").strip() == "only here"


def test_a_server_that_started_from_an_outdated_file_joins_with_the_current_one(secure):
    server, late = secure.start(), secure.site.machine("late")
    for invitation in server.api.get("/v1/acl/invitations").json():
        server.cli("invite", "revoke", invitation["ID"])
    stop(server)
    logs(late.start(secure.bootstrap[0], "-bootstrap-expect=3"), "no existing cluster found")
    server.start()
    late.refusal()
    assert re.search("run rostra secrets export to write.*start this server with that file and an empty data directory", late.output)

    server.serves().cli("secrets", "export", str(secure.secrets))
    use_new_directory(late)
    late.start(f"-init-from={secure.secrets}/cluster.json")
    eventually(lambda: server.voters() == {"server", "late"}, SOON_S)
    secure.has_data(server, late)


def test_a_server_gets_a_node_key_and_then_another_one(secure):
    server = secure.start()
    node = secure.add("node", as_server=True)
    secure.add("third", as_server=True)
    for name, advice in (("first.key", "remove the node and use an empty directory"), ("second.key", "remove the node and use empty")):
        key = secure.site.directory / name
        key.write_text(server.cli("node", "key"))
        assert advice in stop(node).start(secure.bootstrap[0], f"-node-key-file={key}").refusal()
        eventually(lambda: server.cli("node", "remove", "node"), SOON_S)
        use_new_directory(node)
        node.start()
        eventually(lambda: server.voters() == {"server", "node", "third"}, SOON_S)
        secure.has_data(node)


def test_a_node_runs_without_local_and_gets_its_registrations_back_later(cluster):
    server = cluster.start()
    register(server, "web")
    offers(server, "web")
    server.stop(signal.SIGTERM).start(roles=FIVE)
    advises(server, "services", "stop gossip, and move roles.json and local* out of its data directory")

    eventually(lambda: server.cli("services", "deregister", "-node=server", "-id=web"), SOON_S)
    (gossip,) = (each for each in server.processes if each.arguments[0] == "gossip")
    gossip.send(signal.SIGTERM)
    gossip.wait(SOON_S)
    aside = cluster.site.directory / "aside"
    aside.mkdir()
    for path in (server.data / "roles.json", *server.data.glob("local*")):
        path.rename(aside / path.name)
    server.start(roles=["gossip"])
    eventually(lambda: "is well" in server.cli("status"), SOON_S)
    assert server.cli("kv", "get", "kept").strip() == cluster.value

    server.kill()
    (aside / "local").rename(server.data / "local")
    offers(server.start().serves(), "web")
