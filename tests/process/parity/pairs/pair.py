"""The description of a method and its HTTP counterpart, and the options that all methods share."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import Any

from rostra.v1.common_pb2 import ReadOptions

from ..contract import options_field
from ..json_form import word
from ..twins import Twins
from ..wire import Http, Reply


@dataclass(frozen=True)
class Pair:
    method: str
    http: Callable[[Any], Http | None]
    """Translates a request. None: HTTP cannot express it."""
    draw: Callable[[Twins], dict[str, Any]] = lambda t: {}
    """Returns the fields of a random valid request."""
    shape: Callable[[Any, Reply], dict[str, Any]] = lambda r, reply: reply.body if isinstance(reply.body, dict) else {}
    """Arranges the HTTP result like the gRPC response."""
    effects: Sequence[str] | None = None
    """The paths that show what a write has done. None: the method only reads."""
    statuses: Collection[int] = (200,)
    """The HTTP statuses that carry a result."""
    unshown: Collection[str] = ()
    """Response fields that are compared only in other methods."""
    fixed: Collection[str] = ()
    """Request fields that are not varied in this method."""
    is_scripted: bool = False
    """Whether only a scene calls it."""

    def to_http(self, request: Any) -> Http | None:
        if (http := self.http(request)) is None:
            return None
        options = getattr(request, options_field(self.method), ReadOptions(consistency=getattr(request, "consistency", 0)))
        if word(options, "consistency").isdigit():
            return None
        shared = {
            "dc": request.header.datacenter if hasattr(request, "header") else "",
            "stale": word(options, "consistency") == "stale",
            "consistent": word(options, "consistency") == "consistent",
            "index": options.wait_index,
            "wait": options.wait_ms and f"{options.wait_ms}ms",
            "filter": getattr(request, "filter", options.filter),
            "near": getattr(request, "near", ""),
            "node-meta": [f"{key}:{value}" for key, value in sorted(getattr(request, "node_meta", {}).items())],
        }
        return replace(http, query=shared | dict(http.query))

    def result(self, request: Any, reply: Reply) -> dict[str, Any]:
        """Returns the shaped body together with the contents of the headers."""
        headers = reply.headers
        meta: dict[str, Any] = {"may_hide": "X-Consul-Results-Filtered-By-ACLs" in headers}
        if "X-Consul-Index" in headers:
            meta["index"] = int(headers["X-Consul-Index"])
        if "X-Consul-KnownLeader" in headers:
            meta["known_leader"] = headers["X-Consul-KnownLeader"] == "true"
            meta["last_contact_ms"] = int(headers["X-Consul-LastContact"])
        if "X-Consul-Effective-Consistency" in headers:
            meta["consistency"] = headers["X-Consul-Effective-Consistency"].replace("leader", "default")
        return {**meta, "meta": meta, **self.shape(request, reply)}


def body_as(name: str) -> Callable[[Any, Reply], dict[str, Any]]:
    """Returns the shape of a response that has the whole HTTP body in one field."""
    return lambda r, reply: {name: reply.body}


def if_set(message: Any, name: str) -> list[Any]:
    """Returns a field with presence as a parameter that is sent even if it is zero."""
    return [getattr(message, name)] if message.HasField(name) else []
