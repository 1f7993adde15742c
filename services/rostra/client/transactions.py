"""Splits KV writes into batches that each fit into one ``/v1/txn`` request."""

import json
from base64 import b64encode
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

BODY_SIZE_MAX: Final = 512 * 1024
"""The largest transaction body that an agent accepts by default, in bytes."""


class Write(NamedTuple):
    """One KV operation. ``cas`` is the modify index for the verbs ``cas`` and ``delete-cas``."""

    key: str
    flags: int
    value: bytes
    verb: str = "set"
    cas: int | None = None


class Batch(NamedTuple):
    """The writes of one transaction, and its request body."""

    writes: list[Write]
    body: bytes


def batches(writes: Iterable[Write], operations_max: int) -> Iterator[Batch]:
    """Yields batches that are as large as a transaction allows. A write that is too large for any transaction gets a batch of its own."""
    batch: list[Write] = []
    operations: list[bytes] = []
    size = 2
    for write in writes:
        operation = _operation(write)
        if operations and (len(operations) == operations_max or size + len(operation) > BODY_SIZE_MAX):
            yield Batch(batch, b"[%b]" % b",".join(operations))
            batch, operations, size = [], [], 2
        batch.append(write)
        operations.append(operation)
        size += len(operation) + 1
    if batch:
        yield Batch(batch, b"[%b]" % b",".join(operations))


def _operation(write: Write) -> bytes:
    fields = {"Verb": write.verb, "Key": write.key, "Flags": write.flags, "Value": b64encode(write.value).decode()}
    return json.dumps({"KV": fields if write.cas is None else {**fields, "Index": write.cas}}, ensure_ascii=False).encode()
