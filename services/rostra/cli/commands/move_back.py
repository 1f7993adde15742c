"""``rostra move back``: converts an agent's data directory so that Consul can use it again. Needs no running agent."""

from collections.abc import Sequence
from pathlib import Path

from rostra.agent.consul.give_back import give_back
from rostra.cli.flags import Parser
from rostra.cli.output import print_error, print_line
from rostra.errors import BadRequest


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "move back",
        """
        Prepares a data directory that rostra has taken over, so that Consul can start from it again. It replaces the services, checks,
        maintenance and agent tokens in Consul's files with rostra's current ones. Then it renames rostra's part of the directory, so
        that a later migration starts from scratch. The replaced files are kept there. Both agents must be stopped.

        Keys, sessions and access control are not in these files: migrate them back with a snapshot.
        """,
        arguments="DATA_DIR",
        arguments_max=1,
    )
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest("Missing DATA_DIR argument")
    result = give_back(Path(options.arguments[0]))
    for check_id, fields in result.newer.items():
        print_error(
            f"Warning: check {check_id!r} uses {', '.join(fields)}. "
            "Consul versions that do not support this, such as 1.8, ignore the check."
        )
    print_line(f"Consul's files now contain {result.services} services and {result.checks} checks. rostra's data is in {result.kept_at}")
