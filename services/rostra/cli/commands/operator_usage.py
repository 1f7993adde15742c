"""``rostra operator usage instances``: counts the nodes, services and instances."""

from collections.abc import Mapping, Sequence
from typing import Any

from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_line, print_table
from rostra.errors import BadRequest

type Usage = Mapping[str, Mapping[str, Any]]
"""The counts of each datacenter."""


def run_instances(arguments: Sequence[str]) -> None:
    parser = Parser(
        "operator usage instances",
        """
        Counts the services, their instances and the nodes. "Billable" is Consul's term for all instances except those of the servers
        and of the service mesh.
        """,
    )
    add_server_flags(parser)
    parser.switch("all-datacenters", "Include all known datacenters.")
    parser.switch("billable", "Show only the services and the nodes.")
    parser.switch("connect", "Show only the instances that are registered as parts of a service mesh.")
    options = parser.parse(arguments)
    if options.billable and options.connect:
        raise BadRequest("Cannot specify both -billable and -connect")
    query = {"global": "true"} if options.all_datacenters else None
    usage = Api(options).get("/v1/operator/usage", "fetching usage information", dict, query)["Usage"]
    if not options.connect:
        _print_services(usage)
    if not options.billable:
        print_line("Connect Services" if options.connect else "\nConnect Services")
        rows = [(name, *pair) for name, each in usage.items() for pair in each["ConnectServiceInstances"].items()]
        _print_counts(("Datacenter", "Type", "Service instances"), rows, is_single_datacenter=len(usage) == 1)


def _print_services(usage: Usage) -> None:
    print_line(f"Billable Service Instances Total: {sum(each['BillableServiceInstances'] for each in usage.values())}")
    for name, each in usage.items():
        print_line(f"{name} Billable Service Instances: {each['BillableServiceInstances']}")
    print_line("\nBillable Services")
    rows = [(name, each["Services"], each["BillableServiceInstances"]) for name, each in usage.items()]
    _print_counts(("Datacenter", "Services", "Service instances"), rows, is_single_datacenter=len(usage) == 1)
    print_line("\nNodes")
    _print_counts(("Datacenter", "Count"), [(name, each["Nodes"]) for name, each in usage.items()], is_single_datacenter=False)


def _print_counts(header: Sequence[str], rows: Sequence[Sequence[Any]], *, is_single_datacenter: bool) -> None:
    """Prints a table whose first column is the datacenter. For a single datacenter, omits that column and the totals."""
    if is_single_datacenter:
        print_table([[str(cell) for cell in row[1:]] for row in (header, *rows)])
        return
    sums = [sum(column) if isinstance(column[0], int) else "" for column in zip(*rows, strict=True)]
    print_table([[str(cell) for cell in row] for row in (header, *rows, ("Total", *sums[1:]))])
