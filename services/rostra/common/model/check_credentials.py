"""Masks the parts of a check that may contain credentials, for readers that neither run nor manage the check.

Only the checks that were written directly to the catalog have such parts, because agents do not publish their definitions. A record
that has nothing to mask is returned as the same object.
"""

import re
from typing import Final

from msgspec.structs import replace

from rostra.common.model.catalog import NO_DEFINITION, Check, CheckDefinition, Registration, ServiceInstance
from rostra.common.model.changes import Command
from rostra.common.model.keys import CatalogVerb, CheckOperation, Transaction
from rostra.errors import BadRequest
from rostra.hidden import HIDDEN, shown_url, without_credentials

PUBLIC_HEADERS: Final = ("Host", "Accept", "Content-Type", "User-Agent", "X-Use-Status-Code-From-Response")
"""Steeltoe adds the last one to every HTTP check."""
_QUERY: Final = re.compile(r'(?<=\?)[^\s"]+?(?=:?(?:[\s"]|\Z))')
_STORING: Final = (CatalogVerb.SET, CatalogVerb.CAS)


def masked_check(check: Check) -> Check:
    """Masks the user, password and query values of the URL, the values of all but the public headers, the body, and the script arguments.
    Also masks the URLs in the output, where consul-esm repeats the check's URL."""
    definition = check.definition
    if definition is NO_DEFINITION or not (definition.http or definition.header or definition.body or definition.args):
        return check
    shown = replace(
        definition,
        http=_without_bare_keys(shown_url(definition.http)) if "@" in definition.http or "?" in definition.http else definition.http,
        header={name: values if name.title() in PUBLIC_HEADERS else (HIDDEN,) for name, values in definition.header.items()},
        body=definition.body and HIDDEN,
        args=definition.args and (HIDDEN,),
    )
    return check if shown == definition else replace(check, definition=shown, output=_without_bare_keys(without_credentials(check.output)))


def _without_bare_keys(text: str) -> str:
    """Masks each query item that has no value, because it may be a secret itself."""
    return _QUERY.sub(lambda query: "&".join(item if "=" in item else HIDDEN for item in query[0].split("&")), text)


def masked[R](record: R) -> R:
    """Applies ``masked_check`` to a check, or to the checks of an instance. Other records have nothing to mask."""
    if isinstance(record, Check):
        return masked_check(record)  # type: ignore[return-value]
    if isinstance(record, ServiceInstance) and any(masked_check(check) is not check for check in record.checks):
        return replace(record, checks=tuple(map(masked_check, record.checks)))
    return record


def refuse_masked_checks(command: Command) -> None:
    """Raises ``BadRequest`` if the command writes back a masked check, which would destroy its credentials."""
    match command:
        case Registration():
            checks = command.checks
        case Transaction():
            checks = tuple(each.check for each in command.operations if isinstance(each, CheckOperation) and each.verb in _STORING)
        case _:
            return
    for check in checks:
        if check.definition is not NO_DEFINITION and _has_mask(check.definition):
            raise BadRequest(
                f'the definition of the check "{check.check_id or check.name}" contains {HIDDEN} in place of a credential: '
                "send the real value, or read the check with a token that has node:write on a prefix of its node",
                field="Check.Definition",
            )


def _has_mask(definition: CheckDefinition) -> bool:
    texts = (definition.body, *definition.args, *(value for values in definition.header.values() for value in values))
    return HIDDEN in definition.http or HIDDEN in texts
