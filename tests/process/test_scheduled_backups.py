"""Scheduled backups to S3, which is moto on loopback. ``admission/test_life.py`` restores a lost cluster from a directory."""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from rostra.catalog.backup.destinations import BucketDestination
from tests.process.gossip.aws import KEY_ID, NO_METADATA, REGION, SECRET, client_of, endpoint  # noqa: F401 (a fixture)
from tests.process.harness.deployment import durable_agent, six_processes
from tests.support.waiting import eventually

pytestmark = pytest.mark.process

SOON_S = 60.0


@pytest.fixture
def variables(endpoint: str) -> dict[str, str]:  # noqa: F811
    keys = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
    return {**NO_METADATA, **keys, "AWS_ENDPOINT_URL": endpoint, "AWS_DEFAULT_REGION": REGION}


def with_bucket(variables: dict[str, str], name: str):
    s3 = client_of(variables["AWS_ENDPOINT_URL"], "s3")
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": REGION})
    return s3


def test_backups_begin_when_the_bucket_exists_and_the_status_reports_it(variables: dict[str, str], tmp_path: Path) -> None:
    node = six_processes(tmp_path, "-backup-to=s3://safe/east", '-hcl=backup { interval = "2s" keep = 2 }', "-log-level=debug")
    node.program = replace(node.program, environment={**node.program.environment, **variables})

    def verdict() -> str:
        (found,) = (each for each in node.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == "backups")
        return f"{found['state']}: {found['text']}"

    def keys() -> set[str]:
        return {each["Key"] for each in s3.list_objects_v2(Bucket="safe")["Contents"]} - {"east/mine.snap"}

    try:
        node.start()
        eventually(lambda: verdict().startswith("critical: No backup has been reported"), SOON_S)
        eventually(lambda: "NoSuchBucket" in node.output, SOON_S)
        s3 = with_bucket(variables, "safe")
        s3.put_object(Bucket="safe", Key="east/mine.snap", Body=b"mine")
        first = eventually(keys, SOON_S)
        eventually(lambda: verdict().startswith("passing: The last backup is"), SOON_S)
        eventually(lambda: len(now := keys()) == 2 and not now & first, SOON_S)

        node.running["catalog"].kill()
        assert [secret for secret in (KEY_ID, SECRET) if secret in node.output] == []
        node.commands = {**node.commands, "catalog": [*node.commands["catalog"], "-backup-to="]}
        node.start()
        eventually(lambda: verdict().startswith("passing: Disabled"), SOON_S)
        assert s3.get_object(Bucket="safe", Key="east/mine.snap")["Body"].read() == b"mine"
        (tmp_path / "file").write_bytes(s3.get_object(Bucket="safe", Key=min(keys()))["Body"].read())
        assert "Restored" in node.cli("snapshot", "restore", str(tmp_path / "file"))
    finally:
        node.stop()


def test_after_each_total_loss_the_command_asks_and_the_restored_cluster_continues(tmp_path: Path) -> None:
    destination, cluster = tmp_path / "place", ""
    for life in range(3):
        (directory := tmp_path / str(life)).mkdir()
        node = durable_agent(directory, f"-backup-to={destination}")
        try:
            node.start()
            eventually(
                lambda life=life: len({each.name[:12] for each in destination.glob("*.snap")} - {"by-hand.snap"}) == life + 1, SOON_S
            )
            if life:
                refusal = node.program.run(directory, "snapshot", "inspect", str(destination))
                assert (refusal.returncode, "2 unrelated clusters" in refusal.stderr) == (1, True), refusal.stderr
                (lost,) = (line.split()[-1] for line in refusal.stderr.splitlines() if f"cluster {cluster[:8]}" in line)
                node.cli("snapshot", "restore", lost)
            assert node.api.put(f"/v1/kv/{life}", "value").is_success
            node.cli("snapshot", "save", str(destination / "by-hand.snap"))
            cluster = json.loads(node.cli("snapshot", "inspect", "-format=json", str(destination)))["Meta"]["Cluster"]
            node.cli("snapshot", "restore", str(destination))
            assert node.api.get("/v1/kv/?keys").json() == [str(each) for each in range(life + 1)]
        finally:
            node.stop()


def test_an_empty_cluster_in_a_bucket_is_critical_until_its_note_is_deleted(variables: dict[str, str], tmp_path: Path) -> None:
    s3, lost = with_bucket(variables, "past"), "dc1-0badc0de-old-20260101T000000Z.snap.age"
    s3.put_object(Bucket="past", Key=f"east/{lost}", Body=b"sealed")
    node = six_processes(tmp_path, "-backup-to=s3://past/east")
    node.program = replace(node.program, environment={**node.program.environment, **variables})

    def verdict(subject: str) -> dict[str, str]:
        return next(each for each in node.api.get("/v1/console/status").json()["verdicts"] if each["subject"] == subject)

    try:
        node.start()
        eventually(lambda: verdict("backups")["state"] == "passing" and verdict("identity")["state"] == "critical", SOON_S)
        assert lost in verdict("identity")["text"]
        s3.delete_object(Bucket="past", Key="east/" + re.findall(r"The marker file is (\S+)\.", verdict("identity")["text"])[0])
        eventually(lambda: verdict("identity")["state"] == "passing", SOON_S)
    finally:
        node.stop()


def test_an_object_that_comes_back_changed_is_removed(variables: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    s3, bucket = with_bucket(variables, "unsafe"), BucketDestination("unsafe", "")
    assert bucket.files("a") == []
    monkeypatch.setattr(bucket._client, "put_object", lambda **_: s3.put_object(Bucket="unsafe", Key="a", Body=b"other"))
    with bucket.draft("a") as draft, pytest.raises(OSError, match="differs"):
        bucket.publish(draft, "a")
    assert bucket.files("a") == []
