"""Files as Consul writes them, made without rostra's writer."""

import hashlib
import io
import json
import tarfile
from collections.abc import Sequence
from typing import Any

import msgpack

NODE = {"Node": "n", "Address": "10.0.0.1", "Datacenter": "east", "Service": None, "Check": None, "NodeMeta": None}
MEMBERS = ("meta.json", "state.bin", "SHA256SUMS")


def key(name: str | bytes, created: int = 1, modified: int = 1, **fields: Any) -> tuple[int, Any]:
    empty = {"Value": None, "Flags": 0, "Session": "", "LockIndex": 0}
    return 2, {"Key": name, **empty, "CreateIndex": created, "ModifyIndex": modified, **fields}


def session(session_id: str, **fields: Any) -> tuple[int, Any]:
    return 3, {"ID": session_id, "Node": "n", "Behavior": "release", **fields}


def consuls_file(*records: tuple[int, Any] | bytes, index: int = 100, order: Sequence[str] = MEMBERS, **meta: Any) -> bytes:
    """A record is its type and value, or bytes as they are."""
    pack = msgpack.Packer(use_bin_type=False).pack
    state = b"".join(
        [pack({"LastIndex": index}), *(each if isinstance(each, bytes) else bytes([each[0]]) + pack(each[1]) for each in records)]
    )
    description = {"Version": 1, "ID": "2-100-1", "Index": index, "Term": 2, "Peers": "", "Size": len(state), **meta}
    members = {"meta.json": json.dumps(description).encode(), "state.bin": state}
    members["SHA256SUMS"] = "".join(f"{hashlib.sha256(data).hexdigest()}  {name}\n" for name, data in members.items()).encode()
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w:gz", compresslevel=1) as archive:
        for name in order:
            data, head = members.get(name, b""), tarfile.TarInfo(name)
            head.size = len(data)
            archive.addfile(head, io.BytesIO(data))
    return out.getvalue()
