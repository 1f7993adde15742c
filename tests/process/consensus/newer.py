"""A newer build of rostra: one more type of command, ``note``, and one more field of a node, ``colour``, of the next level."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import rostra
from rostra.v1 import catalog_pb2, command_pb2
from rostra.version import COMMAND_LEVEL

from ..harness.program import Program

LEVEL: Final = COMMAND_LEVEL + 1
NOTE_FIELD: Final = 99
COLOUR_FIELD: Final = 98
GENERATE: Final = (
    "import sys; from pathlib import Path; import grpc_tools; from grpc_tools import protoc;"
    "root = Path(sys.argv[1]); well_known = Path(grpc_tools.__file__).parent / '_proto';"
    "sys.exit(protoc.main(['protoc', f'-I{root}', f'-I{well_known}', f'--python_out={root}', str(root / 'rostra/v1/command.proto'),"
    " str(root / 'rostra/v1/catalog.proto')]))"
)
START: Final = "import sys; from rostra.cli.main import main; sys.exit(main())"


def build(directory: Path) -> Program:
    """Copies the sources and adds both: to the contract, with their level, and what they do (``note``: a node of that name appears)."""
    roots = []
    for entry in dict.fromkeys(Path(each).resolve() for each in rostra.__path__):
        root = directory / entry.parent.name
        shutil.copytree(entry, root / "rostra", dirs_exist_ok=True)  # with the compiled code, which saves seconds
        roots.append(root)
    proto = next(root for root in roots if (root / "rostra" / "v1").is_dir()) / "rostra/v1"
    services = next(root for root in roots if (root / "rostra" / "version.py").exists()) / "rostra"
    _add(proto / "command.proto", "    CommandGroup group = 12;\n", f"    // New.\n    string note = {NOTE_FIELD};\n")
    _add(proto / "catalog.proto", "message Node {\n", f"  // New.\n  string colour = {COLOUR_FIELD};\n")
    subprocess.run([sys.executable, "-c", GENERATE, str(proto.parents[1])], check=True)

    _add(services / "version.py", f"COMMAND_LEVEL = {COMMAND_LEVEL}\n", f"COMMAND_LEVEL = {LEVEL}\n")
    _replace(services / "common/model/catalog.py", "\n\n\nclass ServiceAddress(", '\n    colour: str = ""\n\n\nclass ServiceAddress(')
    _add(
        services / "common/model/proto.py",
        "def _fill_node(message: catalog_pb2.Node, node: Node) -> None:\n",
        "    message.colour = node.colour\n",
    )
    _add(services / "common/model/proto.py", "return Node(\n", "        colour=message.colour,\n")
    commands = services / "common/model/commands.py"
    _add(commands, "FIELD_LEVELS: Final[Mapping[str, int]] = {", f'"rostra.v1.Node.colour": {LEVEL}, ')
    note = f'CommandType("note", str, {LEVEL}, str, lambda name: Registration(Node(name, "127.0.0.1")), str),\n'
    _add(commands, "COMMANDS: Final[Sequence[CommandType[Any]]] = (\n", f"    {note}")
    _add(commands, "from rostra.common.model.catalog import NO_DEFINITION, ", "Node, ")
    return Program([sys.executable, "-c", START], {"PYTHONPATH": os.pathsep.join(map(str, roots))})


def note(name: str) -> bytes:
    """The new command, in bytes: these tests run on the older build."""
    return command_pb2.Command(request_id=os.urandom(16)).SerializeToString() + _text_field(NOTE_FIELD, name)


def coloured(name: str, colour: str) -> catalog_pb2.Node:
    """A node with the new field."""
    node = catalog_pb2.Node(name=name, address="127.0.0.1")
    return catalog_pb2.Node.FromString(node.SerializeToString() + _text_field(COLOUR_FIELD, colour))


def _text_field(number: int, text: str) -> bytes:
    tag = number << 3 | 2
    return bytes([tag & 0x7F | 0x80, tag >> 7, len(text.encode())]) + text.encode()


def _add(path: Path, after: str, text: str) -> None:
    _replace(path, after, after + text)


def _replace(path: Path, old: str, new: str) -> None:
    before = path.read_text()
    assert before.count(old) == 1, f"{path} is not as expected"
    path.write_text(before.replace(old, new))
