"""``rostra secrets export`` and ``rostra rotate all``, in a cluster of real processes."""

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

pytestmark = pytest.mark.ci


def test_a_stolen_server_is_shut_out_and_the_new_files_admit_its_replacement(tmp_path: Path) -> None:
    with site_in(tmp_path) as site:
        directory = tmp_path / "secrets"

        def token() -> str:
            return re.findall("TOKEN=(.*)", (directory / "admin.env").read_text())[0]

        first, stolen = site.machine("first"), site.machine("stolen")
        first.cli("init", f"-servers={first.host}:{site.admission_port}", str(directory))
        site.token = leaked = token()
        shutil.copytree(directory, tmp_path / "old")
        first.start(f"-init-from={tmp_path}/secrets/cluster.json", "-bootstrap-expect=1").serves()
        stolen.start(f"-init-from={tmp_path}/old/cluster.json").serves()
        first.cli("secrets", "export", str(directory))
        assert len(first.api.get("/v1/acl/invitations").json()) == 2
        assert (directory / "invite").read_text() == (tmp_path / "old" / "invite").read_text()
        first.cli("init", str(tmp_path / "other"))
        assert "another cluster" in first.run("secrets", "export", str(tmp_path / "other")).stderr
        said = first.api.get("/v1/operator/secrets/holders").text
        assert ("invitation for servers" in said, leaked in said) == (True, False)
        assert "Without a terminal" in first.run("rotate", "all", "-stolen=stolen", str(directory)).stderr
        first.invite(TTL="never")
        policy = first.api.put("/v1/acl/policy", {"Name": "keys", "Rules": 'keyring = "read"'}).json()
        strong = first.api.put("/v1/acl/token", {"Policies": [{"ID": policy["ID"]}]}).json()["AccessorID"]
        ordinary = first.api.put("/v1/acl/token", {"ServiceIdentities": [{"ServiceName": "web"}]}).json()["AccessorID"]
        first.api.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"ID": policy["ID"]}]}).raise_for_status()

        said = first.cli("rotate", "all", "-stolen=stolen", "-keep=first", "-yes", str(directory))

        assert ("The newest backup contains the current" in said, said.count("Changing the")) == (True, 4), said
        assert first.api.get("/v1/acl/nodes").status_code == 403, "the old token is refused"
        site.token = token()
        first.serves()
        tokens = first.api.get("/v1/acl/tokens").text
        assert (site.token == leaked, strong in tokens, ordinary in tokens, policy["ID"] in tokens) == (False, False, True, False)
        assert [each["Node"] for each in first.api.get("/v1/acl/nodes").json()] == ["first"]
        new, old = (json.loads((tmp_path / each / "cluster.json").read_text())["Heritage"] for each in ("secrets", "old"))
        assert all(new[field] != old[field] for field in ("AuthorityKey", "GossipKeys", "SealTo"))
        assert json.loads((stolen.data / "admission" / "secrets.json").read_text())["AuthorityKey"] == old["AuthorityKey"]
        assert {each.stat().st_mode & 0o777 for each in directory.iterdir()} == {0o600}
        stolen.kill()
        again = site.machine("again").start(f"-init-from={tmp_path}/old/cluster.json")
        site.machine("second").start(f"-init-from={tmp_path}/secrets/cluster.json").serves()
        assert "was revoked" in again.refusal()
        eventually(lambda: len(first.api.get("/v1/acl/invitations").json()) == 2, SOON_S)
