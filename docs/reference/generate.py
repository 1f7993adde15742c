"""Makes the pages of the reference from the tables that the code itself uses; ``--check`` fails when those committed differ.

Each page is one function: rows of the table of settings, of the table of commands, of the gateway's routes, of the contracts, of the
metrics registry. Other pages have only generated parts, between two marks. Needs the ``dev`` dependency group (protoc).
"""

import argparse
import importlib
import pkgutil
import re
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from unittest.mock import MagicMock

import msgspec
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto
from grpc_tools import protoc
from prometheus_client.core import CounterMetricFamily, Metric
from prometheus_client.metrics import MetricWrapperBase

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))  # for the modules beside this script

import rostra
from docs.reference import lists
from docs.reference.markup import Page, cell, code, table
from docs.reference.python_api import python_api
from rostra.agent.node.metrics import UP, UP_DESCRIPTION
from rostra.cli.command_metadata import CommandText, FlagText, commands
from rostra.cli.exits import EXIT_CODES, NEGATIVE_RESULTS
from rostra.cli.main import CLIENTS, SERVERS, TOOLS
from rostra.common.listener.who_may_call import ListenerKind, offered
from rostra.common.telemetry.consul_names import GROUPS as METRIC_GROUPS
from rostra.common.telemetry.consul_names import PREFIX, prometheus_name
from rostra.config.help import default_text
from rostra.config.key import Key, Support
from rostra.config.keys import DEFINITION_FIELDS, GROUPS, SETTINGS
from rostra.gateway.api.base.route import Route
from rostra.gateway.console.endpoints import DESCRIPTIONS as CONSOLE_DESCRIPTIONS
from rostra.gateway.http.request import READ_PARAMETERS
from rostra.gateway.openapi import DESCRIPTIONS
from rostra.gateway.routes import build_table
from rostra.gateway.server.unserved import UNSERVED
from rostra.gateway.settings import GatewaySettings

HERE = Path(__file__).resolve().parent
PROTO = HERE.parents[1] / "proto"
SUPPORT = {Support.WORKS: "", Support.HARMLESS: "**Accepted, without effect**", Support.REFUSED: "**Refused at start**"}
STREAMING = {(False, False): "", (False, True): " (server stream)", (True, False): " (client stream)", (True, True): " (bidirectional)"}
SHARED_FLAGS = ("datacenter", "stale", "format", "meta")
AREAS = dict.fromkeys(("/", "/v1/openapi.json", "/v1/openapi.html"), "API description") | {"/dns-query": "DNS over HTTPS"}
HEADINGS = {"Kv": "KV store", "Txn": "Transactions", "Query": "Prepared queries", "Kv-history": "Key history", "Acl": "ACLs"}
FIRST_AREAS = ("Catalog", "Health", "Kv", "Session", "API description", "DNS over HTTPS", "Coordinate", "Txn")
SERVICE, METHOD = 6, 2  # field numbers in FileDescriptorProto and ServiceDescriptorProto, of which a comment's path is made


def configuration() -> Page:
    yield "# Configuration options and environment variables"
    yield (
        "A setting has up to three forms: a flag (`-flag value`, `-flag=value` or `--flag`), a key in a configuration file (HCL or JSON; "
        "a dot denotes a nested table), and an environment variable. Later sources override earlier ones, and lists are concatenated. "
        "The order is: defaults, files in lexical order, variables, flags, `-hcl`. `rostra validate` shows the resulting values and "
        "their sources. Unsupported Consul keys are listed last: harmless ones produce a warning, and those whose absence would matter "
        "are rejected at startup. **R**: applied by `rostra reload` (or SIGHUP) while the agent runs."
    )
    for title, rows in GROUPS:
        if effective := [key for key in rows if key.support is Support.WORKS and not _is_old_name(key)]:
            yield f"## {title}"
            yield table(("key", "flag", "variable", "default", "description"), map(_setting, effective))
    yield "## Service and check definitions"
    yield (
        "The fields of `service`, `services`, `check` and `checks` in a configuration file; see "
        "[services and checks](../guides/use/services.md)."
    )
    yield table(("field", "default", "description"), map(_definition_field, DEFINITION_FIELDS.values()))
    yield "## Deprecated keys"
    yield "These keys and their variables still work."
    yield table(("key", "use instead"), [(code(key.path), code(key.deprecated)) for _, keys in GROUPS for key in keys if _is_old_name(key)])
    yield "## Refused at start"
    yield "A key's default value, or one that turns the feature off, is accepted."
    yield _keys_by_reason(Support.REFUSED)
    yield "## Accepted, without effect"
    yield _keys_by_reason(Support.HARMLESS)


def _is_old_name(key: Key) -> bool:
    return bool(key.deprecated) and key.support is Support.WORKS and not key.flags


def _keys_by_reason(support: Support) -> str:
    by_reason: dict[str, list[str]] = {}
    for _, keys in GROUPS:
        for key in keys:
            if key.support is support:
                by_reason.setdefault(key.note, []).extend([key.path, *(f"-{flag}" for flag in key.flags)])
    return table(("reason", "keys and flags"), [(cell(reason), ", ".join(map(code, names))) for reason, names in by_reason.items()])


def _setting(key: Key) -> Sequence[str]:
    flags = " ".join(code(f"-{flag}") for flag in key.flags)
    return code(key.path), flags, code(key.variable), code(default_text(key)), _meaning(key)


def _definition_field(key: Key) -> Sequence[str]:
    return code(key.path), code(default_text(key)), _meaning(key)


def _meaning(key: Key) -> str:
    if (default := re.sub(r"^tls\.\w+", "tls.defaults", key.path)) != key.path and default in SETTINGS and not key.why:
        return f"Overrides {code(default)}." + (" **R**" if key.reloadable else "")
    sentences = [cell(key.help)]
    if key.choices:
        sentences.append(f"One of {', '.join(map(code, key.choices))}.")
    if key.why:
        sentences.append(f"(Default: {cell(key.why)}.)")
    if key.deprecated:
        sentences.append(f"Deprecated: use {code(key.deprecated)}.")
    if standing := SUPPORT[key.support]:
        sentences.append(f"{standing}{': ' + cell(key.note) if key.note else ''}.")
    return " ".join(sentences) + (" **R**" if key.reloadable else "")


def command_line() -> Page:
    yield "# Commands"
    yield "The output of `rostra help -all` and `rostra COMMAND -h`. `rostra completion bash|zsh|fish` sets up shell completion."
    known = {command.command: command for command in commands()}
    common = known["reload"].flags
    shared = [flag for flag in known["acl policy list"].flags if flag.name in SHARED_FLAGS]
    yield "## Servers"
    yield "These commands run until they are stopped, and share the flags in [configuration](configuration.md)."
    yield table(("command", "description"), [(code(f"rostra {name}"), cell(text)) for name, text in SERVERS.items()])
    for title, names in (("Client commands", CLIENTS), ("Offline tools", TOOLS)):
        yield f"## {title}"
        for name in names:
            create = known.get(name.removesuffix(" update") + " create") if name.endswith(" update") else None
            yield from _command(known[name], common, shared, create)
    yield "## Common client flags"
    yield table(("flag", "description"), map(_flag, common))
    yield "## Shared flags"
    yield "These apply to the commands that list them."
    yield table(("flag", "description"), map(_flag, shared))
    yield "## Exit codes"
    yield table(("code", "meaning"), [(str(number), cell(text)) for number, text in EXIT_CODES.items()])
    yield table(("command", "meaning of exit code 2"), [(f"`{command}`", cell(text)) for command, text in NEGATIVE_RESULTS.items()])


def _command(command: CommandText, common: Sequence[FlagText], shared: Sequence[FlagText], create: CommandText | None) -> Page:
    """Omits the ``common`` flags, and only names those that mean the same in ``shared`` or in the matching ``create``."""
    common_names = {flag.name for flag in common}
    yield f"### `rostra {command.command}{' [flags]' if command.flags else ''}{' ' + command.arguments if command.arguments else ''}`"
    yield f"{cell(command.summary)}."
    if names := [code(f"-{flag.name}") for flag in command.flags if flag in shared]:
        yield f"[Shared flags](#shared-flags): {', '.join(names)}."
    own = [flag for flag in command.flags if flag.name not in common_names and flag not in shared]
    if create and (names := [code(f"-{flag.name}") for flag in own if flag in create.flags]):
        yield f"As for `{create.command}`: {', '.join(names)}."
        own = [flag for flag in own if flag not in create.flags]
    if len(own) == 1:
        yield ": ".join(_flag(own[0]))
    elif own:
        yield table(("flag", "description"), map(_flag, own))


def _flag(flag: FlagText) -> Sequence[str]:
    text = cell(flag.text) + (f" One of {', '.join(map(code, flag.choices))}." if flag.choices else "")
    return code(f"-{flag.name}{f'=<{flag.value}>' if flag.value else ''}"), text


def http() -> Page:
    yield "# HTTP API (REST)"
    yield (
        "The HTTP API uses Consul's paths, parameters, request bodies and responses, on port 8500. A running agent describes itself at "
        "`/v1/openapi.json` (OpenAPI 3.1), with the schema of every body. Intentional deviations are listed in "
        "[differences](differences.md). [Reads and blocking queries](reads.md), [filters](filters.md) and "
        "[transactions](transactions.md) have their own pages."
    )
    served, _ = build_table(MagicMock(), GatewaySettings())
    areas: dict[str, list[Route]] = {area: [] for area in FIRST_AREAS}
    for route in served.routes:
        areas.setdefault(AREAS.get(route.path) or route.path.split("/")[2].capitalize(), []).append(route)
    for area, found in areas.items():
        yield f"## {HEADINGS.get(area, area)}"
        yield table(
            ("request", "description", "parameters", "body", "permissions"), map(_route, sorted(found, key=lambda route: route.path))
        )
    yield "## Permissions"
    yield (
        "With [access control](../guides/operate/access-control.md), a request's token needs the permissions in the last column, on each "
        "node, service and key that the request names: a registration without a service needs no `service:write`. Permissions in "
        "parentheses filter results: without them the request succeeds, but the response omits the affected entries. Key lists are "
        "filtered in the same way."
    )
    yield "## Parameters"
    yield f"Where the tables say *reading*, a request takes {', '.join(map(code, READ_PARAMETERS))}."
    yield table(("parameter", "meaning"), [(code(name), cell(text)) for name, text in sorted(DESCRIPTIONS.items())])
    yield "Endpoint-specific parameters:"
    special = [route for route in served.routes if not route.path.startswith("/v1/console/")]
    rows = [
        (code(f"{route.method} {route.path}"), code(name), cell(text)) for route in special for name, text in route.descriptions.items()
    ]
    yield table(("request", "parameter", "meaning"), rows)
    yield "Parameters of `/v1/console/`:"
    yield table(("parameter", "meaning"), [(code(name), cell(text)) for name, text in CONSOLE_DESCRIPTIONS.items()])
    yield "## Not served"
    yield "Except for the routes above, these paths and all below them return 501, never 404, which clients interpret as a missing key."
    yield "The endpoints of Consul Enterprise, such as `/v1/namespaces`, return 404, as in Consul's free edition."
    yield "Without access control, `/v1/acl` and `/v1/agent/token` return 401 `ACL support disabled`."
    yield table(("path", "what it is for"), [(code(path), cell(text)) for path, text in UNSERVED.items()])


def _route(route: Route) -> Sequence[str]:
    fields = [field.encode_name for field in msgspec.structs.fields(route.body)] if route.body else []
    own = list(map(code, route.parameters))
    if set(READ_PARAMETERS) <= set(route.parameters):
        own = ["*reading*", *(code(name) for name in route.parameters if name not in READ_PARAMETERS)]
    return code(f"{route.method} {route.path}"), cell(route.summary), " ".join(own), " ".join(map(code, fields)), _permissions(route)


def _permissions(route: Route) -> str:
    permissions = route.permissions
    needed = [code(f"{right.resource}:{right.level.word}") for right in permissions if not right.hides]
    hiding = [code(f"{right.resource}:{right.level.word}") for right in permissions if right.hides]
    text = (" or " if any(right.is_alternative for right in permissions) else " ").join(needed)
    return f"{text} ({' '.join(hiding)})".lstrip() if hiding else text


def grpc() -> Page:
    yield "# gRPC API"
    ours = [path.split("/")[1].removeprefix("rostra.v1.") for path in offered(ListenerKind.GRPC_PORT) if path.startswith("/rostra.v1.")]
    public = [service for service in dict.fromkeys(ours) if service not in ("GossipService", "ConsensusService")]
    yield (
        f"Package `rostra.v1`. Port 8502 (the client address) is public: {', '.join(public)} "
        "and the read-only methods of GossipService. It also serves `GetStatus` and `WatchLeadership` of ConsensusService, "
        "with `grpc.health.v1` and reflection. The other services are used between agents "
        "(8300) and between roles (sockets in the data directory). Port 8502 also serves Envoy's `StreamAggregatedResources`, with which "
        "[any gRPC client finds services](../guides/use/xds.md). "
        "Messages are explained field by field in [`proto/rostra/v1`](../../proto/rostra/v1). "
        "[The gRPC guide](../guides/use/grpc.md) shows how to call them."
    )
    yield "A method `Name` takes a `NameRequest` and returns a `NameResponse`, unless its row names others."
    for file in _contracts():
        comments = {tuple(place.path): " ".join(place.leading_comments.split()) for place in file.source_code_info.location}
        for at, service in enumerate(file.service):
            yield f"## {service.name}"
            source = Path(file.name).name
            yield f"{cell(comments.get((SERVICE, at), ''))} ([`{source}`](../../proto/rostra/v1/{source}))"
            rows = [_method(method, comments.get((SERVICE, at, METHOD, number), "")) for number, method in enumerate(service.method)]
            yield table(("RPC", "description"), rows)


def _method(method: MethodDescriptorProto, comment: str) -> Sequence[str]:
    title = code(method.name) + STREAMING[method.client_streaming, method.server_streaming]
    request, response = (name.rpartition(".")[2] for name in (method.input_type, method.output_type))
    if (request, response) != (f"{method.name}Request", f"{method.name}Response"):
        title += f": {request} → {response}"
    return title, cell(comment.removeprefix(f"{method.name} "))


def _contracts() -> Sequence[FileDescriptorProto]:
    with tempfile.TemporaryDirectory() as scratch:
        output = Path(scratch) / "set"
        sources = sorted(str(path.relative_to(PROTO)) for path in (PROTO / "rostra/v1").glob("*.proto"))
        if protoc.main(["protoc", f"-I{PROTO}", "--include_source_info", f"--descriptor_set_out={output}", *sources]) != 0:
            raise SystemExit(1)
        return FileDescriptorSet.FromString(output.read_bytes()).file


def metrics() -> Page:
    yield "# Metrics"
    yield (
        "Metrics are served in the Prometheus text format at `/v1/agent/metrics?format=prometheus` of the HTTP API, and at `/metrics` of "
        "`-metrics-addr`, which every process supports, regardless of its roles. Times are in seconds."
    )
    rows = []
    for name, (family, labels) in sorted(_metrics().items()):
        shown = name + "_total" * (family.type == "counter" and not name.endswith("_total"))
        rows.append((code(shown), family.type, " ".join(map(code, labels)), cell(family.documentation)))
    yield table(("metric", "type", "labels", "what it measures"), rows)
    yield (
        "These have Consul's names ([monitoring](../guides/operate/monitoring.md)); in JSON (`/v1/agent/metrics`) they have dots: "
        "`consul.raft.commitTime`. Times are in milliseconds here, with quantiles over the last minute, as in Consul."
    )
    rows = [(code(prometheus_name(f"{PREFIX}.{UP}")), "gauge", code("role"), cell(UP_DESCRIPTION))]
    for metrics_ in METRIC_GROUPS:
        for name, (kind, what) in metrics_.described.items():
            rows.append(
                (code(prometheus_name(f"{PREFIX}.{name}")), kind.value, " ".join(map(code, metrics_.labels.get(name, ()))), cell(what))
            )
    yield table(("metric", "type", "labels", "what it measures"), sorted(rows))
    yield (
        "In addition, every number that `rostra info` shows for gossip and consensus is a gauge with the label `group`: "
        '`rostra_gossip_members{group="serf_lan"}`, `rostra_consensus_commit_index{group="raft"}`. Those with a unit are in '
        "milliseconds. `rostra_gossip_refused_<reason>` counts gossip input that was dropped because it is malformed or exceeds a limit."
    )


def _metrics() -> Mapping[str, tuple[Metric, Sequence[str]]]:
    """By name, each with its labels: what any module of rostra keeps at its top."""
    found = {}
    for module in pkgutil.walk_packages(rostra.__path__, "rostra."):
        if not module.name.endswith(("__main__", "_pb2", "_pb2_grpc", "tracing.sdk")):  # the last one needs an extra
            for value in vars(importlib.import_module(module.name)).values():
                if isinstance(value, MetricWrapperBase | CounterMetricFamily):
                    family = value if isinstance(value, CounterMetricFamily) else next(iter(value.describe()))
                    found[family.name] = family, value._labelnames
    return found


PAGES: Mapping[str, Callable[[], Page]] = {
    "configuration.md": configuration,
    "commands.md": command_line,
    "http.md": http,
    "grpc.md": grpc,
    "metrics.md": metrics,
}
PARTS: Mapping[str, Sequence[Callable[[], Page]]] = {
    "filters.md": [lists.selectors],
    "transactions.md": [lists.key_verbs, lists.catalog_verbs],
    "python.md": [python_api],
    "status.md": [lists.troubles],
}


def filled(name: str) -> str:
    """Returns the page with its generated parts renewed."""
    text = (HERE / name).read_text()
    for part in PARTS[name]:
        start, end = f"<!-- generate.py: {part.__name__} -->", f"<!-- end of {part.__name__} -->"
        before, _, after = re.split(f"{start}|{end}", text)
        text = before + "\n\n".join([start, *part(), end]) + after
    return text


def render(page: Callable[[], Page]) -> str:
    title, *rest = page()
    return "\n\n".join([title, "<!-- Made by docs/reference/generate.py: change the code, then run it. -->", *rest]) + "\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="compare with the committed pages, write nothing")
    is_check = parser.parse_args().check
    code_of_exit = 0
    texts = {name: render(page) for name, page in PAGES.items()} | {name: filled(name) for name in PARTS}
    for name, text in texts.items():
        path = HERE / name
        if not is_check:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            print(f"docs/reference/{name}: not what the code gives; run python docs/reference/generate.py", file=sys.stderr)
            code_of_exit = 1
    return code_of_exit


if __name__ == "__main__":
    sys.exit(main())
