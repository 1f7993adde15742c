"""Auto-join with ``provider=aws``: finds the addresses of the running EC2 instances or ECS tasks that have a given tag."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

lazy from botocore.config import Config
lazy from botocore.session import Session
lazy from botocore.utils import IMDSRegionProvider

from rostra.common.aws import configured_region
from rostra.errors import Unavailable

TASKS_PER_REQUEST: Final = 100


def addresses(pairs: Mapping[str, str]) -> Iterator[str]:
    """Returns the addresses for the key=value ``pairs`` of an auto-join entry. If they contain no credentials, botocore uses those of the
    environment, the files in ``~/.aws``, the task or the instance."""
    session = Session()
    region = pairs.get("region") or configured_region(session) or IMDSRegionProvider(session).provide()
    if not region:
        raise Unavailable("the region is unknown, and the instance metadata does not provide it: add region=, or set AWS_REGION")
    service = pairs.get("service") or "ec2"
    client = session.create_client(
        service,
        region,
        endpoint_url=pairs.get("endpoint") or None,
        aws_access_key_id=pairs.get("access_key_id") or None,
        aws_secret_access_key=pairs.get("secret_access_key") or None,
        aws_session_token=pairs.get("session_token") or None,
        config=Config(connect_timeout=5, read_timeout=15, retries={"total_max_attempts": 2}),  # the agent tries again
    )
    return _instances(client, pairs) if service == "ec2" else _tasks(client, pairs)


def _instances(client: Any, pairs: Mapping[str, str]) -> Iterator[str]:
    filters = [{"Name": f"tag:{pairs['tag_key']}", "Values": [pairs["tag_value"]]}, {"Name": "instance-state-name", "Values": ["running"]}]
    field = {
        "private_v4": "PrivateIpAddress",
        "public_v4": "PublicIpAddress",
        "public_v6": "NetworkInterfaces[].Ipv6Addresses[].Ipv6Address",
    }[pairs.get("addr_type") or "private_v4"]
    pages = client.get_paginator("describe_instances").paginate(Filters=filters, PaginationConfig={"PageSize": 1000})
    return filter(None, pages.search(f"Reservations[].Instances[].{field}"))


def _tasks(client: Any, pairs: Mapping[str, str]) -> Iterator[str]:
    """Yields the addresses of the matching ECS tasks. Only a task with its own network interface (``awsvpc``) has one."""
    named = pairs.get("ecs_cluster")
    family = {"family": pairs["ecs_family"]} if pairs.get("ecs_family") else {}
    tag = {"key": pairs["tag_key"], "value": pairs["tag_value"]}
    for cluster in [named] if named else client.get_paginator("list_clusters").paginate().search("clusterArns"):
        pages = client.get_paginator("list_tasks").paginate(cluster=cluster, desiredStatus="RUNNING", **family)
        names = list(pages.search("taskArns"))
        for start in range(0, len(names), TASKS_PER_REQUEST):
            tasks = client.describe_tasks(cluster=cluster, tasks=names[start : start + TASKS_PER_REQUEST], include=["TAGS"])["tasks"]
            attachments = [each for task in tasks if tag in task.get("tags", ()) for each in task.get("attachments", ())]
            yield from (detail["value"] for each in attachments for detail in each["details"] if detail["name"] == "privateIPv4Address")
