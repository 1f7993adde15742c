"""``rostra proto``: writes the .proto files of the public gRPC API, from which other languages generate stubs. Needs no agent.

The Go import path has no hostname, because the project has no domain. All files form one Go package, so no stub imports that path.
"""

from collections.abc import Sequence
from importlib.resources import files
from pathlib import Path

from rostra.cli.flags import Parser
from rostra.cli.output import print_line
from rostra.errors import BadRequest

INTERNAL_FILES = frozenset({"acl_replication.proto", "batch.proto", "catalog_stream.proto", "command.proto", "local.proto"})
"""The contracts that only agents use. Applications do not need them, and no other file imports them."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "proto",
        """
        Writes the .proto files of the gRPC port to DIR/rostra/v1, and prints their paths. It replaces
        files with the same names. Pass DIR to protoc as the import path:

            protoc -I proto --java_out=src $(rostra proto proto)
        """,
        arguments="DIR",
        arguments_max=1,
    )
    options = parser.parse(arguments)
    if not any(options.arguments):
        raise BadRequest("Missing DIR argument")
    directory = Path(options.arguments[0], "rostra", "v1")
    directory.mkdir(parents=True, exist_ok=True)
    for file in sorted(files("rostra.v1").iterdir(), key=str):
        if file.name.endswith(".proto") and file.name not in INTERNAL_FILES:
            (directory / file.name).write_bytes(file.read_bytes())
            print_line(str(directory / file.name))
