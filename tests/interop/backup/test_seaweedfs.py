"""Sealed backups in a real S3, which is SeaweedFS on loopback. ``./install`` puts it into /opt."""

import gc
import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import httpx
import pytest

from rostra.catalog.backup.destinations import BucketDestination
from rostra.common.backup.archive import ArchiveWriter, Meta
from rostra.common.backup.destinations import START_BYTES, Bucket
from rostra.common.backup.seal import new_key, seal
from rostra.common.backup.sources import open_backup
from rostra.errors import BadRequest
from tests.process.harness.deployment import durable_agent
from tests.process.harness.program import prepared_rostra
from tests.support.ports import free_port
from tests.support.waiting import eventually

WEED = Path(os.environ.get("ROSTRA_SEAWEEDFS", "/opt/rostra-seaweedfs"), "bin", "weed")
SOON_S = 90.0
KEYS = {"admin": ["Admin", "Read", "List", "Write"], "server": ["Read", "List", "Write"], "reader": ["Read"]}

pytestmark = [pytest.mark.process, pytest.mark.skipif(not WEED.exists(), reason="needs SeaweedFS from tests/interop/backup/install")]


@pytest.fixture(scope="module")
def endpoint(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    directory = tmp_path_factory.mktemp("weed")
    users = [{"name": name, "credentials": [{"accessKey": name, "secretKey": "secret"}], "actions": may} for name, may in KEYS.items()]
    (directory / "s3.json").write_text(json.dumps({"identities": users}))
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    flags = [f"-{name}={port}" for name, port in ports.items()]
    flags += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.ip.bind=127.0.0.1", "-s3.port.iceberg=0", "-master.telemetry=false"]
    flags += ["-dir=.", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-volume.minFreeSpace=0", "-volume.max=50"]
    with (directory / "log").open("w") as log:
        weed = subprocess.Popen([WEED, "server", "-s3", "-s3.config=s3.json", *flags], cwd=directory, stdout=log, stderr=log)
    try:
        url = f"http://127.0.0.1:{ports['s3.port']}"
        eventually(lambda: httpx.get(url).status_code == 403, SOON_S)
        yield url
    finally:
        weed.kill()
        weed.wait()


@pytest.fixture
def variables(endpoint: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Those of the user ``server``, whose keys are in a file."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    found = {"AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": endpoint, "AWS_REGION": "eu-south-2"}
    found |= {"AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "credentials"), "AWS_CONFIG_FILE": str(tmp_path / "config")}
    for name, value in found.items():
        monkeypatch.setenv(name, value)
    use_keys(tmp_path, "server")
    return found


def use_keys(directory: Path, user: str) -> None:
    (directory / "credentials").write_text(f"[default]\naws_access_key_id = {user}\naws_secret_access_key = secret\n")


def with_bucket(name: str):
    """A client of the user ``admin``."""
    from botocore.session import Session

    s3 = Session().create_client("s3", "us-east-1", aws_access_key_id="admin", aws_secret_access_key="secret")
    s3.create_bucket(Bucket=name)
    return s3


def test_backups_go_on_while_deleting_is_denied_and_commands_read_them(variables: dict[str, str], tmp_path: Path) -> None:
    s3 = with_bucket("safe")
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::safe/*"}
    s3.put_bucket_policy(Bucket="safe", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    key = tmp_path / "backup.key"
    recipient = prepared_rostra().run(tmp_path, "snapshot", "keygen", str(key)).stdout.strip()
    node = durable_agent(tmp_path, "-backup-to=s3://safe/east", f'-hcl=backup {{ interval = "2s" keep = 1 seal_to = "{recipient}" }}')
    node.program = replace(node.program, environment={**node.program.environment, **variables})

    def verdict() -> str:
        (found,) = (each for each in node.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "backups")
        return f"{found['state']}: {found['text']}"

    def count() -> int:
        return len(s3.list_objects_v2(Bucket="safe").get("Contents", ()))

    try:
        node.start()
        eventually(lambda: node.api.put("/v1/kv/k", "saved").is_success, SOON_S)
        before = count()
        eventually(lambda: count() >= max(before + 2, 3), SOON_S)
        eventually(lambda: verdict().startswith("warning") and "Old backups cannot be deleted" in verdict(), SOON_S)
        eventually(lambda: "AccessDenied" in node.output, SOON_S)
        listed = json.loads(node.cli("snapshot", "list", "-format=json", "s3://safe/east"))
        assert [each["Sealed"] for each in listed[:3]] == [True] * 3
        assert "Sealed" in node.cli("snapshot", "inspect", f"-key-file={key}", listed[0]["File"])
        assert "keys" in node.cli("snapshot", "inspect", f"-key-file={key}", "s3://safe/east")
        node.program = replace(node.program, environment={**node.program.environment, "ROSTRA_BACKUP_KEY_FILE": str(key)})
        newest = json.loads(node.cli("snapshot", "list", "-format=json", "s3://safe/east/"))[-1]["File"]
        assert node.api.put("/v1/kv/k", "later").is_success
        assert "Restored" in node.cli("snapshot", "restore", newest)
        assert node.api.get("/v1/kv/k?raw").json() == "saved"

        s3.delete_bucket_policy(Bucket="safe")
        eventually(lambda: count() == 1 and verdict().startswith("passing"), SOON_S)
    finally:
        node.stop()


def test_a_prefix_stands_for_its_newest_file_and_an_object_needs_no_list(variables: dict[str, str], tmp_path: Path) -> None:
    s3, (key, recipient), state = with_bucket("mixed"), new_key(), os.urandom(3 * START_BYTES)
    (tmp_path / "key").write_text(key)
    files = {}
    for name, index in (("nightly.gz", 9), ("copied-later.snap", 5), ("dc1-aaaaaaaa-s1-20260101T000000Z.snap.age", 7)):
        meta = Meta(id="1", cluster="aaaaaaaa-1", datacenter="dc1", index=index, term=1, time="2026-01-01T00:00:00Z", software="rostra")
        files[name] = b"".join(ArchiveWriter(meta).consul_file([state], len(state)))
        s3.put_object(Bucket="mixed", Key=f"east/{name}", Body=b"".join(seal([files[name]], recipient)))

    def read(source: str) -> tuple[str, bytes]:
        with open_backup(source, str(tmp_path / "key")) as (name, parts):
            return name, b"".join(parts)

    newest = "s3://mixed/east/nightly.gz"
    assert read("s3://mixed/east") == (newest, files["nightly.gz"])
    use_keys(tmp_path, "reader")
    assert read(newest) == (newest, files["nightly.gz"])
    with pytest.raises(BadRequest, match=r"AccessDenied.*ListObjects"):
        read("s3://mixed/east/")


def test_a_put_over_https_is_plain(variables: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Only over HTTPS does botocore choose aws-chunked. The request is inspected before it is sent."""
    monkeypatch.setenv("AWS_ENDPOINT_URL", variables["AWS_ENDPOINT_URL"].replace("http:", "https:"))
    bucket, sent = BucketDestination("plain", ""), {}

    def inspect_request(request, **_):
        sent.update({name.lower(): value for name, value in request.headers.items()})
        raise InterruptedError

    bucket._connect().meta.events.register("before-send.s3.PutObject", inspect_request)
    with bucket.draft("") as draft, pytest.raises(InterruptedError):  # noqa: PT012 (the draft is the body)
        draft.write(b"abc")
        bucket.publish(draft, "name")
    assert (int(sent["content-length"]), sent["content-md5"]) == (3, b"kAFQmDzST7DWlj99KOF/cg==")
    assert not [name for name in sent if "checksum" in name or "trailer" in name or "encoding" in name]


def test_attempts_keep_no_memory_and_find_changed_keys(variables: dict[str, str], tmp_path: Path) -> None:
    """An agent may go for hours without collecting cycles."""
    with_bucket("level")
    bucket = Bucket("level", "")
    assert bucket.files() == []
    assert bucket._client.meta.region_name == "eu-south-2"
    gc.collect()
    gc.disable()
    try:
        for _ in range(10):
            bucket.files()
        assert gc.collect() < 1000
    finally:
        gc.enable()
    use_keys(tmp_path, "unknown")
    with pytest.raises(Exception, match="InvalidAccessKeyId"):
        bucket.files()
    use_keys(tmp_path, "server")
    assert bucket.files() == []
