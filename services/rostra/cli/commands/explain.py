"""``rostra explain``: shows which instances of a service are in DNS answers, and why the others are left out.

The instances and the reasons come from the web console's API, as one row for each instance. The command then has the agent resolve the DNS
name, to confirm the result. A row's ``dns`` says whether the instance is in answers (``answered``), with a ``reason`` code and a
``detail``; it is None if that is unknown. A ``Lookup`` is the agent's analysis of a DNS name: its ``kind`` (such as a service, or outside
the agent's domains), its ``subject`` (such as the service name), and the result of a real query. ``as_resolved`` marks all rows as not in
DNS if that query returned no record. *Caveats* are warnings that a response may be incomplete or outdated.
"""

import time
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple
lazy import difflib

from rostra.cli import exits
from rostra.cli.console_data import Row, caveats, fetch_pages, first_line, format_duration, format_time, hint_if_no_token
from rostra.cli.explain.dns_names import FAILING, TAG, Lookup, as_resolved, explain_other, look_up, with_tag
from rostra.cli.explain.refused_entries import refusals_text, refused_entries
from rostra.cli.explain.unusable_addresses import address_warnings, has_agent
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.listings import is_maintenance, safe_cells
from rostra.cli.output import print_error, print_json, print_table, print_text
from rostra.errors import BadRequest, NotFound, Unavailable

COLOURS: Final = {"no": "red", "partly": "yellow", "yes": "green"}
HEADER: Final = ("Instance", "Node", "Address", "In DNS", "Since", "Reason")
MAX_ATTEMPTS: Final = 10
PAUSE_S: Final = 0.5
MAX_SUGGESTIONS: Final = 3
"""The maximum number of similar names that are suggested for an unknown service."""
LIMIT: Final = "limit"
"""The reason for an answer that is too small for all instances. It applies to all of them, so it is shown once in the summary."""
UNKNOWN: Final = "unknown"
REASONS: Final = {
    "no_address": 'the address "{detail}" is neither an IP address nor a host name',
    "name": "the service name is not a valid DNS name",
    "hidden": "the agent's token for DNS may not read it, or the agent has yet to hear of it",
    "down": "the dns service on the agent's node is down; see rostra status",
    "port": "the agent's DNS port is in use by another process; see rostra status",
    FAILING: "a test DNS query returned {detail}",
    TAG: 'it does not have the tag "{detail}"',
    UNKNOWN: "the agent's DNS did not tell",
    "host_name": "its address is a host name, so only SRV responses always include it",
    "address_type": "it has no {detail} record, and others have one",
    "weight": "its weight is 0, so it comes after all others",
    LIMIT: "{detail}",
    "same_address": "another instance has the same address and port",
}
"""The text for each reason code of the API (``dns.proto``), except the reasons that a check causes."""


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "explain",
        """
        Shows how many instances of a service are in DNS responses, and why the others are excluded: the failing check, since when, and the
        first line of its output. The queried agent explains its own responses, and lists what it could not register.

            rostra explain web
            rostra explain web.service.consul

        The argument is a service name, or any DNS name in the agent's domains. It is tested with a DNS query. A warning on standard
        error shows if the response has only an alias (CNAME), or the loopback address of another node.

        The exit code is 0 if DNS returns at least one instance, and 2 if it returns none or fails. Only instances that the token may read
        are counted; a warning on standard error shows if some may be hidden. To see why a token is denied access, use rostra acl explain.
        """,
        arguments="SERVICE|DNS_NAME",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.value("datacenter", "The datacenter to query. Defaults to the agent's datacenter.", metavar="name")
    parser.switch("all", "Also show the instances that are in every DNS response.")
    parser.value("format", "json: print the API objects, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    if not options.arguments or not options.arguments[0]:
        raise BadRequest("rostra explain: a service name is required; see rostra explain -h", field="service")
    return _explain(Api(options), options.arguments[0], options)


class _Service(NamedTuple):
    """The agent's data about a service."""

    name: str
    first_page: Mapping[str, Any]
    """The first page of the API's response, which also has the fields about the service as a whole."""
    rows: list[Row]
    """One row for each instance."""
    refused: Sequence[Mapping[str, str]]
    """The registrations of this service that the agent could not write to the catalog."""
    lookup: Lookup | None = None
    """The test query for the service's DNS name, if there was one."""

    @property
    def exists(self) -> bool:
        return bool(self.rows or self.refused)


def _explain(api: Api, name: str, options: Namespace) -> int:
    """Explains a service name or a DNS name, and returns the exit code. A service with exactly this name takes precedence over a DNS
    name."""
    service = _fetch_service(api, name, options.datacenter)
    can_look_up = service.first_page.get("dns_lookups", False)
    if service.exists and can_look_up and any(map(_is_in_dns, service.rows)):
        tested = look_up(api, service.first_page["dns_name"])
        service = service._replace(rows=as_resolved(service.rows, tested), lookup=tested)
    if service.exists or "." not in name or not can_look_up or (found := look_up(api, name)) is None:
        return _show(api, service, options)
    if options.datacenter and found["subject"] and found["datacenter"].lower() != options.datacenter.lower():
        raise BadRequest(f'rostra explain: "{name}" is a name in datacenter {found["datacenter"]}; omit -datacenter', field="datacenter")
    if found["kind"] == "service":
        return _show(api, _service_for_dns_name(api, name, found), options, found["datacenter"])
    if found["kind"] == "outside":
        print_error(f"The agent's DNS serves only names that end in {' or '.join(f'.{each}' for each in found['domains'])}.")
    if found["kind"] in ("outside", "invalid"):
        return _show(api, service, options)
    _warn_of_addresses(api, (), found)
    return explain_other(name, found, as_json=options.format == "json")


def _fetch_service(api: Api, name: str, datacenter: str) -> _Service:
    """Fetches the instances of a service. An empty ``datacenter`` means the agent's own."""
    pages = _fetch_explained_pages(api, {"service": name, **({"dc": datacenter} if datacenter else {})})
    rows = list({(row["node"], row["id"]): row for part in pages for row in part["rows"]}.values())
    return _Service(name, pages[0], rows, [] if datacenter else refused_entries(api, name))


def _service_for_dns_name(api: Api, name: str, found: Lookup) -> _Service:
    """Returns the service that a DNS name selects. The label that DNS parses as a tag may be part of a service name with dots."""
    datacenter = found["datacenter"] if found["is_remote"] else ""
    service = _fetch_service(api, found["subject"], datacenter)
    if not service.exists and found["tag"] and (dotted := _fetch_service(api, f"{found['tag']}.{found['subject']}", datacenter)).exists:
        return dotted
    if found["port"]:
        print_error(f'DNS responses include only the instances that have a port named "{found["port"]}".')
    first_page = {**service.first_page, "dns_name": name.removesuffix(".").lower()}
    return service._replace(first_page=first_page, rows=as_resolved(with_tag(service.rows, found["tag"]), found), lookup=found)


def _show(api: Api, found: _Service, options: Namespace, datacenter: str = "") -> int:
    service, first_page, rows, refused, lookup = found
    for text in (warnings := caveats(first_page)):
        print_error(text)
    hint_if_no_token(api, first_page)
    if not found.exists:
        raise NotFound(f'No instance of "{service}" is visible' if warnings else _unknown_service_message(api, service, datacenter))
    if first_page.get("dns_service") == UNKNOWN:
        print_error("Cannot determine whether the dns service is running on the agent's node. The output shows what it would return.")
    rows.sort(key=lambda row: (_is_in_dns(row), not _reason(row)))
    in_dns_count = sum(map(_is_in_dns, rows))
    unusable = _warn_of_addresses(api, [row for row in rows if _is_in_dns(row)], lookup)
    shown = rows if options.all else [row for row in rows if _reason(row) not in ("", LIMIT) or _runner_notes(row)]
    if options.format == "json":
        named = {"service": service, "dns_name": first_page["dns_name"], "dns_ttl_s": first_page["dns_ttl_s"]}
        limiting = {name: first_page[name] for name in ("hidden", "known_leader", "dns_service") if name in first_page}
        listed = {"rows": shown, "refused": refused} if refused else {"rows": shown}
        warned = {"warnings": unusable} if unusable else {}
        print_json({**named, **limiting, "total": len(rows), "dns_answered": in_dns_count, **listed, **warned})
    else:
        print_text(
            _summary(service, first_page, rows, in_dns_count)
            if rows
            else f"{service}: no {'visible ' if warnings else ''}instance is in DNS\n"
        )
        if shown:
            print_text("\n")
            print_table([HEADER, *(safe_cells(_cells(row, first_page["now_ms"])) for row in shown)], COLOURS)
        if refused:
            print_text(f"\n{refusals_text(refused)}")
    return exits.OK if in_dns_count else exits.NO_MATCH


def _warn_of_addresses(api: Api, in_dns: Sequence[Row], lookup: Lookup | None) -> list[str]:
    """Prints and returns the warnings about addresses that clients may be unable to use."""
    for text in (warnings := address_warnings(api, in_dns, lookup)):
        print_error(f"Warning: {text}")
    return warnings


def _fetch_explained_pages(api: Api, query: Mapping[str, str]) -> Sequence[Mapping[str, Any]]:
    """Returns the pages of instances with their DNS status.

    Retries while the status is missing: for thousands of instances, the agent responds before its first calculation has finished.
    """
    for _ in range(MAX_ATTEMPTS):
        pages = list(fetch_pages(api, "instances", query, "explaining the service", cursor_parameter="after"))
        if all(not part["rows"] or any(row["dns"] for row in part["rows"]) for part in pages):
            return pages
        time.sleep(PAUSE_S)
    raise Unavailable("Error explaining the service: the agent has not computed the DNS results yet; try again")


def _unknown_service_message(api: Api, service: str, datacenter: str) -> str:
    """Returns the message that there is no such service, with suggestions of similar names."""
    known = {
        name.lower(): name for name in api.get("/v1/catalog/services", "listing services", dict, {"dc": datacenter} if datacenter else {})
    }
    containing = (name for name in known if service.lower() in name)
    similar = list(dict.fromkeys([*difflib.get_close_matches(service.lower(), known), *containing]))[:MAX_SUGGESTIONS]
    hint = f"similar: {', '.join(known[name] for name in similar)}" if similar else "rostra catalog services lists them"
    return f'There is no service "{service}"; {hint}'


def _summary(service: str, first_page: Mapping[str, Any], rows: Sequence[Row], in_dns_count: int) -> str:
    instances = f"{'visible ' if first_page.get('hidden') else ''}{'instance is' if len(rows) == 1 else 'instances are'}"
    name, unknown = first_page["dns_name"], sum(row["dns"] is None for row in rows)
    text = f"{service}: {in_dns_count} of {len(rows)} {instances} in DNS{f' ({name})' if name else ''}"
    text += f"; unknown for {unknown}\n" if unknown else "\n"
    limit = next((row["dns"]["detail"] for row in rows if _reason(row) == LIMIT), "")
    return f"{text}Not every answer has all of them: {limit}\n" if limit else text


def _is_in_dns(row: Row) -> bool:
    return row["dns"] is not None and bool(row["dns"]["answered"])


def _reason(row: Row) -> str:
    """Returns the code of the reason why some DNS answers lack the instance, or an empty string if all contain it."""
    return UNKNOWN if row["dns"] is None else str(row["dns"]["reason"])


def _runner_notes(row: Row, shown: str = "") -> list[str]:
    """Returns notes on the checks that are defined in the catalog instead of on an agent: which agent runs each (its *runner*), or why none
    does. Omits a reason that is already in ``shown``."""
    names: dict[tuple[str, str], list[str]] = {}
    for check in row["checks"]:
        if runner := "no agent" if check.get("not_run") else check.get("runner"):
            names.setdefault((runner, first_line(check.get("not_run_reason", ""))), []).append(f'"{check["name"] or check["id"]}"')
    notes = [
        f"{runner} runs {'the check' if len(checks) == 1 else 'the checks'} {', '.join(checks)}{'' if reason in shown else f' ({reason})'}"
        for (runner, reason), checks in names.items()
    ]
    return [*notes, "external-probe is not supported: rostra does not ping nodes"] if row.get("not_pinged") else notes


def _cells(row: Row, now_ms: int) -> list[str]:
    reason, detail = _reason(row), row["dns"]["detail"] if row["dns"] else ""
    check = next((check for check in row["checks"] if check["id"] == detail), None) if reason in ("critical", "warning") else None
    since_ms = (check or row)["since_ms"]
    since = f"{format_time(since_ms)} ({format_duration(now_ms - since_ms)})" if since_ms else ""
    in_dns = ("partly" if reason else "yes") if _is_in_dns(row) else UNKNOWN if reason == UNKNOWN else "no"
    if check:
        text = _describe_check(check, reason)
    else:
        text = REASONS[reason].format(detail=detail) if reason in REASONS else reason or row["state"]
    text = "; ".join([text, *_runner_notes(row, text)])
    host = f"[{row['address']}]" if ":" in row["address"] else row["address"]
    node = row["node"] if has_agent(row) else f"{row['node']} (no agent)"
    return [row["id"], node, f"{host}:{row['port']}" if row["port"] else host, in_dns, since, text]


def _describe_check(check: Mapping[str, Any], state: str) -> str:
    """Describes a failing check, with the first line of its output."""
    if is_maintenance(check["id"]):
        text, output = f"{'its node is ' if check['of_node'] else ''}in maintenance", check["notes"]
    else:
        text, output = f'check "{check["name"] or check["id"]}"{" of its node" if check["of_node"] else ""} is {state}', check["output"]
    return f"{text}: {line}" if (line := first_line(output)) else text
