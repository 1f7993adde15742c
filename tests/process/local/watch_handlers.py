"""Watch handlers that record their input."""

import json
from pathlib import Path
from typing import Any

from tests.support.waiting import eventually


class Handlers:
    """A configuration file, and what the handlers of its watches got."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(exist_ok=True)
        self.directory = directory
        self.flag = f"-config-file={directory}/watches.json"

    def write(self, **watches: dict[str, Any]) -> None:
        """A watch without a handler gets one that adds its index and input to the file of its name."""
        script = 'echo "[$CONSUL_INDEX,$(cat)]" >> "$0"'
        tables = [
            each if {"args", "handler", "handler_type"} & set(each) else {"args": ["sh", "-c", script, str(self.directory / name)], **each}
            for name, each in watches.items()
        ]
        (self.directory / "watches.json").write_text(json.dumps({"watches": tables}))

    def got(self, name: str, runs: int) -> list[Any]:
        """The inputs of all runs, once there are so many."""

        def lines() -> list[str] | None:
            found = (self.directory / name).read_text().split("\n")[:-1] if (self.directory / name).exists() else []
            return found if len(found) >= runs else None

        return [json.loads(line)[1] for line in eventually(lines, 20.0, f"{runs} runs of {name}")]
