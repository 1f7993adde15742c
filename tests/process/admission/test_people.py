"""People reach a secure cluster over HTTPS, and a client runs as one process for each role."""

import re
import shutil
import socket
import ssl
import subprocess
import sys
from pathlib import Path

import grpc

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Site, site_in
from tests.support.ports import free_port
from tests.support.waiting import eventually

from .granted import secure_cluster

OF_A_CLIENT = ("gateway", "dns", "local", "gossip")


def on_laptop(site: Site, file: str, command: str) -> subprocess.CompletedProcess[str]:
    """The shell has settings for another cluster."""
    environment = site.program.environment_in(site.directory / "a laptop") | {
        "CONSUL_HTTP_TOKEN_FILE": "/none",
        "CONSUL_TLS_SERVER_NAME": "x",
    }
    environment["PATH"] = f"{Path(sys.executable).parent}:{environment['PATH']}"
    script = f"( . {site.directory}/work/{file}; {command} )"
    return subprocess.run(["bash", "-c", script], env=environment, capture_output=True, text=True, timeout=SOON_S, check=False)


def shown_by(host: str, port: int, authorities: str) -> bytes | None:
    context = ssl.create_default_context(cadata=authorities)
    context.set_alpn_protocols(["h2", "http/1.1", "dot"])
    with socket.create_connection((host, port), SOON_S) as plain, context.wrap_socket(plain, server_hostname=host) as secure:
        return secure.getpeercert(binary_form=True)


def test_one_file_gives_a_person_access_until_it_is_undone(tmp_path: Path) -> None:
    https = free_port()
    with site_in(tmp_path) as site:
        server = site.first("one", f"-https-port={https}", "-ui")
        granted = server.cli("grant", "alice")
        assert f"https://{server.host}:{https}/ui/" in granted
        assert (tmp_path / "work" / "alice.env").stat().st_mode & 0o777 == 0o600
        python = "from rostra.client.sync import Client; print(Client().health.choose('consul').address)"
        commands = ["rostra members", f'python -c "{python}"']
        if shutil.which("consul"):
            commands.append("consul catalog nodes")
        for command in commands:
            done = on_laptop(site, "alice.env", command)
            assert server.host in done.stdout, done.stderr

        reader = f"-token={re.findall('TOKEN=(.*)', (tmp_path / 'work' / 'alice.env').read_text())[0]}"
        assert "lacks permission to read this" not in server.run("status", reader).stdout
        for line in ("keyring {} -list", "kv get {} serves", "acl token list {}", "snapshot save {} file", "leave {}"):
            assert "denied" in server.run(*line.format(reader).split()).stderr, line
        server.cli(*re.findall("To undo: +rostra (.*)", granted)[0].split())
        assert "ACL not found" in on_laptop(site, "alice.env", "rostra members").stderr

        # The certificate lacks this spelling of the address, as it lacks the name of a load balancer.
        alias = f"127.0.{int(server.host.split('.')[2]) * 256 + int(server.host.split('.')[3])}"
        assert "UTC" in server.cli("grant", "bob", "-admin", "-ttl=1h", f"-addr={alias}:{https}")
        assert on_laptop(site, "bob.env", "rostra kv put a b").returncode == 0

        first = server.api.get("/v1/connect/ca/roots").json()["ActiveRootID"]
        server.cli("rotate", "authority")
        eventually(lambda: [each["ID"] == first for each in server.api.get("/v1/connect/ca/roots").json()["Roots"]] == [False], SOON_S)
        assert on_laptop(site, "bob.env", "rostra kv get a").stdout == "b\n"

        old = site.token
        server.cli("rotate", "token", f"-file={server.data}/admin.env")
        site.token = server.admin_token
        server.serves()
        assert "ACL not found" in server.run("members", f"-token={old}").stderr


def test_a_granted_file_names_all_servers_and_outlasts_one(tmp_path: Path) -> None:
    https = free_port()
    with secure_cluster(tmp_path, f"-https-port={https}", servers=3) as cluster:
        site, first = cluster.site, cluster.servers[0]
        site.wait_for_leader()
        first.sees(**{each.name: "alive" for each in cluster.servers})
        first.cli("grant", "alice", "-admin")
        application = cluster.grant("spring", "-for=shop").file.name
        urls = {f"https://{each.host}:{https}" for each in cluster.servers}
        assert set(on_laptop(site, "alice.env", "printf $CONSUL_HTTP_ADDRS").stdout.split(",")) == urls
        assert set(on_laptop(site, application, "printf $CONSUL_HTTP_ADDRS").stdout.split(",")[1:]) == urls

        for fault in (first.pause, first.kill):
            fault()
            eventually(lambda: on_laptop(site, "alice.env", "rostra kv put config/shop/a b").returncode == 0, SOON_S)
        assert f"Warning: https://{first.host}:{https}: connection refused. Using" in on_laptop(site, "alice.env", "rostra status").stderr
        assert "no other address" in on_laptop(site, "alice.env", "rostra leave").stderr
        cluster.client.kill()
        assert on_laptop(site, application, "rostra kv get config/shop/a").stdout == "b\n"


def test_an_invited_client_in_four_processes_offers_tls_and_follows_its_renewals(tmp_path: Path) -> None:
    https, dns_tls = free_port(), free_port()
    with site_in(tmp_path, '-hcl=certificate_lifetime = "12s"') as site:
        server = site.first("one")
        flags = (f"-https-port={https}", f"-dns-tls-port={dns_tls}", "-hcl=tls { grpc { use_auto_cert = true } }")
        client = site.machine("apart").start(f"-invite={server.invite()}", *flags, roles=OF_A_CLIENT).serves()
        client.api.act_for("")
        authority = client.api.get("/v1/connect/ca/roots?pem=true").text
        assert authority == (server.data / "admission" / "authority.pem").read_text()
        first = {
            port: eventually(lambda port=port: shown_by(client.host, port, authority), SOON_S) for port in (https, dns_tls, site.ports.grpc)
        }
        eventually(lambda: all(shown_by(client.host, port, authority) != first[port] for port in first), SOON_S)


def test_a_client_by_hand_in_four_processes_finds_the_servers(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        server = site.machine("one").start("-server", "-bootstrap")
        client = site.machine("apart").start(f"-retry-join={server.host}", roles=OF_A_CLIENT).serves()
        with grpc.insecure_channel(f"{client.host}:{site.ports.grpc}") as channel:
            assert b"apart" in channel.unary_unary("/rostra.v1.CatalogService/ListNodes")(b"", timeout=SOON_S)
        assert "All roles are running, in 4 processes" in eventually(
            lambda: "All roles are running" in (out := client.run("status").stdout) and out, SOON_S
        )
        assert client.api.get("/v1/agent/connect/ca/roots").status_code == 501
