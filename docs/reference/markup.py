"""Markdown for the generated parts of the reference."""

from collections.abc import Iterator, Sequence

type Page = Iterator[str]
"""The blocks of a page: headings, paragraphs and tables."""


def cell(text: str) -> str:
    """Text in which nothing is Markdown or HTML by accident."""
    return text.replace("|", "\\|").replace("<", "&lt;").replace("*", "\\*")


def code(text: str) -> str:
    return f"`{text.replace('|', chr(92) + '|')}`" if text else ""


def table(header: Sequence[str], rows: Iterator[Sequence[str]] | Sequence[Sequence[str]]) -> str:
    lines = [header, ["---"] * len(header), *rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)
