"""What services do with keys, locks and transactions of ``import consul`` (py-consul)."""

import base64
import json
import sys
import threading
from collections.abc import Callable
from typing import Any

import consul

HOST, PORT = sys.argv[1].split(":")
client = consul.Consul(host=HOST, port=int(PORT))
kv, session = client.kv, client.session
HIDDEN = {"CreateIndex", "ModifyIndex", "ID", "Session"}


def shown(value: Any) -> Any:
    """Without what differs between two clusters."""
    if isinstance(value, dict):
        return {name: shown(each) for name, each in value.items() if name not in HIDDEN}
    if isinstance(value, list | tuple):
        return [shown(each) for each in value]
    return value.decode() if isinstance(value, bytes) else value


def say(label: str, value: Any) -> None:
    print(label, json.dumps(shown(value), sort_keys=True))


def say_error(label: str, call: Callable[[], Any]) -> None:
    try:
        say(label, call())
    except consul.ConsulException as error:
        say(label, [type(error).__name__, str(error)])


say("missing", kv.get("app/none")[1])
say("put", [kv.put("app/a", "1"), kv.put("app/b", b"\x01\x02", flags=7), kv.put("app/c/d", ""), kv.put("ünï cöde/ä b", "x")])
say("get", [kv.get("app/a")[1], kv.get("app/b")[1], kv.get("app/c/d")[1], kv.get("ünï cöde/ä b")[1]])
say("recurse", kv.get("app/", recurse=True)[1])
say("keys", [kv.get("app/", keys=True)[1], kv.get("app/", keys=True, separator="/")[1], kv.get("none/", keys=True)[1]])
say("leading slash", kv.get("app/a")[1] == kv.get("app/a", consistency="consistent")[1] == kv.get("app/a", consistency="stale")[1])

_, found = kv.get("app/a")
say("cas", [kv.put("app/a", "2", cas=0), kv.put("app/a", "2", cas=found["ModifyIndex"]), kv.put("app/a", "3", cas=found["ModifyIndex"])])
index, found = kv.get("app/a")
say("same index", index == str(found["ModifyIndex"]))
threading.Timer(0.2, kv.put, ["app/a", "4"]).start()
say("watched", kv.get("app/a", index=index, wait="30s")[1])
index, _ = kv.get("app/", recurse=True)
threading.Timer(0.2, kv.delete, ["app/b"]).start()
say("prefix watched", kv.get("app/", recurse=True, index=index, wait="30s")[1])
index, _ = kv.get("app/new")
threading.Timer(0.2, kv.put, ["app/new", "here"]).start()
while (response := kv.get("app/new", index=index, wait="30s"))[1] is None:
    index = response[0]
say("created", response[1])

first = session.create("nm", ttl=20, lock_delay=0, behavior="release")
second = session.create("other", ttl=20, behavior="delete")
say("session", [session.info(first)[1], len(session.list()[1]), len(session.node(session.info(first)[1]["Node"])[1])])
say("renewed", session.renew(first))
say(
    "locked",
    [kv.put("lock", "me", acquire=first), kv.put("lock", "me", acquire=second), kv.get("lock")[1], kv.get("lock")[1]["Session"] == first],
)
say("released", [kv.put("lock", "", release=second), kv.put("lock", "", release=first), kv.get("lock")[1]])
say("locked by the other", kv.put("lock", "you", acquire=second))
index, _ = kv.get("lock")
threading.Timer(0.2, session.destroy, [second]).start()
say("lost with its session", kv.get("lock", index=index, wait="30s")[1])
say("delayed", kv.put("lock", "me", acquire=first))
say("destroyed", [session.destroy(first), session.destroy(first), session.info(first)[1], session.list()[1]])
say_error("renew a lost session", lambda: session.renew("11111111-1111-1111-1111-111111111111"))
say_error("short ttl", lambda: session.create(ttl=10, node="nobody"))


def operation(verb: str, key: str, value: str = "", **more: Any) -> dict[str, Any]:
    return {"KV": {"Verb": verb, "Key": key, "Value": base64.b64encode(value.encode()).decode(), **more}}


say("transaction", client.txn.put([operation("set", "txn/a", "1"), operation("get", "txn/a"), operation("cas", "txn/b", "2", Index=0)]))
say_error("refused transaction", lambda: client.txn.put([operation("set", "txn/c"), operation("get", "txn/none")]))
say("nothing of it", kv.get("txn/", keys=True)[1])
say_error("too large", lambda: kv.put("big", "x" * (512 * 1024 + 1)))
say(
    "delete",
    [kv.delete("app/a"), kv.delete("app/none"), kv.delete("app/c/d", cas=1), kv.delete("", recurse=True), kv.get("", keys=True)[1]],
)
say("left", kv.get("", recurse=True)[1])
