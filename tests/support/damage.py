"""What a failing disk or an interrupted copy does to the content of a file."""

from collections.abc import Callable

DAMAGES: dict[str, Callable[[bytes], bytes]] = {
    "cut short": lambda content: content[: len(content.rstrip(b"\0 ")) // 2],  # the spare room at the end does not count
    "empty": lambda content: b"",
    "zeros": lambda content: bytes(len(content)),
}
