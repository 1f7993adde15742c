"""``rostra completion``: prints the script with which a shell completes rostra's commands, flags and values."""

import importlib
from collections.abc import Sequence

from rostra.cli.flags import Parser, did_you_mean
from rostra.cli.output import print_text
from rostra.errors import BadRequest
lazy from rostra.cli.command_metadata import commands

SHELLS = ("bash", "zsh", "fish")


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "completion",
        """
        Prints a shell completion script for rostra's commands, flags and values. Its first lines say where to install it. For the current
        shell:

          bash, zsh    source <(rostra completion bash)
          fish         rostra completion fish | source
        """,
        arguments="|".join(SHELLS),
        arguments_max=1,
    )
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest(f"Missing shell argument. Must be one of: {', '.join(SHELLS)}. Example: rostra completion bash")
    (shell,) = options.arguments
    if shell not in SHELLS:
        raise BadRequest(f'Unsupported shell "{shell}"{did_you_mean(shell, SHELLS)}; supported shells: {", ".join(SHELLS)}')
    script: str = importlib.import_module(f"rostra.cli.completions.{shell}").script(list(commands()))
    print_text(script)
