"""``rostra watch``: prints nodes, services, checks, keys or events once, or passes them to a handler whenever they change.

As in Consul (https://developer.hashicorp.com/consul/commands/watch and …/docs/dynamic-app-config/watches), the handler is a child process
that gets the JSON on its standard input, and ``CONSUL_INDEX`` in its environment. A ``Follower`` holds the state of the watch: its request,
the index for the next blocking query, and the pause after a failure. Its method ``take`` turns a response into the handler's input, which
is empty if nothing has changed.
"""

import json
import os
import signal
import subprocess
import time
from collections.abc import Sequence
from typing import Final

from rostra.cli import exits
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api, ApiResponse
from rostra.cli.output import print_error, print_json, reason_of
from rostra.cli.processes.child import Child, command_line
from rostra.common.watches.follower import INDEX_VARIABLE, NO_TOKEN, Follower, is_empty_for_lack_of_token
from rostra.common.watches.types import TYPES, Watched
from rostra.errors import PermissionDenied, RostraError

RETRY_S: Final = 1.0
RETRY_MAX_S: Final = 5.0
"""The maximum pause before a retry. It is short, because every query fails during an outage, and the watch must resume soon afterwards."""


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "watch",
        "Shows the current nodes, services, checks or keys, or recent events. If a program is specified, runs it with the data as JSON "
        "on standard input, at startup and after each change. For events, later runs receive only the new events. Ctrl-C or SIGTERM "
        "stops the watch, the program and its child processes.",
        arguments="[PROGRAM [ARGUMENT...]]",
        ends_at_arguments=True,
    )
    add_server_flags(parser)
    parser.value("type", f"What to watch: {', '.join(TYPES)}.", metavar="type")
    parser.value("service", "The service to watch; for the type service, and for checks.", metavar="name")
    parser.values("tag", "Only instances with this tag; may be repeated. For the type service.", metavar="tag")
    parser.switch("passingonly", "Only instances whose checks are all passing. For the type service.", takes_word=True)
    parser.value("state", "Only checks in this state: any, passing, warning or critical. For the type checks.", metavar="state")
    parser.value("key", "The key to watch. For the type key.", metavar="key")
    parser.value("prefix", "The key prefix to watch. For the type keyprefix.", metavar="text")
    parser.value("name", "Only events with this name. For the type event.", metavar="name")
    parser.value("filter", "A filter expression. For the types nodes, services, service and checks.", metavar="expression")
    parser.switch("shell", "Run the program in a shell ($SHELL, or /bin/sh).", default=True)
    options = parser.parse(arguments)
    given = {name: value for name in Watched._fields[1:] if (value := getattr(options, name))}
    for name in given.keys() & {"key", "prefix"}:  # a key is the bytes that were typed, as for rostra kv
        given[name] = os.fsencode(given[name]).decode("utf-8", "surrogateescape")
    follower = Follower(Watched(options.type, **given), RETRY_S, RETRY_MAX_S)
    api = Api(options, prints_lists=True)
    api.get("/v1/agent/self", "querying Consul agent", dict)
    if not options.arguments:
        response = api.blocking_query(follower.path, "querying Consul agent", 0, follower.query, may_be_missing=True)
        print_json(json.loads(follower.take(*response)))
        return exits.OK
    previous_handlers = {number: signal.signal(number, signal.default_int_handler) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        return _follow(api, follower, f"watching {options.type}", command_line(options.arguments, in_shell=options.shell))
    except KeyboardInterrupt:
        return exits.OK  # Ctrl-C is the normal way to stop
    finally:
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)


def _follow(api: Api, follower: Follower, doing: str, command: Sequence[str]) -> int:
    """Runs the handler with each new result, until the handler fails. Failed queries are retried."""
    while True:
        try:
            index, response = api.blocking_query(
                follower.path, doing, follower.index, follower.query, may_be_missing=True, check=_refuse_emptied
            )
        except RostraError as error:
            delay_s = follower.failed()
            print_error(f"Watch errored: {error}; retrying in {delay_s:g} s")
            time.sleep(delay_s)
            continue
        if (document := follower.take(index, response)) and (code := _handle(command, document, index)) != exits.OK:
            return code


def _refuse_emptied(response: ApiResponse) -> None:
    """Raises ``PermissionDenied`` if a response is empty only because of ACLs, so that the handler does not act on missing data."""
    if is_empty_for_lack_of_token(response.headers, response.body):
        raise PermissionDenied(f"{NO_TOKEN}, so the program is not run. Use -token, or set CONSUL_HTTP_TOKEN")


def _handle(command: Sequence[str], document: bytes, index: int) -> int:
    try:
        child = Child(command, {INDEX_VARIABLE: str(index)}, stdin=subprocess.PIPE)
    except OSError as error:
        print_error(f"Error starting handler: {command[0]}: {reason_of(error)}")
        return exits.FAILED
    with child:
        child.feed(document)
        code = child.wait()
    if code:
        how = f"exit status {code}" if code > 0 else f"signal {-code}"
        print_error(f"Error executing handler: {how}")
        return exits.FAILED
    return exits.OK
