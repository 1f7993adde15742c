"""``rostra validate``: loads a configuration as an agent or the five separate services would, and shows the resulting settings."""

import os
from collections.abc import Sequence

from rostra.cli.flags import Parser
from rostra.cli.output import print_error, print_line, print_text
from rostra.config.effective import as_json, as_short_text, as_text
from rostra.config.load import Sources
from rostra.config.node_review import is_for_services, load_node
from rostra.config.strict_defaults import GENERAL_NOTES
from rostra.errors import BadRequest
lazy from rostra.agent.tls.certificates import ProcessCertificates
lazy from rostra.agent.tls.own_name import require_own_name


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "validate",
        """
        Reads the files and directories, and the environment, as rostra agent would, reports every problem, and prints what was set
        or follows from it: each setting with its source, secrets hidden. Certificates are read and checked as well. Arguments after -- are
        treated as agent flags. It starts nothing and contacts no agent.

        A configuration with full_gateway, an address for gossip, or a grpc_addr without a port is checked for each of the five services
        instead, unless it sets roles. If it is in the environment, no argument is needed.
        """,
        arguments="FILE_OR_DIR... [-- AGENT_FLAG...]",
    )
    parser.value("config-format", "Read every file as json or hcl, regardless of its name.", metavar="format", choices=("hcl", "json"))
    parser.switch("defaults", "Also print the settings that have their default, and all defaults that are stricter than Consul's.")
    parser.switch("quiet", "Report problems only.")
    parser.switch("services", "Validate the configuration for each of the five services, even without those settings.")
    parser.value(
        "format",
        "Output format; json is a single object with the defaults.",
        default="pretty",
        metavar="format",
        choices=("pretty", "json"),
    )
    own, agent_flags = split_at_dashes(arguments)
    options = parser.parse(own)
    sources = Sources([*as_flags(options.config_format, options.arguments), *agent_flags], os.environ)
    if not (options.arguments or agent_flags or options.services or is_for_services(sources)):
        raise BadRequest("Must specify at least one config file or directory; see rostra validate -h")
    loaded = load_node(sources, as_services=options.services)
    agents = loaded.settings.tls.internal_rpc
    if loaded.settings.tls.is_on and (not agents.renews_itself or os.path.exists(agents.cert_file)):  # otherwise the first start creates it
        certificates = ProcessCertificates(loaded.settings.tls)
        require_own_name(loaded, certificates, loaded.settings.identity.datacenter)
        for event, fields in certificates.notes:
            print_error(f"warning: {event}: {', '.join(f'{name}: {value}' for name, value in fields.items())}")
    for warning in loaded.warnings:
        print_error(f"warning: {warning}")
    if options.format == "json":
        print_text(as_json(loaded))
    elif not options.quiet:
        print_text(as_text(loaded) if options.defaults else as_short_text(loaded))
        if notes := [note for note in loaded.notes if options.defaults or note not in GENERAL_NOTES]:
            print_text("".join(f"\n# {line}" for line in ("Stricter than Consul", *notes)) + "\n")
        if not options.defaults:
            print_line("\n# Add -defaults to see the other settings, and the other defaults that are stricter than Consul's.")
        print_line("\nConfiguration is valid!")


def split_at_dashes(arguments: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
    """Splits at ``--``. Returns the arguments of the command, and the flags for the agent."""
    if "--" not in arguments:
        return arguments, ()
    at = list(arguments).index("--")
    return arguments[:at], arguments[at + 1 :]


def as_flags(config_format: str, paths: Sequence[str]) -> list[str]:
    """Returns the flags with which an agent reads these paths, in this order."""
    flags = [f"-config-format={config_format}"] if config_format else []
    return flags + [f"-config-{'dir' if os.path.isdir(path) else 'file'}={path}" for path in paths]
