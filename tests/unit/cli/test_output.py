"""Output on a terminal."""

from __future__ import annotations

import sys

import pytest

from rostra.cli import output


@pytest.mark.ci
def test_a_progress_bar_leaves_redirected_output_alone(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    for name in output.tracked("abcd", "Importing"):
        output.print_line(name)
    captured = capsys.readouterr()
    assert captured.out == "a\nb\nc\nd\n"
    assert "Importing" in captured.err
