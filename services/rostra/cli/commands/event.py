"""``rostra event``: sends a user event. https://developer.hashicorp.com/consul/commands/event"""

import json
import os
import re
from collections.abc import Sequence

from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api, Refused, path_of
from rostra.cli.output import print_line
from rostra.errors import BadRequest


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "event",
        """
        Sends an event to all agents of a datacenter, or to those that the filters match.
        The agents store the event for rostra watch -type=event and for /v1/event/list.

        A filter is a regular expression that may match anywhere in a name. Name, payload and filters are limited to about 430 bytes
        together.
        """,
        arguments="[PAYLOAD]",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.value("datacenter", "The datacenter to send the event to. Defaults to the agent's datacenter.", metavar="name")
    parser.value("name", "The name of the event.", metavar="name")
    parser.value("node", "Send only to agents with a matching node name.", metavar="regexp")
    parser.value("service", "Send only to agents with a matching service ID or name.", metavar="regexp")
    parser.value("tag", "Send only to agents with a matching tag on that service. Requires -service.", metavar="regexp")
    options = parser.parse(arguments)
    if not options.name:
        raise BadRequest("Event name must be specified", field="name")
    if options.tag and not options.service:
        raise BadRequest("Cannot provide tag filter without service filter.", field="tag")
    query = {name: value for name in ("node", "service", "tag") if (value := getattr(options, name))}
    payload = os.fsencode(options.arguments[0]) if options.arguments else b""
    try:
        response = Api(options).request("PUT", path_of("event", "fire", options.name), "firing event", query, payload)
    except Refused as refused:
        if found := re.search(r"\(Invalid (node|service|tag) filter: (.*)\)$", str(refused)):
            raise BadRequest(f"Failed to compile {found[1]} filter regexp: {found[2]}", field=found[1]) from None
        raise
    print_line(f"Event ID: {json.loads(response.body)['ID']}")
