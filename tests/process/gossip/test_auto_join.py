"""Agents that find each other with ``exec=`` and ``provider=aws``. AWS is moto on loopback, and the instance metadata are switched off or
come from a server of the test."""

import threading
from contextlib import ExitStack
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import httpx
import pytest

from rostra.errors import Unavailable
from rostra.gossip.auto_join import aws
from tests.process.harness.deployment import HOST, Deployment, dev_agent
from tests.process.harness.http import PLAIN
from tests.support.ports import Ports, free_port
from tests.support.waiting import eventually

from .aws import KEY_ID, NO_METADATA, REGION, SECRET, client_of
from .aws import endpoint as endpoint

pytestmark = pytest.mark.process

SERVERS = {"tag_key": "role", "tag_value": "server", "access_key_id": KEY_ID, "secret_access_key": SECRET}


@pytest.fixture(scope="module")
def subnet(endpoint: str) -> str:
    """It has two running servers, a stopped one and a client, all at loopback addresses."""
    ec2 = client_of(endpoint, "ec2")
    network = ec2.create_vpc(CidrBlock="127.0.0.0/16")["Vpc"]["VpcId"]
    name = str(ec2.create_subnet(VpcId=network, CidrBlock="127.0.0.0/24")["Subnet"]["SubnetId"])
    for number, role in ((1, "server"), (5, "server"), (6, "client"), (7, "server")):
        tags = [{"ResourceType": "instance", "Tags": [{"Key": "role", "Value": role}]}]
        where = {"SubnetId": name, "PrivateIpAddress": f"127.0.0.{number}"}
        last = ec2.run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1, TagSpecifications=tags, **where)["Instances"][0]
    ec2.stop_instances(InstanceIds=[last["InstanceId"]])
    return name


@pytest.mark.usefixtures("subnet")
def test_the_region_comes_from_the_entry_or_the_instance(endpoint: str, monkeypatch: pytest.MonkeyPatch) -> None:
    pairs = {**SERVERS, "endpoint": endpoint}
    assert sorted(aws.addresses({**pairs, "region": REGION})) == ["127.0.0.1", "127.0.0.5"]
    assert list(aws.addresses({**pairs, "region": REGION, "addr_type": "public_v6"})) == []
    with pytest.raises(Unavailable, match="add region="):
        aws.addresses(pairs)

    class Metadata(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + (f"{REGION}a" if "availability-zone" in self.path else "token").encode())

        do_PUT = do_GET  # noqa: N815

    with HTTPServer((HOST, 0), Metadata) as metadata:
        threading.Thread(target=metadata.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"http://{HOST}:{metadata.server_port}/")
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "false")
        try:
            assert sorted(aws.addresses(pairs)) == ["127.0.0.1", "127.0.0.5"]
        finally:
            metadata.shutdown()


def test_tasks_of_ecs_are_found_by_their_tag(endpoint: str, subnet: str) -> None:
    ecs, ec2 = client_of(endpoint, "ecs"), client_of(endpoint, "ec2")
    network = ec2.describe_subnets(SubnetIds=[subnet])["Subnets"][0]["VpcId"]
    ec2.modify_vpc_attribute(VpcId=network, EnableDnsHostnames={"Value": True})
    group = ec2.create_security_group(VpcId=network, GroupName="a", Description="a")["GroupId"]
    ecs.create_cluster(clusterName="shop")
    ecs.register_task_definition(family="rostra", networkMode="awsvpc", containerDefinitions=[{"name": "a", "image": "a", "memory": 64}])
    where = {"cluster": "shop", "networkConfiguration": {"awsvpcConfiguration": {"subnets": [subnet], "securityGroups": [group]}}}
    server, _ = (
        ecs.run_task(taskDefinition="rostra", launchType="FARGATE", tags=[{"key": "role", "value": role}], **where)["tasks"][0]
        for role in ("server", "client")
    )
    details = {each["name"]: each["value"] for each in server["attachments"][0]["details"]}
    assert list(aws.addresses({**SERVERS, "endpoint": endpoint, "region": REGION, "service": "ecs"})) == [details["privateIPv4Address"]]


@pytest.mark.usefixtures("subnet")
def test_an_agent_joins_the_instances_and_shows_the_keys_nowhere(endpoint: str, tmp_path: Path) -> None:
    """The first look-up fails, because its endpoint is closed. The instance has no port, so the agent takes its own."""
    entry = f'provider=aws region={REGION} tag_key=role tag_value=server access_key_id={KEY_ID} secret_access_key=\\"{SECRET}\\"'
    (tmp_path / "join.hcl").write_text(f'retry_join = ["{entry} endpoint=http://{HOST}:{free_port(HOST)}", "{entry} endpoint={endpoint}"]')
    first = dev_agent(tmp_path / "first")
    ports = replace(Ports.free(), serf_lan=first.ports.serf_lan)
    flags = ["agent", "-node=second", "-bind=127.0.0.5", f"-data-dir={tmp_path}/data", f"-config-file={tmp_path}/join.hcl", *ports.flags()]
    second = Deployment(tmp_path / "second", "second", ports, {"agent": [*flags, "-log-level=debug"]}, address="127.0.0.5")
    second.program = replace(second.program, environment={**second.program.environment, **NO_METADATA})
    with ExitStack() as stack:
        stack.callback(first.stop)
        stack.callback(second.stop)
        first.start()
        second.start_one("agent").wait_for_line("joined.*attempt", 60.0)
        eventually(lambda: len(first.api.get("/v1/agent/members").json()) == 2, 20.0)
        metrics = httpx.get(f"http://{HOST}:{second.metrics_ports['agent']}/metrics", **PLAIN).text
        assert 'rostra_gossip_auto_join_failures_total{pool="lan",provider="aws"} 1.0' in metrics
        assert "Could not connect to the endpoint" in second.output
        shown = second.output + second.api.get("/v1/agent/self").text + second.cli("validate", "--", *flags[1:])
        assert [secret for secret in (KEY_ID, SECRET, "tag_value") if secret in shown] == []


def test_a_command_finds_another_datacenter_but_no_request_runs_one(tmp_path: Path) -> None:
    found, ran = tmp_path / "found", tmp_path / "ran"
    east = dev_agent(tmp_path / "east", "-datacenter=east")
    west = dev_agent(tmp_path / "west", "-datacenter=west", f"-retry-join-wan=exec=cat {found}", "-retry-interval-wan=100ms")
    with ExitStack() as stack:
        for each in (east, west):
            stack.callback(each.stop)
            each.start()
        west.only.wait_for_line("join failed.*exec=cat <hidden>: exit status 1")
        found.write_text(f"{HOST}:{east.ports.serf_wan}\n")
        eventually(lambda: len(east.api.get("/v1/catalog/datacenters").json()) == 2, 20.0, "the datacenters know each other")
        assert not west.api.put(f"/v1/agent/join/exec=touch {ran}").is_success
        assert not ran.exists()
