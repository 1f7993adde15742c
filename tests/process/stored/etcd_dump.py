"""The keys and values that rostra has in etcd, as a JSON file. The values are in base64."""

import base64
import json
from pathlib import Path

import grpc

from rostra.etcd import wire_pb2

from ..harness.etcd import COMMAND_LIMIT_S, Etcd


def save(etcd: Etcd, file: Path) -> None:
    """Omits the keys that have a lease, which disappear after a server has stopped."""
    pairs = json.loads(etcd.ctl("get", "--prefix", "/", "-w=json"))["kvs"]
    values = {base64.b64decode(each["key"]).decode(): each["value"] for each in pairs if not each.get("lease")}
    file.write_text(json.dumps(values, indent=1))


def load(etcd: Etcd, file: Path) -> None:
    with grpc.insecure_channel(etcd.endpoints[0]) as channel:
        put = channel.unary_unary("/etcdserverpb.KV/Put", request_serializer=wire_pb2.PutRequest.SerializeToString)
        for key, value in json.loads(file.read_text()).items():
            put(wire_pb2.PutRequest(key=key.encode(), value=base64.b64decode(value)), timeout=COMMAND_LIMIT_S)
