"""The table of all ``rostra`` commands. Dispatches the command line, and turns errors into messages and exit codes.

A client command calls an agent over Consul's HTTP API. A tool needs no agent. A server command runs in the foreground: the agent, one of
its six roles, or all six as separate processes (``up``).

``rostra catalog`` is both: with ``nodes``, ``services`` or ``datacenters`` it is a client command, with flags or ``ROSTRA_`` variables it
runs the role, and alone it lists both uses. The exit codes are in ``rostra.cli.exits``; a missing command gives 127, as in Consul.
"""

import errno
import importlib
import io
import os
import sys
from collections.abc import Callable, Sequence
lazy import textwrap

from rostra.cli import exits
from rostra.cli.flags import HELP_FLAGS, HelpRequested
from rostra.cli.output import discard_pending_output, print_error, print_hint, print_line, print_text
from rostra.common.terminal import width
from rostra.errors import NoLeader, RostraError
lazy from rostra.cli.http_api import NO_TOKEN_HINT, Refused
lazy from rostra.cli.suggestions import suggest
lazy from rostra.common.system import RUNS_AGENTS

SERVERS = {
    "agent": "Run an agent: all roles of a node in one process",
    "gossip": "Run only the gossip role: membership and failure detection",
    "consensus": "Run only the consensus role: the Raft log",
    "catalog": "Run only the catalog role: nodes, services, checks",
    "dns": "Run only the dns role: the DNS server",
    "gateway": "Run only the gateway role: the HTTP API",
    "local": "Run only the local role: this node's services and checks",
    "up": "Run a server as six processes, or a whole cluster, for evaluation",
}
CLIENTS = {
    "acl auth-method create": "Create an auth method for rostra login",
    "acl auth-method delete": "Delete an auth method and the tokens that it created",
    "acl auth-method list": "List the auth methods",
    "acl auth-method read": "Show an auth method",
    "acl auth-method update": "Change an auth method",
    "acl binding-rule create": "Define the permissions that an auth method grants",
    "acl binding-rule delete": "Delete a binding rule",
    "acl binding-rule list": "List the binding rules",
    "acl binding-rule read": "Show a binding rule",
    "acl binding-rule update": "Change a binding rule",
    "acl bootstrap": "Create the initial management token",
    "acl explain": "Show which rule allows or denies a request",
    "acl policy create": "Create a policy: a named set of rules",
    "acl policy delete": "Delete a policy",
    "acl policy list": "List the policies",
    "acl policy read": "Show a policy with its rules",
    "acl policy update": "Change a policy",
    "acl role create": "Create a role: a named set of policies and identities",
    "acl role delete": "Delete a role",
    "acl role list": "List the roles",
    "acl role read": "Show a role",
    "acl role update": "Change a role",
    "acl set-agent-token": "Set one of an agent's tokens",
    "acl templated-policy list": "List the templated policies",
    "acl templated-policy preview": "Show the rules that a template generates for a name",
    "acl templated-policy read": "Show a template",
    "acl token clone": "Create a token with the permissions of another",
    "acl token create": "Create a token",
    "acl token delete": "Delete a token",
    "acl token list": "List the tokens, without their secrets",
    "acl token read": "Show a token",
    "acl token update": "Change a token",
    "catalog datacenters": "List the known datacenters",
    "catalog nodes": "List the nodes of a datacenter",
    "catalog services": "List the services of a datacenter",
    "changes": "Show recent changes to nodes, services, checks and keys",
    "event": "Send an event to the agents of a datacenter",
    "explain": "Show why instances of a service are not in DNS",
    "force-leave": "Mark a failed member as left",
    "grant": "Create a token and a connection file for a user or application",
    "info": "Show an agent's counters",
    "invite": "Print an invitation that lets new nodes join the cluster",
    "invite list": "List the valid invitations",
    "invite revoke": "Revoke an invitation, or the admission of a node",
    "join": "Join an agent to a cluster",
    "keyring": "List and change the gossip encryption keys",
    "kv delete": "Delete a key, or all keys with a prefix",
    "kv diff": "Show the changes to a key or a prefix that has key history",
    "kv export": "Export keys as JSON",
    "kv get": "Show a key, or all keys with a prefix",
    "kv history": "List the versions of a key, with time and author",
    "kv history disable": "Disable key history for a prefix, and delete its versions",
    "kv history enable": "Enable key history for a prefix",
    "kv history list": "List the prefixes that have key history enabled",
    "kv history purge": "Delete the old versions of a key",
    "kv import": "Import keys from an exported file",
    "kv put": "Write a key",
    "kv rollback": "Roll back a key or a prefix to an earlier time",
    "leave": "Leave the cluster and stop the agent",
    "link add": "Add another secure cluster as a read-only datacenter",
    "link invite": "Print an invitation that lets another cluster discover services here",
    "link list": "List the links to and from other clusters",
    "link remove": "Remove a linked datacenter",
    "link revoke": "Revoke another cluster's access to this one",
    "lock": "Run a program while holding a lock",
    "login": "Exchange credentials from another system for a token",
    "logout": "Delete the token that rostra login created",
    "maint": "Enable or disable maintenance mode for a node or service",
    "members": "List the members of the cluster",
    "monitor": "Stream an agent's log",
    "move diff": "Compare two clusters or snapshots, of Consul or rostra",
    "node grant": "Set the policies with which a node registers its services",
    "node key": "Print a private key for a secure server on several hosts",
    "node list": "List the nodes that a secure cluster has admitted",
    "node remove": "Remove a node from a secure cluster permanently",
    "operator autopilot get-config": "Show the autopilot settings",
    "operator autopilot set-config": "Change the autopilot settings",
    "operator autopilot state": "Show the health of the servers, or wait between restarts",
    "operator raft list-peers": "List the servers of the Raft configuration",
    "operator raft remove-peer": "Remove a server from the Raft configuration",
    "operator raft transfer-leader": "Transfer leadership to another server",
    "operator usage instances": "Count the nodes, services and instances",
    "query create": "Create a prepared query, which finds healthy instances",
    "query delete": "Delete a prepared query",
    "query execute": "List the instances that a prepared query finds",
    "query explain": "Show the prepared query that matches a name",
    "query list": "List the prepared queries",
    "query read": "Show a prepared query",
    "query update": "Replace a prepared query",
    "reload": "Reload an agent's configuration",
    "rotate all": "Lock out a compromised server, and replace all secrets",
    "rotate authority": "Replace the CA and all certificates while the cluster runs",
    "rotate backup-key": "Replace the backup encryption key",
    "rotate gossip-key": "Replace the gossip key while the cluster runs",
    "rotate status": "Show the progress of a gossip key or CA rotation",
    "rotate token": "Replace the token of a grant, or the management token",
    "rtt": "Estimate the round-trip time between two nodes",
    "secrets export": "Write the files of rostra init again, with the current secrets",
    "services deregister": "Deregister services from an agent",
    "services register": "Register services with an agent",
    "snapshot restore": "Restore the catalog from a snapshot",
    "snapshot save": "Save a snapshot of the catalog to a file",
    "status": "Show whether a node is healthy, and if not, what to do",
    "watch": "Run a program whenever nodes, services, checks or keys change, or an event arrives",
}
TOOLS = {
    "completion": "Print a shell completion script",
    "help": "Show this page, or the help of a command",
    "init": "Generate the secrets for a new cluster",
    "keygen": "Generate a gossip encryption key",
    "move back": "Return a data directory to Consul, with the current services",
    "move check": "Show what a migration from Consul would lose, and what to set",
    "proto": "Write the .proto files of the gRPC API, to generate stubs for any language",
    "snapshot inspect": "Verify a snapshot and show its contents",
    "snapshot keygen": "Generate a backup encryption key",
    "snapshot list": "List the backups in a directory or a bucket",
    "tls ca create": "Create a certificate authority for a cluster",
    "tls cert create": "Create a certificate for an agent or a client",
    "validate": "Check configuration files and show the resulting settings",
    "version": "Show the version",
    "xds bootstrap": "Print the configuration with which gRPC clients find services by xds:///NAME",
}
MISSING = {
    "config": "configuration entries",
    "connect": "the service mesh",
    "debug": "debug archives",
    "exec": "remote execution",
    "intention": "the service mesh",
    "peering": "cluster peering",
    "resource": "resources",
    "services export": "cluster peering",
    "services exported-services": "cluster peering",
    "troubleshoot": "the service mesh",
}
"""Consul's commands that this version lacks, each with the name that the HTTP API uses for the feature."""
ACCESS_CONTROL = "Manage access control: tokens, policies, roles and logins; rostra acl -h lists the commands"
"""The line that stands for the many ``acl`` commands in the overview."""
COMMANDS = {**CLIENTS, **TOOLS}
"""The commands that exit when their work is done, unlike the servers."""
NOT_ON_WINDOWS = frozenset(
    {
        "completion",
        "init",
        "lock",
        "move back",
        "move check",
        "rotate all",
        "secrets export",
        "rotate backup-key",
        "rotate token",
        "validate",
        "watch",
    }
)
"""The commands that signal other processes or load parts of the agent, neither of which works on Windows."""
STALE_READS = frozenset({"catalog nodes", "catalog services", "kv export", "kv get", "operator raft list-peers", "snapshot save"})
"""The commands for which ``-stale`` is suggested when there is no leader. Many others accept the flag, but write."""
WIDTH = 120
"""The width of help that is redirected to a file."""
WORDS_MAX = max(command.count(" ") for command in COMMANDS) + 1
WRITE_ERRORS = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EBADF})
"""The errors of a failed write to an open file. They carry no file name."""


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the command line (``sys.argv`` by default), and returns the exit code."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    _open_streams()
    try:
        code = dispatch(arguments)
        sys.stdout.flush()
    except RostraError as error:
        print_error(str(error))
        _print_next_step(error, arguments)
        return exits.FAILED
    except KeyboardInterrupt:
        return exits.INTERRUPTED
    except UnicodeError as error:  # usually an argument or a variable that is not valid UTF-8
        print_error(f"rostra: not UTF-8: {error.object!a}" if isinstance(error, UnicodeEncodeError) else f"rostra: {error}")
        return exits.FAILED
    except BrokenPipeError:
        discard_pending_output()
        return exits.BROKEN_PIPE
    except OSError as error:
        if error.filename is None and error.errno not in WRITE_ERRORS:
            raise
        print_error(f"rostra: {error.filename or 'cannot write'}: {error.strerror}")
        discard_pending_output()
        return exits.FAILED
    return code


def _print_next_step(error: RostraError, arguments: Sequence[str]) -> None:
    """Prints advice after those errors of Consul's API that give none."""
    if not isinstance(error, Refused):
        return
    if error.needs_token:
        print_error(NO_TOKEN_HINT)
    elif error.reason == str(NoLeader()):
        words = _leading_words(arguments)
        is_read = not STALE_READS.isdisjoint((" ".join(words[:2]), " ".join(words)))
        is_stale = any(argument.lstrip("-") in ("stale", "stale=true") for argument in arguments if argument.startswith("-"))
        stale = " To read the last known data without a leader, add -stale." if is_read and not is_stale else ""
        print_hint(f"Run rostra status to see why there is no leader.{stale}")
    elif arguments[0] == "maint" and error.reason.startswith("No service registered"):
        print_hint("-service takes the ID of an instance on this agent. For an instance on another node, add -node NAME.")


def _open_streams() -> None:
    """Makes the standard streams usable.

    A closed stream (``>&-``) is opened on the null device, so that no socket gets its file descriptor. Characters that the output cannot
    encode are escaped.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        stream = getattr(sys, name)
        if stream is None:
            setattr(sys, name, open(os.devnull, mode, encoding="utf-8"))  # noqa: SIM115 (until the process ends)
        elif name == "stdout" and isinstance(stream, io.TextIOWrapper) and stream.errors in ("strict", "surrogateescape"):
            stream.reconfigure(errors="backslashreplace")


def dispatch(arguments: Sequence[str]) -> int:
    """Finds the command that the first words name, runs it with the remaining words, and returns the exit code."""
    if not arguments:
        print_error(overview())
        return exits.NO_COMMAND
    first, *rest = arguments
    if first in HELP_FLAGS:
        print_line(overview())
        return exits.OK
    if first in ("-v", "-version", "--version"):
        return _run_command("version", rest)
    if first == "help":
        return dispatch([*rest, "-h"])
    words = _leading_words(arguments)
    for count in range(len(words), 0, -1):
        if (command := " ".join(words[:count])) in COMMANDS:
            return _run_command(command, arguments[count:])
    # ``group`` has the commands that start with this word. ``catalog`` is both a group and a role; see the module docstring.
    group = [command for command in COMMANDS if command.startswith(f"{first} ")]
    is_role = not group or (len(words) == 1 and (rest or any(name.startswith("ROSTRA_") and value for name, value in os.environ.items())))
    if first in SERVERS and is_role:
        return _run_server(first, rest, group)
    return _report_unknown_command(words or [first], group, wants_help=any(argument in HELP_FLAGS for argument in arguments))


def _leading_words(arguments: Sequence[str]) -> list[str]:
    words: list[str] = []
    for argument in arguments[:WORDS_MAX]:
        if argument.startswith("-"):
            break
        words.append(argument)
    return words


def _run_command(command: str, arguments: Sequence[str]) -> int:
    if sys.platform == "win32" and command in NOT_ON_WINDOWS:
        raise RostraError(f"rostra {command}: this command is not supported on Windows")
    try:
        return function_of(command)(arguments) or exits.OK
    except HelpRequested as help_request:
        print_text(help_request.parser.format_help())
        return exits.OK


def function_of(command: str) -> Callable[[Sequence[str]], int | None]:
    """Imports and returns the function that runs a command of ``COMMANDS``, normally ``run`` in the command's module.

    The short commands of a group share a module: ``acl policy read`` is ``run_read`` in ``acl_policy``.
    """
    words = command.replace("-", "_").split()
    groups = ("catalog", "link", "node", "operator", "query", "services")
    is_shared = words[0] in groups or (words[0], len(words)) in (("acl", 3), ("invite", 2))
    if (words[0] == "rotate" and words[1] not in ("all", "token", "backup_key")) or (words[0], len(words)) == ("kv", 3):
        is_shared = True
    verb = f"_{words.pop()}" if is_shared else ""
    module = importlib.import_module(f"rostra.cli.commands.{'_'.join(words)}")
    function: Callable[[Sequence[str]], int | None] = getattr(module, f"run{verb}")
    return function


def _run_server(name: str, arguments: Sequence[str], group: Sequence[str]) -> int:
    if not RUNS_AGENTS:
        advice = "start it in a container, and set CONSUL_HTTP_ADDR to its address"
        raise RostraError(f"rostra {name}: an agent runs only on Linux and macOS; {advice}")
    if group and any(argument in HELP_FLAGS for argument in arguments):
        print_line(f"{_format_commands(group, COMMANDS)}\n\nWith flags instead of a subcommand, it runs the {name} service.\n")
    if name == "up":
        return function_of(name)(arguments) or exits.OK
    module = importlib.import_module("rostra.agent.main")
    code: int = module.main(arguments, None if name == "agent" else name)
    return code


def _report_unknown_command(words: Sequence[str], group: Sequence[str], *, wants_help: bool) -> int:
    """Lists the commands of a group, or reports an unknown command. Returns Consul's exit code: 1 within a group, otherwise 127."""
    written = " ".join(words)
    subcommands = [command for command in group if command.startswith(f"{written} ")]
    if subcommands:
        usage = f"Usage: rostra {written} <subcommand> [options]\n\n{_format_commands(subcommands, COMMANDS)}"
        if written in SERVERS:
            usage += f"\n\nTo run the {written} service, use flags instead of a subcommand; rostra {written} -h lists them:\n\n"
            usage += f"  rostra {written} -dev\n  rostra {written} -data-dir data"
        (print_line if wants_help else print_error)(usage)
        return exits.OK if wants_help else exits.FAILED
    for command in (" ".join(words[:2]), words[0]):
        if command in MISSING:
            print_error(f"rostra {command}: rostra does not have {MISSING[command]}; see docs/reference/differences.md")
            return exits.FAILED if group else exits.NO_COMMAND
    suggestion = suggest(words, (*COMMANDS, *SERVERS))
    hint = f' (did you mean "{suggestion}"?)' if suggestion else ""
    written = written if group else words[0]
    help_of = f"rostra {words[0]} -h" if group else "rostra -h"
    print_error(f'rostra: there is no command "{written}"{hint}; {help_of} lists them')
    return exits.FAILED if group else exits.NO_COMMAND


def overview() -> str:
    """Returns the text of ``rostra -h``."""
    clients = {"acl": ACCESS_CONTROL, **{command: text for command, text in CLIENTS.items() if not command.startswith("acl ")}}
    codes = {f"{code:<4}": meaning for code, meaning in exits.EXIT_CODES.items()}
    return "\n\n".join(
        [
            "Usage: rostra [--version] [-h] <command> [options]",
            _wrap("Service discovery and cluster membership. To try it: rostra agent -dev, and in another terminal: rostra members"),
            f"Servers, which run until they are stopped:\n\n{_format_commands(SERVERS, SERVERS)}",
            f"Clients, which connect to a running agent (rostra's or Consul's):\n\n{_format_commands(clients, clients)}",
            f"Tools, which need no agent:\n\n{_format_commands(TOOLS, TOOLS)}",
            _wrap(f"Consul commands that are not supported: {', '.join(command for command in MISSING if ' ' not in command)}."),
            _wrap("For help on a command, run rostra <command> -h. Set the agent's address with -http-addr or CONSUL_HTTP_ADDR."),
            f"Exit codes:\n\n{_format_commands(codes, codes, gap=1)}",
            f"Exit code 2, by command:\n\n{_format_commands(exits.NEGATIVE_RESULTS, exits.NEGATIVE_RESULTS)}",
        ]
    )


def _wrap(text: str, indent: str = "") -> str:
    return textwrap.fill(text, width(WIDTH), subsequent_indent=indent, break_on_hyphens=False)


def _format_commands(commands: Sequence[str] | dict[str, str], texts: dict[str, str], gap: int = 4) -> str:
    column = max(map(len, commands)) + gap
    return "\n".join(_wrap(f"  {command.ljust(column)}{texts[command]}", " " * (column + 2)) for command in commands)
