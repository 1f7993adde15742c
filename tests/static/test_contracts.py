"""Rules about the contracts. tests/process/compatibility compares them with those of the last release."""

import re
from pathlib import Path

import pytest

PROTO = Path(__file__).parents[2] / "proto"
FILES = sorted((PROTO / "rostra" / "v1").glob("*.proto"))
EMPTY = re.compile(r"// (\w+) ([^\n]*)\n(?://[^\n]*\n)*message \1 \{\s*\}")


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_a_message_is_empty_only_as_a_request_without_parameters_or_a_bare_success(file: Path) -> None:
    text = file.read_text()
    empty = re.findall(r"message (\w+) \{\s*\}", text)
    explained = dict(EMPTY.findall(text))
    for name in empty:
        says = explained.get(name, "")
        assert says.startswith(("has no parameters", "says that", "confirms that")), f"{name}: {says!r}"
