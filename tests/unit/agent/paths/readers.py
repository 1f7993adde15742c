"""Reads by HTTP and gRPC, as the rows of the model and an index."""

import json
from base64 import b64decode

from rostra.common.rpc.caller import TOKEN
from rostra.v1 import catalog_pb2 as catalog
from rostra.v1 import catalog_stream_pb2 as stream
from rostra.v1 import keys_pb2 as keys
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub
from rostra.v1.common_pb2 import ReadOptions
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub

from .site import SECRETS


def worst(statuses):
    return max(statuses, key=("passing", "warning", "critical").index)


def status(check):
    return check.DESCRIPTOR.fields_by_name["status"].enum_type.values_by_number[check.status].name.rpartition("_")[2].lower()


def _instance(row):
    service = row["Service"]
    return row["Node"]["Node"], service["ID"], service["Port"], tuple(service["Tags"]), worst(each["Status"] for each in row["Checks"])


FROM_JSON = {
    "instances": _instance,
    "nodes": lambda row: (row["Node"], row["Meta"]["zone"]),
    "checks": lambda row: (row["Node"], row["CheckID"], row["Status"]),
    "names": lambda pair: (pair[0], tuple(pair[1])),
    **dict.fromkeys(("key", "directory"), lambda row: (row["Key"], b64decode(row["Value"]))),
}
FROM_PROTO = {
    "instances": lambda row: (row.node.name, row.service.id, row.service.port, tuple(row.service.tags), worst(map(status, row.checks))),
    "nodes": lambda row: (row.name, row.meta["zone"]),
    "checks": lambda row: (row.node, row.check_id, status(row)),
    "names": lambda row: (row.name, tuple(row.tags)),
    **dict.fromkeys(("key", "directory"), lambda row: (row.key.decode(), row.value)),
}


async def http(agent, ask, who, **more):
    response = await agent.get(ask.url(**more), who)
    assert response.status == 200, (ask, who, response.body)
    rows = json.loads(response.body)
    return list(map(FROM_JSON[ask.kind], rows.items() if ask.kind == "names" else rows)), response.index


def _token(who):
    """Within a process, the task carries the token."""
    TOKEN.set(SECRETS[who])
    return (("x-consul-token", SECRETS[who]),)


def _conditions(ask):
    of_instances = {"service": ask.name, "tags": ask.tags, "passing_only": ask.passing} if ask.kind == "instances" else {}
    return {"options": ReadOptions(filter=ask.filter), "node_meta": ask.node_meta, **of_instances}


async def whole(channel, ask, who, *, paged=False, **fields):
    method, field = {
        "instances": ("ListServiceInstances", "instances"),
        "nodes": ("ListNodes", "nodes"),
        "checks": ("ListChecks", "checks"),
        "names": ("ListServices", "services"),
    }[ask.kind]
    rows, after, scope = [], "", {"state": catalog.HEALTH_STATUS_UNSPECIFIED} if ask.kind == "checks" else {}
    while True:
        request = getattr(catalog, f"{method}Request")(**_conditions(ask), **scope, **fields, paged=paged, after=after)
        response = await getattr(CatalogServiceStub(channel), method)(request, metadata=_token(who))
        rows += map(FROM_PROTO[ask.kind], getattr(response, field))
        if not (after := response.next):
            return rows, response.meta.index


async def pages(channel, ask, who):
    return await whole(channel, ask, who, paged=True)


async def watch(channel, ask, who):
    request, rows = catalog.WatchServiceInstancesRequest(**_conditions(ask), in_parts=True), []
    call = CatalogServiceStub(channel).WatchServiceInstances(request, metadata=_token(who))
    try:
        while True:
            part = await call.read()
            rows += map(FROM_PROTO[ask.kind], part.instances)
            if not part.more:
                return rows, part.meta.index
    finally:
        call.cancel()


async def list_topic(channel, ask, who):
    kind = {"instances": "SERVICE", "nodes": "NODES", "checks": "CHECKS", "names": "SERVICES"}[ask.kind]
    request = stream.ListTopicRequest(
        options=ReadOptions(filter=ask.filter),
        topic={"kind": f"TOPIC_KIND_{kind}", "name": "any" if ask.kind == "checks" else ask.name},
        fields=stream.FILTER_FIELDS_CATALOG_SERVICE if ask.kind == "names" and ask.zone else stream.FILTER_FIELDS_UNSPECIFIED,
        node_meta=[{"key": key, "value": value} for key, value in ask.node_meta.items()],
        tags=ask.tags,
        passing_only=ask.passing,
    )
    parts = [part async for part in CatalogStreamServiceStub(channel).ListTopic(request, metadata=_token(who))]
    return [FROM_PROTO[ask.kind](getattr(each, each.WhichOneof("value"))) for part in parts for each in part.entries], parts[0].meta.index


async def get_keys(channel, ask, who):
    name = ask.name.encode()
    request = (
        keys.GetKeysRequest(keys=[name]) if ask.kind == "key" else keys.GetKeysRequest(prefixes=[{"prefix": name}], tokens=[SECRETS[who]])
    )
    (result,) = (await KeyValueServiceStub(channel).GetKeys(request, metadata=_token(who))).results
    if result.ask_alone:
        assert who != "management"
        call = KeyValueServiceStub(channel).ListKeyValues(keys.ListKeyValuesRequest(prefix=name), metadata=_token(who))
        parts = [part async for part in call]
        return [FROM_PROTO["directory"](each) for part in parts for each in part.records], parts[0].meta.index
    return list(map(FROM_PROTO[ask.kind], [result.record] if ask.kind == "key" else result.listed)), result.index
