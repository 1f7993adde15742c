"""Output on a terminal."""

import sys

import pytest

from rostra.cli import output


@pytest.mark.ci
def test_a_progress_bar_leaves_redirected_output_alone(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    for name in output.with_progress("abcd", "Importing"):
        output.print_line(name)
    captured = capsys.readouterr()
    assert captured.out == "a\nb\nc\nd\n"
    assert "Importing" in captured.err


def test_the_work_for_a_coloured_table_is_linear() -> None:
    measured = []

    class Cell(str):
        def __len__(self) -> int:
            measured.append(self)
            return super().__len__()

    rows = [["Node", "Status"], *[[Cell("a"), "alive"]] * 100]
    assert output._coloured(output.table(rows), rows, {"alive": "green"}).endswith("a     \x1b[32malive\x1b[0m\n")
    assert len(measured) < 5 * len(rows)
