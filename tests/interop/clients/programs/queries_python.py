"""Prepared queries with ``import consul`` (py-consul): create, run, change and remove them."""

import json
import sys
from collections.abc import Callable
from typing import Any

import consul

HOST, PORT = sys.argv[1].split(":")
client = consul.Consul(host=HOST, port=int(PORT))
query = client.query
HIDDEN = {"CreateIndex", "ModifyIndex", "ID", "Meta", "TaggedAddresses", "Address"}


def shown(value: Any) -> Any:
    """Without what differs between two clusters. Consul has null for some empty lists."""
    if isinstance(value, dict):
        return {name: shown(each) for name, each in value.items() if name not in HIDDEN}
    return [shown(each) for each in value or []] if value is None or isinstance(value, list) else value


def say(label: str, call: Callable[[], Any]) -> None:
    try:
        print(label, json.dumps(shown(call()), sort_keys=True))
    except consul.ConsulException as error:
        print(label, type(error).__name__, str(error).replace(web, "ID"))


for number in (1, 2, 3):
    client.agent.service.register("web", service_id=f"web{number}", port=8000 + number, tags=["blue"] if number == 1 else [])
client.agent.service.register("sick", check=consul.Check.ttl("1h"))

web = query.create("web", name="web", ttl="10s", regexp="")["ID"]
blue = query.create("web", name="blue-", tags=["blue"], onlypassing=True, nearestn=2, datacenters=["dc2"])["ID"]
sick = query.create("sick", name="sick")["ID"]
say("list", lambda: sorted(query.list(), key=lambda each: each["Name"]))
say("get", lambda: query.get(web))
say("taken", lambda: query.create("web", name="WEB"))
say("one", lambda: query.execute("web", limit=1)["Nodes"][0]["Service"]["Service"])
say("all", lambda: sorted(each["Service"]["Port"] for each in query.execute("web", near="_agent")["Nodes"]))
say("template", lambda: query.execute("blue-anything"))
say("sick", lambda: query.execute("sick"))
say("explain", lambda: query.explain("blue-x"))
say("unknown", lambda: query.execute("none"))
say("by ID", lambda: query.execute(blue))
say("update", lambda: query.update(web, "sick", name="other"))
say("updated", lambda: query.get(web))
say("delete", lambda: [query.delete(each) for each in (web, blue, sick)])
say("again", lambda: query.delete(web))
for name in ("web1", "web2", "web3", "sick"):
    client.agent.service.deregister(name)
say("left", query.list)
