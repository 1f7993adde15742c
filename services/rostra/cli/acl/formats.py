"""Formats tokens, policies, roles, auth methods and binding rules for the ``acl`` commands, in Consul's layout byte for byte."""

import json
from collections.abc import Iterable, Iterator, Mapping
lazy from base64 import b64decode
lazy from typing import Any

type Object = Mapping[str, Any]
"""An object as the API returns it."""

INDENT = "   "
TOKEN_COLUMN, METHOD_COLUMN, COLUMN = 18, 15, 14
"""The column at which values start: for tokens, for a single auth method, and for everything else."""


def token(token: Object, *, is_detailed: bool, is_listed: bool = False) -> str:
    """Formats a token. In a list, Consul omits the secret and adds the line ``Legacy``, which marks tokens with the rule syntax before
    version 1.4."""
    rows = ({"Name": token["Name"]} if token.get("Name") else {}) | {"AccessorID": token["AccessorID"]}
    if not is_listed:
        rows["SecretID"] = token["SecretID"]
    rows |= {"Description": token["Description"], "Local": _boolean(token["Local"])}
    if method := token.get("AuthMethod"):
        rows["Auth Method"] = method
    if account := token.get("Account"):
        rows["Account"] = account
    if replaces := token.get("Replaces"):
        rows["Replaces"] = replaces
    rows["Create Time"] = _time(token["CreateTime"])
    if expiration := token.get("ExpirationTime"):
        rows["Expiration Time"] = _time(expiration)
    if is_listed:
        rows["Legacy"] = _boolean(token.get("Legacy", False))
    return _fields(rows | _meta(token, is_detailed), TOKEN_COLUMN) + _links(token) + _expansion(token) + "\n"


def tokens(tokens: Iterable[Object], *, is_detailed: bool) -> str:
    return "".join(token(each, is_detailed=is_detailed, is_listed=True) for each in tokens)


def policy(policy: Object, *, is_detailed: bool) -> str:
    rows = {"ID": policy["ID"], "Name": policy["Name"], **_policy_fields(policy), **_meta(policy, is_detailed)}
    return f"{_fields(rows)}Rules:\n{policy.get('Rules', '')}\n"


def policies(policies: Iterable[Object], *, is_detailed: bool) -> str:
    return _listed((each["Name"], _fields({"ID": each["ID"], **_policy_fields(each), **_meta(each, is_detailed)})) for each in policies)


def role(role: Object, *, is_detailed: bool) -> str:
    rows = {"ID": role["ID"], "Name": role["Name"], "Description": role["Description"], **_meta(role, is_detailed)}
    return _fields(rows) + _links(role) + "\n"


def roles(roles: Iterable[Object], *, is_detailed: bool) -> str:
    return _listed(
        (each["Name"], _fields({"ID": each["ID"], "Description": each["Description"], **_meta(each, is_detailed)}) + _links(each))
        for each in roles
    )


def auth_method(method: Object, *, is_detailed: bool) -> str:
    rows = {"Name": method["Name"], **_method_fields(method)}
    for label in ("MaxTokenTTL", "TokenLocality", "TokenNameFormat"):
        if value := method.get(label):
            rows[label] = value
    config = json.dumps(method.get("Config"), indent=2, ensure_ascii=False)
    return f"{_fields(rows | _meta(method, is_detailed), METHOD_COLUMN)}Config:\n{config}\n"


def auth_methods(methods: Iterable[Object], *, is_detailed: bool) -> str:
    return _listed((each["Name"], _fields(_method_fields(each) | _meta(each, is_detailed))) for each in methods)


def binding_rule(rule: Object, *, is_detailed: bool) -> str:
    return _fields({"ID": rule["ID"], **_rule_fields(rule), **_meta(rule, is_detailed)}) + "\n"


def binding_rules(rules: Iterable[Object], *, is_detailed: bool) -> str:
    return _listed((each["ID"], _fields(_rule_fields(each) | _meta(each, is_detailed))) for each in rules)


def _fields(rows: Mapping[str, str], column: int = COLUMN) -> str:
    return "".join(f"{label}: ".ljust(column) + value + "\n" for label, value in rows.items())


def _listed(blocks: Iterable[tuple[str, str]]) -> str:
    """Formats each object indented under its name, with an empty line at the end. Returns an empty string for no objects."""
    text = "".join(f"{name}:\n{_indented(block)}" for name, block in blocks)
    return f"{text}\n" if text else ""


def _indented(block: str) -> str:
    return "".join(INDENT + line for line in block.splitlines(keepends=True))


def _policy_fields(policy: Object) -> dict[str, str]:
    return {"Description": policy["Description"], "Datacenters": ", ".join(policy.get("Datacenters") or ())}


def _method_fields(method: Object) -> dict[str, str]:
    name = {"DisplayName": method["DisplayName"]} if method.get("DisplayName") else {}
    return {"Type": method["Type"], **name, "Description": method.get("Description", "")}


def _rule_fields(rule: Object) -> dict[str, str]:
    fields = {name: rule.get(name, "") for name in ("AuthMethod", "Description", "BindType", "BindName", "Selector")}
    variables = ", ".join(f"{name}: {value}" for name, value in sorted((rule.get("BindVars") or {}).items()))
    return fields | ({"BindVars": variables} if variables else {})


def _meta(item: Object, is_detailed: bool) -> dict[str, str]:
    """Returns the rows that ``-meta`` adds: the content hash and the Raft indexes."""
    if not is_detailed:
        return {}
    digest = {"Hash": b64decode(item["Hash"]).hex()} if item.get("Hash") else {}
    return {**digest, "Create Index": str(item["CreateIndex"]), "Modify Index": str(item["ModifyIndex"])}


def _links(item: Object) -> str:
    """Formats the policies, roles and identities of a token or role. Empty sections are omitted."""
    return "".join(f"{title}:\n{_indented(lines)}" for title, lines in _sections(item) if lines)


def _expansion(token: Object) -> str:
    """Formats the extra sections of a token that was read with ``-expanded``: its policies, its roles and the server's settings."""
    if "ResolvedByAgent" not in token:
        return ""
    settings = {
        "Server": token["ResolvedByAgent"],
        "Default Policy": token["AgentACLDefaultPolicy"],
        "Down Policy": token["AgentACLDownPolicy"],
    }
    sections = {
        "Expanded Policies": "".join(policy(each, is_detailed=False).rstrip() + "\n" for each in token["ExpandedPolicies"] or ()),
        "Expanded Roles": "".join(role(each, is_detailed=False).rstrip() + "\n" for each in token["ExpandedRoles"] or ()),
        "Agent Configuration": _fields(settings, TOKEN_COLUMN),
    }
    return "".join(f"{title}:\n{_indented(lines)}" for title, lines in sections.items() if lines)


def _sections(item: Object) -> Iterator[tuple[str, str]]:
    for title in ("Policies", "Roles"):
        yield title, "".join(f"{link['ID']} - {link['Name']}\n" for link in item.get(title) or ())
    services = item.get("ServiceIdentities") or ()
    yield "Service Identities", "".join(f"{each['ServiceName']} (Datacenters: {_datacenters(each)})\n" for each in services)
    nodes = item.get("NodeIdentities") or ()
    yield "Node Identities", "".join(f"{each['NodeName']} (Datacenter: {each['Datacenter']})\n" for each in nodes)
    templates = item.get("TemplatedPolicies") or ()
    yield "Templated Policies", "".join(f"{each['TemplateName']} ({_variables(each)})\n" for each in templates)


def _variables(template: Object) -> str:
    variables = [f"{name}: {value}" for name, value in sorted((template.get("TemplateVariables") or {}).items())]
    return ", ".join([*variables, f"Datacenters: {_datacenters(template)}"])


def _datacenters(identity: Object) -> str:
    return ", ".join(identity.get("Datacenters") or ["all"])


def _boolean(value: bool) -> str:
    return "true" if value else "false"


def _time(text: str) -> str:
    """Converts an RFC 3339 time to Go's default format, in which the offset also serves as the name of the time zone."""
    moment = text.replace("T", " ")
    if moment.endswith("Z"):
        return f"{moment[:-1]} +0000 UTC"
    offset = moment[-6:].replace(":", "")
    return f"{moment[:-6]} {offset} {offset}"
