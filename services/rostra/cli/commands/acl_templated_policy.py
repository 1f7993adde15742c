"""``rostra acl templated-policy``: lists, shows and previews the built-in policy templates."""

import json
from collections.abc import Sequence

from rostra.cli.acl.common_commands import required, show
from rostra.cli.acl.link_flags import templates_in, variable
from rostra.cli.acl.objects import POLICIES
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_json, print_text
from rostra.client.settings import quote
from rostra.errors import BadRequest


def run_list(arguments: Sequence[str]) -> None:
    options = _parser("list", "Lists the policy templates that can be applied to tokens and roles with -templated-policy.").parse(arguments)
    found = Api(options).get("/v1/acl/templated-policies", "Failed to retrieve the templated policy list", dict)
    if options.format == "json":
        print_json(found)
    else:
        print_text("".join(f"{name}\n" for name in sorted(found)))


def run_read(arguments: Sequence[str]) -> None:
    parser = _parser("read", "Shows the rules of a template. {{.Name}} is the placeholder for the name variable.")
    parser.value("name", "The name of the template.", metavar="name")
    options = parser.parse(arguments)
    name = required(options, "name")
    found = Api(options).get(f"/v1/acl/templated-policy/name/{quote(name)}", f'reading templated policy "{name}"', dict)
    if options.format == "json":
        print_json(found)
    else:
        print_text(f"{found['Template'].strip()}\n")


def run_preview(arguments: Sequence[str]) -> int:
    parser = _parser(
        "preview",
        """
        Shows the policy that a template generates.

            rostra acl templated-policy preview -name builtin/service -var name:web
        """,
    )
    parser.value("name", "The name of the template.", metavar="name")
    parser.values("var", "A variable of the template; may be repeated.", metavar="name:value", convert=variable)
    parser.value("file", 'A file to use instead of -name and -var: TemplatedPolicy "builtin/service" { Name = "web" }.', metavar="path")
    options = parser.parse(arguments)
    if options.file:
        first, *more = templates_in(options.file)
        if more or options.name or options.var:
            raise BadRequest("Error! Only one template can be previewed: specify a file with one template, or -name and -var", field="file")
        name, variables = first["TemplateName"], first.get("TemplateVariables", {})
    else:
        name, variables = required(options, "name"), dict(options.var)
    path, body = f"/v1/acl/templated-policy/preview/{quote(name)}", json.dumps(variables).encode()
    response = Api(options).request("POST", path, f'previewing templated policy "{name}"', body=body)
    return show(options, POLICIES, json.loads(response.body))


def _parser(verb: str, description: str) -> Parser:
    parser = Parser(f"acl templated-policy {verb}", description)
    add_server_flags(parser)
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    return parser
