"""The flags that give a token or role its *links*: policies, roles, service identities, node identities and templated policies."""

import re
from collections.abc import Iterator, Sequence

from rostra.cli.acl.objects import POLICIES, ROLES, AccessObjects, Object
from rostra.cli.files import text_of
from rostra.cli.flags import Namespace, Parser
from rostra.cli.http_api import Api
from rostra.errors import BadRequest
lazy from rostra.common.text.document import Node, SyntaxProblem, Table, read_hcl

type Links = dict[str, list[Object]]
"""The links that the flags specify, by the name of the API field. Fields without links are absent."""

FLAGS = {
    "policy-id": ("A policy ID, or a unique prefix of it", "id"),
    "policy-name": ("A policy name", "name"),
    "role-id": ("A role ID, or a unique prefix of it", "id"),
    "role-name": ("A role name", "name"),
    "service-identity": (
        "The permissions that a service of this name needs to register itself and to discover all others, everywhere or in the listed "
        "datacenters",
        "name[:datacenter,...]",
    ),
    "node-identity": ("The permissions that the agent of this node needs to register it, in this datacenter", "name:datacenter"),
}
"""The help text and the value placeholder of each flag. All may be repeated."""


def add_link_flags(parser: Parser, *, has_roles: bool) -> None:
    for name, (text, metavar) in FLAGS.items():
        if has_roles or not name.startswith("role"):
            parser.values(name, f"{text}; may be repeated.", metavar=metavar)
    parser.value("templated-policy", "A templated policy to apply. See acl templated-policy list.", metavar="name")
    parser.values("var", "A variable of the template; may be repeated.", metavar="name:value", convert=variable)
    parser.value("templated-policy-file", 'A file with templates: TemplatedPolicy "builtin/service" { Name = "web" }.', metavar="path")


def add_append_flags(parser: Parser) -> None:
    """Adds the ``-append-*`` flags, which add links to those that a token already has."""
    for name, (_, metavar) in FLAGS.items():
        parser.values(f"append-{name}", f"Like -{name}, but adds to the token's existing entries.", metavar=metavar)
    parser.value("append-templated-policy", "Like -templated-policy, but adds to the token's existing entries.", metavar="name")
    parser.value("append-templated-policy-file", "Like -templated-policy-file, but adds to the token's existing entries.", metavar="path")


def links(options: Namespace, api: Api, prefix: str = "") -> Links:
    """Returns the links from the flags whose names start with ``prefix``. Queries the agent only to complete partial IDs."""

    def given(name: str) -> Sequence[str]:
        texts: Sequence[str] = getattr(options, prefix + name, ())
        return texts

    policies, roles = AccessObjects(api, POLICIES), AccessObjects(api, ROLES)
    found = {
        "Policies": [{"Name": name} for name in given("policy_name")] + [{"ID": policies.full_id(text)} for text in given("policy_id")],
        "Roles": [{"Name": name} for name in given("role_name")] + [{"ID": roles.full_id(text)} for text in given("role_id")],
        "ServiceIdentities": [_service_identity(text) for text in given("service_identity")],
        "NodeIdentities": [_node_identity(text) for text in given("node_identity")],
        "TemplatedPolicies": _templated(options, prefix),
    }
    return {field: links for field, links in found.items() if links}


def required_links(options: Namespace, api: Api, what: str, *, has_roles: bool) -> Links:
    """Returns the links from the flags. Raises ``BadRequest`` if there are none."""
    if given := links(options, api):
        return given
    flags = "-policy-name, -policy-id, " + ("-role-name, -role-id, " if has_roles else "") + "-service-identity, or -node-identity"
    raise BadRequest(f"Cannot create a {what} without specifying {flags} at least once")


def merge(current: Sequence[Object], given: Sequence[Object]) -> list[Object]:
    """Returns the current links merged with the given ones. A given link replaces a current one with the same name."""
    merged = [*current]
    for link in given:
        position = next((position for position, old in enumerate(merged) if _is_same(old, link)), len(merged))
        merged[position : position + 1] = [link]
    return merged


def _is_same(old: Object, new: Object) -> bool:
    """Whether two links agree in all fields that both have, apart from their datacenters."""
    names = old.keys() & new.keys() - {"Datacenters"}
    return bool(names) and all(old[name] == new[name] for name in names)


def variable(text: str) -> tuple[str, str]:
    """Parses ``name:value`` or ``name=value``, and capitalizes the name as the API expects."""
    found = re.fullmatch(r"(\w+)[:=](.*)", text, re.DOTALL)
    if found is None:
        raise ValueError(f'missing ":" in {text!r}')
    return found[1].capitalize(), found[2]


def templates_in(path: str) -> list[Object]:
    """Returns the templated policies in an HCL or JSON file, which has a block ``TemplatedPolicy "NAME" { VARIABLES }`` for each."""

    def blocks(node: Node) -> Iterator[Table]:
        for each in node.value if isinstance(node.value, list) else [node]:
            if not isinstance(each.value, Table):
                raise BadRequest(f"{path}:{each.line}: expected a block", field="file")
            yield each.value

    try:
        document = read_hcl(text_of(f"@{path}", "the templated policies"))
    except SyntaxProblem as problem:
        raise BadRequest(f"{path}:{problem.line}: {problem}", field="file") from None
    found = []
    for key, node in document.entries:
        if key.lower() != "templatedpolicy":
            raise BadRequest(f'{path}:{node.line}: unknown key "{key}"; expected TemplatedPolicy', field="file")
        for name, inner in (entry for table in blocks(node) for entry in table.entries):
            found += [_template(name, {key.capitalize(): value.plain() for key, value in each.entries}) for each in blocks(inner)]
    if not found:
        raise BadRequest(f"{path}: no TemplatedPolicy block found", field="file")
    return found


def _templated(options: Namespace, prefix: str) -> list[Object]:
    if options.var and not (options.templated_policy or getattr(options, "append_templated_policy", "")):
        raise BadRequest("Error! -var requires -templated-policy", field="var")
    name, path = getattr(options, f"{prefix}templated_policy"), getattr(options, f"{prefix}templated_policy_file")
    return [*([_template(name, dict(options.var))] if name else ()), *(templates_in(path) if path else ())]


def _template(name: str, variables: Object) -> Object:
    return {"TemplateName": name, "TemplateVariables": variables} if variables else {"TemplateName": name}


def _service_identity(text: str) -> Object:
    name, *datacenters = text.split(":")
    if len(datacenters) > 1:
        raise BadRequest(f'Malformed -service-identity argument: "{text}"', field="service-identity")
    return {"ServiceName": name, "Datacenters": datacenters[0].split(",")} if datacenters else {"ServiceName": name}


def _node_identity(text: str) -> Object:
    name, *datacenter = text.split(":")
    if len(datacenter) != 1:
        raise BadRequest(f'Malformed -node-identity argument: "{text}"', field="node-identity")
    return {"NodeName": name, "Datacenter": datacenter[0]}
