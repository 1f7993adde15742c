"""The defaults with which a single role, started as ``rostra ROLE -dev``, finds the other roles of its node
(docs/reference/processes.md#development-mode)."""

import os
import re
from typing import Final

from rostra.config.merged import DEV, Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.rules import has_room_for_sockets

DEV_PORTS: Final = {"gossip": 8511, "consensus": 8512, "catalog": 8513, "dns": 8514}
"""The default gRPC port of each service. The gateway has ``ports.grpc``."""
ACL_MARKER: Final = "acl-enabled"
"""The name of a marker file that exists once any process of the node has enforced ACLs."""


def resolve_dev_node(merged: Merged, role: str | None, diagnostics: Diagnostics, *, is_dev: bool) -> tuple[str, str]:
    """Returns the directory that the node's processes share, and the default gRPC address of this one. Both are empty for a process
    that was given the address of any other role."""
    has_upstreams = any(path.startswith("upstreams.") for path in merged.given | diagnostics.bad_paths)
    if not is_dev or role is None or has_upstreams:
        return "", ""
    if role == "local":
        diagnostics.problem(DEV, "rostra gateway -dev already runs the local role. To run it separately, replace -dev with -data-dir")
    if role == "gateway":
        merged.derive("roles", ("gateway", "local"), DEV)
    if (
        role in ("consensus", "catalog") and "log_level" not in merged.given
    ):  # debug lines about retries would hide what the process is waiting for
        merged.derive("log_level", "info", DEV)
    bind = merged.values["bind_addr"]
    host = bind if re.fullmatch(r"127(\.[0-9]+){3}", bind) else "127.0.0.1"
    has_port = role in DEV_PORTS and not merged.values["grpc_addr"]
    return _directory(host), f"{host}:{DEV_PORTS[role]}" if has_port else ""


def _directory(host: str) -> str:
    name = f"rostra-dev-{os.geteuid()}-{host}"
    preferred = os.path.join(os.environ.get("TMPDIR", ""), name)
    if os.path.isabs(preferred) and has_room_for_sockets(preferred):
        return preferred
    return f"/tmp/{name}"  # noqa: S108 (its owner and mode are checked before use)
