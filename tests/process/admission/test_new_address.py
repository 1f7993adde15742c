"""After the loss of all servers, a server begins from a backup at an address that no client knows."""

import json
from pathlib import Path

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually


def test_a_client_that_missed_new_secrets_returns_as_the_error_of_join_says(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        old, file, invite = site.first("old"), str(tmp_path / "last.snap"), tmp_path / "invite"
        invite.write_text(old.invite())
        client = site.machine("client").start(f"-invite-file={invite}").serves()
        client.cli("leave")
        client.processes[-1].wait(SOON_S)
        for secret in ("gossip-key", "authority"):
            old.cli("rotate", secret)
        invite.write_text(old.invite())
        for session in ({"Name": "bound"}, {"Name": "unbound", "NodeChecks": []}):
            old.api.put("/v1/session/create", session).raise_for_status()
        old.cli("snapshot", "save", file)
        old.cli("secrets", "export", str(tmp_path / "secrets"))
        old.destroy()

        new = site.machine("new").start(f"-init-from={file}").serves()
        assert f"No server has the address {old.host}:" in new.cli("secrets", "export", str(tmp_path / "secrets"))
        assert json.loads((tmp_path / "secrets" / "cluster.json").read_text())["Servers"] == [f"{new.host}:{site.admission_port}"]
        site.machine("later").start(f"-invite-file={tmp_path}/secrets/invite").serves()
        assert [each["Name"] for each in new.api.get("/v1/session/list").json()] == ["unbound"]
        client.start()

        def refusal() -> str:
            errors = new.run("join", client.host).stderr
            return errors if "wrong_key" in errors else ""

        assert "restart the client with -retry-join=ADDRESS" in eventually(refusal, SOON_S)
        client.kill()
        client.start(f"-invite-file={invite}", f"-retry-join={new.host}").serves()
        assert "of another cluster" not in client.processes[-1].output
        assert "outdated or belongs to another cluster" not in client.processes[-1].output
