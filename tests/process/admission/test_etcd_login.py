"""The steps that ``rostra rotate all`` demands on etcd end a watch that was opened with the servers' former login."""

import re
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.etcd import Etcd, Files, started
from tests.process.harness.machines import site_in
from tests.process.harness.program import Program
from tests.process.harness.running import Running
from tests.process.tls.pki import Pki
from tests.support.waiting import eventually

from .etcd_secrets import init

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(600)]

OLD_NAME, NEW_NAME = "client.dc1.consul", "client.dc2.consul"
"""The common names of two certificates, which etcd takes for users."""


@pytest.mark.parametrize("login", ["password", "certificate"])
def test_a_watch_that_was_left_open_gets_no_new_secret(tmp_path: Path, login: str) -> None:
    pki, password = Pki(tmp_path / "pki"), tmp_path / "password"
    files = Files(pki.ca_file, *pki.make("server", "-additional-ipaddress=127.39.0.1"))
    old, new = pki.make("client"), pki.make("client", "-dc=dc2")
    own = (tmp_path / "cert.pem", tmp_path / "key.pem")

    def give(certificate: tuple[Path, Path], text: str) -> None:
        password.write_text(text)
        for source, file in zip(certificate, own, strict=True):
            file.write_bytes(source.read_bytes())

    with ExitStack() as stack:
        etcd = stack.enter_context(started(Etcd(tmp_path, 1, files=files)))
        (member,), has_password = etcd.members, login == "password"
        user = "rostra" if has_password else OLD_NAME
        etcd.switch_auth_on("/rostra/", user, "old")
        give(old, "old")
        by_password = f'user = "rostra" password_file = "{password}"' if has_password else ""
        settings = f'-hcl=etcd {{ ca_file = "{files.ca}" cert_file = "{own[0]}" key_file = "{own[1]}" {by_password} }}'
        site = stack.enter_context(site_in(tmp_path, "-consensus-engine=etcd", f"-etcd-endpoint={member.client}", settings))
        secrets = init(site, "secrets")
        server = site.machine("s1").start(f"-init-from={secrets}/cluster.json").serves()
        stolen = [f"--cacert={files.ca}", f"--cert={old[0]}", f"--key={old[1]}", *(["--user=rostra:old"] if has_password else [])]
        watch = Running(Program(["etcdctl"]), tmp_path, [f"--endpoints={member.url}", *stolen, "watch", "--prefix", "/rostra/"])
        stack.callback(watch.kill)
        eventually(lambda: server.api.put("/v1/kv/seen-by-the-watch") and "seen-by-the-watch" in watch.output, SOON_S)
        rotate = ("rotate", "all", "-keep=s1", "-yes")
        refused = server.run(*rotate, str(secrets))
        assert (refused.returncode, "Restart each etcd member" in refused.stderr) == (1, True)

        if has_password:
            give(old, "new")
            etcd.ctl("user", "passwd", user, "--interactive=false", stdin="new\n")
            server.cli("reload")
        else:
            give(new, "")
            etcd.ctl("user", "add", NEW_NAME, "--no-password")
            etcd.ctl("user", "grant-role", NEW_NAME, user)
            server.cli("reload")
            etcd.ctl("user", "delete", user)
        member.kill()
        etcd.start()
        server.serves().cli(*rotate, "-etcd-login-revoked", str(secrets))

        site.token = re.findall("TOKEN=(.*)", (secrets / "admin.env").read_text())[0]
        server.serves()
        eventually(lambda: site.token in watch.output or not watch.is_running, SOON_S, "etcd refuses to continue the watch")
        watch.kill()
        assert (site.token in watch.output, "PRIVATE KEY" in watch.output) == (False, False)
