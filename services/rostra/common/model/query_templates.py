"""Expands prepared query templates. A template is a query that matches many names, and substitutes parts of the requested name into its
texts (https://developer.hashicorp.com/consul/api-docs/query#prepared-query-templates). No I/O.

The error texts are those of Consul 1.8.7. Only the expressions on that page are supported: ``${name.full}``, ``${name.prefix}``,
``${name.suffix}``, ``${match(N)}``, and ``${agent.segment}``, which is always empty. ``$$`` is a dollar sign.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from rostra.common.model.queries import NAME_PREFIX_MATCH, PreparedQuery, ServiceQuery
from rostra.common.model.rules import MAX_NAME_LENGTH
from rostra.common.text.patterns import PatternError, compile_pattern
from rostra.errors import BadRequest

_PART: Final = re.compile(r"\$\$|\$\{")
_EXPRESSION: Final = re.compile(r"(\s*)(?:match\s*\(\s*(-?[0-9]{1,9})\s*\)|([A-Za-z_][A-Za-z0-9_.]*)(\s*\()?)\s*(\})?")

type Fill = Callable[[str, str], str]
"""A function that returns a text with its expressions replaced. Its second argument names the field, for errors."""


class _RequestedName:
    """The name that a client requested, with the values that expressions derive from it."""

    def __init__(self, prefix: str, name: str, regexp: str) -> None:
        self._variables: Mapping[str, str] = {
            "name.full": name,
            "name.prefix": prefix,
            "name.suffix": name.removeprefix(prefix),
            "agent.segment": "",
        }
        self._groups: Sequence[str] = compile_pattern(regexp, has_groups=True).groups_in(name) if regexp else ()

    def fill(self, text: str, field: str) -> str:
        """Replaces the expressions in a text. Raises ``BadRequest``."""
        filled: list[str] = []
        offset = 0
        while (found := _PART.search(text, offset)) is not None:
            filled.append(text[offset : found.start()])
            offset = found.end()
            if found[0] == "$$":
                filled.append("$")
                continue
            expression = _EXPRESSION.match(text, offset)
            if expression is None or (expression[5] is None and expression[4] is None):
                raise _error(f"Bad format '{text}' in {field}: parse error: syntax error")
            filled.append(self._value(expression, text, field))
            offset = expression.end()
        result = "".join((*filled, text[offset:]))
        if len(result) > MAX_NAME_LENGTH:
            raise _error(f"{field} is too long after expansion for this name (limit: {MAX_NAME_LENGTH} characters)")
        return result

    def _value(self, expression: re.Match[str], text: str, field: str) -> str:
        space, number, variable, call, _ = expression.groups()
        if number is not None:
            return self._groups[int(number)] if 0 <= int(number) < len(self._groups) else ""
        if call is None and variable in self._variables:
            return self._variables[variable]
        what = "unknown function called" if call else "unknown variable accessed"
        column = expression.start() + len(space) + 1
        raise _error(f"Bad evaluation for '{text}' in {field}: 1:{column}: {what}: {variable}")


def check_template(query: PreparedQuery) -> None:
    """Checks the type, the pattern and all expressions of a template. Raises ``BadRequest``."""
    if query.template.type != NAME_PREFIX_MATCH:
        raise _error(f"Bad Template.Type '{query.template.type}'")
    fill_template(query, query.name)


def fill_template(query: PreparedQuery, name: str) -> PreparedQuery:
    """Returns the query that results from expanding the template for a name. Raises ``BadRequest``."""
    try:
        fill = _RequestedName(query.name, name, query.template.regexp).fill
    except PatternError as error:
        raise _error(f"Bad Regexp: error parsing regexp: {error}: `{query.template.regexp}`") from None
    service = _filled(query.service, fill)
    if query.template.remove_empty_tags:
        service = replace(service, tags=tuple(filter(None, service.tags)))
    return replace(query, service=service)


def _filled(service: ServiceQuery, fill: Fill) -> ServiceQuery:
    """Expands every text of the service query, except the keys of metadata."""
    datacenters = _filled_list(service.failover.datacenters, "Service.Failover.Datacenters", fill)
    targets = _filled_list(service.failover.targets, "Service.Failover.Targets", fill)
    return replace(
        service,
        service=fill(service.service, "Service.Service"),
        failover=replace(service.failover, datacenters=datacenters, targets=targets),
        ignore_check_ids=_filled_list(service.ignore_check_ids, "Service.IgnoreCheckIDs", fill),
        near=fill(service.near, "Service.Near"),
        tags=_filled_list(service.tags, "Service.Tags", fill),
        node_meta={key: fill(value, f"Service.NodeMeta[{key}]") for key, value in service.node_meta.items()},
        service_meta={key: fill(value, f"Service.ServiceMeta[{key}]") for key, value in service.service_meta.items()},
    )


def _filled_list(texts: Sequence[str], field: str, fill: Fill) -> tuple[str, ...]:
    return tuple(fill(text, f"{field}[{number}]") for number, text in enumerate(texts))


def _error(problem: str) -> BadRequest:
    return BadRequest(f"failed compiling template: {problem}", field="Template")
