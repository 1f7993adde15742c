"""The rows of the wide benchmark for commands, and the reasons why some have none."""

import asyncio
import json
import os
import shlex
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Final

import wide_http as http
from fleet_load import WrongResponse
from wide_cases import Call, Case, Lacking, Side, fill
from wide_data import Access, Values

from rostra.cli.main import SERVERS

UNKNOWN_COMMAND: Final = 127
LIMIT_S: Final = 50.0


@dataclass(frozen=True)
class CommandCase(Case):
    """``line`` is the command line without the program. Each run has a new working directory. ``$now`` is the time before ``first``."""

    kind = "command"
    line: str
    _: KW_ONLY
    files: Mapping[str, str] = field(default_factory=dict)
    """The text of each file that it needs."""
    is_single: bool = True
    first: Sequence[str] = ()
    """Commands that prepare it."""
    is_silent: bool = False
    """Whether it may print nothing."""
    codes: Sequence[int] = (0,)
    """The exit codes that report a result."""

    @property
    def request(self) -> str:
        return f"rostra {self.line}"

    @property
    def is_repeatable(self) -> bool:
        return False

    def call(self, side: Side, values: Values, *, alone: bool) -> Call:
        values["now"] = datetime.now(UTC).isoformat()
        directory = Path(tempfile.mkdtemp(dir=side.directory))
        own = {"CONSUL_HTTP_ADDR": side.node.processes[-1].http_address, "CONSUL_HTTP_TOKEN": side.token(admin=self.admin)}
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("CONSUL_", "ROSTRA_"))} | own

        def run(line: str) -> bytes:
            command = [*side.program.command, *(fill(word, values) for word in shlex.split(line))]
            try:
                done = subprocess.run(command, cwd=directory, env=environment, input=b"", capture_output=True, timeout=LIMIT_S, check=False)
            except subprocess.TimeoutExpired:
                raise WrongResponse(f"no exit within {LIMIT_S:.0f} s") from None
            if done.returncode not in self.codes or not (self.is_silent or done.stdout):
                error = Lacking if done.returncode == UNKNOWN_COMMAND else WrongResponse
                raise error(f"exit code {done.returncode}: {(done.stderr or done.stdout)[:300]!r}")
            return self.checked(done.stdout, values) if line is self.line else done.stdout

        for name, text in self.files.items():
            (directory / name).write_text(fill(text, values))
        for line in self.first:
            run(line)
        return lambda _: asyncio.to_thread(run, self.line)


row = CommandCase
ours = partial(row, only_rostra=True)
acl = partial(row, needs=Access.ON, admin=True)
secure = partial(row, needs=Access.SECURE, admin=True, only_rostra=True)

_CONFIGURATION: Final = {"agent.json": json.dumps({"data_dir": "data", "bind_addr": "127.0.0.1"})}
_QUERY: Final = shlex.quote('{"Name":"$new","Service":{"Service":"$service"}}')
_GRANT: Final = "grant $new -read-only -addr=$url"
_SAVE: Final = "snapshot save saved.snap"
_FAILING: Final = http.REGISTER.replace("passing", "critical")
_HISTORY: Final = (http.KEEP_HISTORY, http.PUT_VERSION, f"{http.PUT_VERSION}-changed")
_NO_HISTORY: Final = (http.DELETE_VERSION, http.DROP_HISTORY)


def _acl_records() -> Iterator[CommandCase]:
    for kind, stored, new in (
        ("token", "-id=$token", "-policy-name=$policy_name"),
        ("policy", "-id=$policy", "-name=$new -rules='operator = \"read\"'"),
        ("role", "-id=$role", "-name=$new -policy-name=$policy_name"),
        ("binding-rule", "-id=$rule", "-method=$method -bind-type=service -bind-name=$new"),
        ("auth-method", "-name=$method", "-name=$new -type=jwt -config=$config"),
    ):
        create, delete = http.acl_record(kind)
        created = "-name=$new" if kind == "auth-method" else "-id=$id"
        yield acl(f"acl {kind} list")
        yield acl(f"acl {kind} read {stored}")
        yield acl(f"acl {kind} create {new}", after=[delete])
        yield acl(f"acl {kind} update {created} -description=changed", expect="changed", before=[create], after=[delete])
        yield acl(f"acl {kind} delete {created}", before=[create])


CASES: Final = (
    row("catalog datacenters"),
    row("catalog nodes", expect="$node"),
    row("catalog services", expect="$service"),
    row("members", expect="$agent"),
    row("info"),
    row("rtt $placed_node $placed_node"),
    row("join $server_host", admin=True),
    row("event -name=$new"),
    row("reload", admin=True),
    row("keyring -list", admin=True),
    row("maint -enable -service=$new", before=[http.ADD_SERVICE], after=[http.REMOVE_SERVICE]),
    row("services register -name=$new", after=[http.REMOVE_SERVICE]),
    row("services deregister -id=$new", before=[http.ADD_SERVICE]),
    row("watch -type=service -service=$service", expect="$service"),
    row("lock $app-new/$new true", is_silent=True),
    row("kv get $key", expect="$key"),
    row("kv put $app-new/$new value", after=[http.DELETE_KEY]),
    row("kv delete $app-new/$new", before=[http.PUT_KEY]),
    row("kv export $app/", expect="$key"),
    row("kv import @keys.json", files={"keys.json": '[{"key":"$app-new/$new","flags":0,"value":"dmFsdWU="}]'}, after=[http.DELETE_KEY]),
    ours("kv history $new/key", before=_HISTORY, after=_NO_HISTORY),
    ours("kv diff $new/key", before=_HISTORY, after=_NO_HISTORY, codes=(0, 1), expect="changed"),
    ours("kv rollback -yes -to=$now $new/key", first=["kv put $new/key newest"], before=_HISTORY, after=_NO_HISTORY),
    ours("kv history enable $new/", admin=True, after=[http.DROP_HISTORY]),
    ours("kv history disable $new/", admin=True, before=[http.KEEP_HISTORY]),
    ours("kv history list", admin=True, expect="$new", before=[http.KEEP_HISTORY], after=[http.DROP_HISTORY]),
    ours("kv history purge $new/key", admin=True, before=[*_HISTORY, http.DELETE_VERSION], after=[http.DROP_HISTORY]),
    ours(f"query create {_QUERY}", after=[http.DELETE_QUERY]),
    ours(f"query update $id {_QUERY}", before=[http.CREATE_QUERY], after=[http.DELETE_QUERY]),
    ours("query delete $id", before=[http.CREATE_QUERY]),
    ours("query execute $query_name"),
    ours("query explain $query_name"),
    ours("query read $query"),
    ours("query list", expect="$query"),
    ours("changes"),
    ours("sessions", admin=True, expect="$query_name"),
    ours("checks", admin=True, expect="$new", before=[_FAILING], after=[http.DEREGISTER], codes=(0, 1, 2)),
    ours("explain $service", expect="$service"),
    ours("status", admin=True, codes=(0, 1, 2)),
    row("operator autopilot get-config", admin=True),
    row("operator autopilot set-config -max-trailing-logs=250", admin=True),
    ours("operator autopilot state", admin=True),
    row("operator raft list-peers", admin=True),
    ours("operator usage instances", admin=True),
    ours("move diff $url $url", admin=True),
    row(_SAVE, admin=True),
    row("snapshot inspect saved.snap", admin=True, first=[_SAVE]),
    ours("snapshot list .", admin=True, first=[_SAVE]),
    *_acl_records(),
    acl("acl token clone -id=$token", after=["DELETE /v1/acl/token/$id"]),
    acl("acl set-agent-token replication $uuid"),
    acl("acl explain GET /v1/kv/$key", admin=False, only_rostra=True),
    acl("acl templated-policy list", only_rostra=True),
    acl("acl templated-policy read -name=builtin/service", only_rostra=True),
    acl("acl templated-policy preview -name=builtin/service -var=name:$service", only_rostra=True),
    acl("login -method=$method -bearer-token-file=jwt -token-sink-file=token", files={"jwt": "$jwt"}, is_silent=True),
    acl("logout -token=$secret", before=[http.LOGIN], is_silent=True),
    secure(_GRANT),
    secure("rotate token $new", first=[_GRANT]),
    secure("invite"),
    secure("invite list"),
    secure("invite revoke $id", before=[http.INVITE]),
    secure("node list"),
    secure("node grant $agent -policy=$policy_name"),
    secure("link invite -policy=$policy_name $new", after=[http.REVOKE_LINK]),
    secure("link list", expect="$new", before=[http.INVITE_LINK], after=[http.REVOKE_LINK]),
    secure("link revoke $new", before=[http.INVITE_LINK]),
    secure("secrets export secrets"),
    secure("rotate status"),
    secure("rotate backup-key backup.key"),
    secure("rotate gossip-key"),
    secure("rotate authority"),
    row("version"),
    row("keygen"),
    row("validate agent.json", files=_CONFIGURATION),
    row("tls ca create"),
    row("tls cert create -server", first=["tls ca create"]),
    ours("help"),
    ours("completion bash"),
    ours("init -servers=127.0.0.1 secrets"),
    ours("move check agent.json", files=_CONFIGURATION),
    ours("node key"),
    ours("proto contracts"),
    ours("snapshot keygen backup.key"),
    ours("xds bootstrap"),
    row("snapshot restore saved.snap", admin=True, first=[_SAVE]),
)

REASONS: Final = {
    **dict.fromkeys(SERVERS, "runs until it is stopped; `one_node.py` times its start"),
    "monitor": "runs until it is interrupted; its route has a row",
    "leave": http.ENDS_AGENT,
    "force-leave": http.NEEDS_MEMBER,
    "node remove": http.NEEDS_MEMBER,
    "operator raft remove-peer": http.NEEDS_SERVER,
    "operator raft transfer-leader": http.NEEDS_SERVER,
    "link add": http.NEEDS_CLUSTER,
    "link remove": http.NEEDS_CLUSTER,
    "acl bootstrap": http.ONLY_ONCE,
    "rotate all": http.REPLACES_TOKEN,
    "move back": "needs a data directory that a stopped agent took over from Consul",
}
