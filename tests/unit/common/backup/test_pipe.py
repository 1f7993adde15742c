"""The thread behind a pipe runs only as far as it is fed, and always ends."""

import shutil
import threading
from contextlib import closing
from typing import IO

import pytest

from rostra.common.backup.pipe import Pipe


def upper(reader: IO[bytes], writer: IO[bytes]) -> None:
    while data := reader.read(2):
        writer.write(data.upper())
    writer.write(b".")


def test_each_piece_returns_its_own_output_and_an_empty_piece_is_not_the_end() -> None:
    with closing(Pipe(upper)) as pipe:
        assert [*map(pipe.feed, (b"abc", b"", b"d")), pipe.finish()] == [b"ABC", b"", b"D", b"."]


def test_an_error_of_the_function_reaches_the_caller_at_each_later_step() -> None:
    def fail(reader: IO[bytes], _: IO[bytes]) -> None:
        raise ValueError(reader.read(1).decode())

    with closing(Pipe(fail)) as pipe:
        for step in (lambda: pipe.feed(b"ab"), lambda: pipe.feed(b"c"), pipe.finish):
            with pytest.raises(ValueError, match=r"^a$"):
                step()


def test_closing_ends_the_thread_in_the_middle_of_the_input() -> None:
    before = set(threading.enumerate())
    with closing(Pipe(shutil.copyfileobj)) as pipe:
        pipe.feed(b"a")
        [thread] = set(threading.enumerate()) - before
    thread.join(60)
    assert not thread.is_alive()
