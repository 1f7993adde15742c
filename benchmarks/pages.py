"""The report: what was found, as Markdown with plots beside it, as one page of HTML, and as the short table of README.md."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from html import escape
from typing import Final

import plots as drawn
from rows import Row
from topics import CAUSES, Topic

STYLE: Final = """
body { font: 15px/1.5 system-ui, sans-serif; margin: 2em auto; max-width: 1000px; padding: 0 1em; color: #111827 }
table { border-collapse: collapse; font-size: 13px }
td, th { border-bottom: 1px solid #e5e7eb; padding: .25em .9em .25em 0; text-align: left }
td.number { text-align: right } .no { color: #b91c1c; font-weight: bold } .yes { color: #15803d } svg { max-width: 100%; height: auto }
"""
TITLE: Final = "rostra beside its peers"
BOLD: Final = "Ratios in bold are worse than the peer's figure.\n"
CODE: Final = re.compile("`([^`]+)`")
HEADS: Final = ("", "rostra", "peer", "ratio", "wanted", "reached", "samples")
BESIDE: Final = (": p99", ": processor")
"""Rows whose names end like this are columns of their main row in Markdown."""


@dataclass(frozen=True)
class Result:
    """One topic: its rows, and why some may be missing."""

    topic: Topic
    rows: Sequence[Row]
    problems: Sequence[str]
    took_s: float


@dataclass(frozen=True)
class Report:
    """All of a run. ``about`` is the machine and the versions. ``note`` says what has changed since."""

    about: dict[str, str]
    quick: bool
    took_s: float
    results: Sequence[Result]
    note: str = ""


def summary(report: Report) -> str:
    """In a sentence."""
    asked = [row for result in report.results for row in result.rows if row.is_reached is not None]
    reached = sum(row.is_reached is True for row in asked)
    is_incomplete = any(result.problems for result in report.results)
    return f"{reached} of {len(asked)} figures are as wanted" + (", and some could not be measured" if is_incomplete else "")


def plots(report: Report) -> dict[str, str]:
    """File name to SVG."""
    made = {f"{result.topic.key}.svg": _plot(result) for result in report.results}
    return {name: svg for name, svg in made.items() if svg}


def markdown(report: Report) -> str:
    """The results, without a title and without the samples."""
    parts = [
        _introduction(report),
        f"The columns p99 and processor show the latency and the processor time of a request, each with its ratio. {BOLD}",
        _table(("", ""), [[what, value] for what, value in report.about.items()]),
    ]
    parts += ["## What falls short\n", "\n".join(f"- {line}" for line in shortcomings(report)) or "Nothing that was asked for.", ""]
    made = plots(report)
    for result in report.results:
        if not (result.rows or result.problems):
            continue
        parts.append(f"## {result.topic.title}\n")
        if f"{result.topic.key}.svg" in made:
            parts.append(f"![{result.topic.title}]({result.topic.key}.svg)\n")
        parts += [f"Some rows are missing, because a run failed (`{problem}`).\n" for problem in result.problems]
        parts.append(_results(result.rows))
    return "\n".join(parts).rstrip() + "\n"


def brief(report: Report) -> str:
    """The plots, with the tables folded away. The text of the page says why a run failed."""
    parts = [_introduction(report).rstrip() + f" Machine: {report.about['machine']}. Peer: Consul {report.about['Consul']}.\n", BOLD]
    for result in report.results:
        if result.problems:
            parts.append(f"{result.topic.title}: some rows are missing, because a run failed.\n")
        if _plot(result):
            parts.append(f"![{result.topic.title}]({result.topic.key}.svg)\n")
            parts.append(f"<details><summary>{result.topic.title}, as a table</summary>\n\n{_results(result.rows)}\n</details>\n")
        else:
            parts.append(f"## {result.topic.title}\n\n{_results(result.rows)}")
    return "\n".join(parts)


def _results(rows: Sequence[Row]) -> str:
    by_name = {row.name: row for row in rows}
    lines = [
        [*_cells(row)[:3], _ratio(row), *(_beside(by_name.get(row.name + end)) for end in BESIDE), _asked(row)]
        for row in rows
        if not any(row.name.endswith(end) and row.name.removesuffix(end) in by_name for end in BESIDE)
    ]
    heads = (*HEADS[:4], "p99", "processor", "wanted")
    used = [number for number in range(len(heads)) if number == 0 or any(line[number] for line in lines)]
    return _table([heads[number] for number in used], [[line[number] for number in used] for line in lines])


def _ratio(row: Row) -> str:
    if row.ratio is None:
        return ""
    ratio = round(row.ratio, 2)
    return f"**{ratio:.2f}**" if (ratio < 1 if row.more_is_better else ratio > 1) else f"{ratio:.2f}"


def _beside(row: Row | None) -> str:
    if row is None:
        return ""
    value = f"{_number(row.value)} {row.unit.removesuffix(' a request')}"
    return value if row.ratio is None else f"{value} ({_ratio(row)})"


def html(report: Report) -> str:
    """Without anything from elsewhere."""
    parts = [f'<!doctype html><html lang="en"><meta charset="utf-8"><title>{TITLE}</title><style>{STYLE}</style>']
    parts += [f"<h1>{TITLE}</h1>", f"<p>{CODE.sub(_code, escape(_introduction(report)))}</p>"]
    parts.append(_html_table([], [[what, value] for what, value in report.about.items()]))
    falls = "".join(f"<li>{escape(line)}</li>" for line in shortcomings(report))
    parts.append(f"<h2>What falls short</h2>{f'<ul>{falls}</ul>' if falls else '<p>Nothing that was asked for.</p>'}")
    made = plots(report)
    for result in report.results:
        if not (result.rows or result.problems):
            continue
        parts.append(f"<h2>{escape(result.topic.title)}</h2>{made.get(f'{result.topic.key}.svg', '')}")
        parts += [f'<p class="no">Some rows are missing, because a run failed ({escape(problem)}).</p>' for problem in result.problems]
        parts.append(_html_table(HEADS, [_cells(row) for row in result.rows]))
    return "\n".join(parts) + "\n</html>\n"


def headlines(report: Report, folder: str) -> str:
    """The table of README.md, in which a ratio above 1 is always better. The whole report is in ``folder``."""
    lines = [[title, *_cells(row)[1:3], f"{drawn.advantage(row):.2f}" if row.ratio else ""] for title, row in _headline_rows(report)]
    table = _table(("", "rostra", "peer", "ratio: above 1, rostra is better"), lines)
    where = f"Measured with rostra {report.about['rostra']} on {report.about['machine']} ([all figures]({folder}README.md))."
    return f"{table}\n{where} {report.note}".rstrip() + "\n" if folder else table


def _code(found: re.Match[str]) -> str:
    return f"<code>{found[1]}</code>"


def shortcomings(report: Report) -> list[str]:
    """A plain sentence on each figure that is not as wanted."""
    return [
        f"{result.topic.title}, {row.name}: {_short(row)}" for result in report.results for row in result.rows if row.is_reached is False
    ]


def _short(row: Row) -> str:
    said = []
    if row.wanted is not None and row.ratio is not None:
        said.append(f"{row.ratio:.2f} of {row.peer}'s, wanted {'at least' if row.more_is_better else 'at most'} {row.wanted:.2f}")
    if row.limit is not None:
        said.append(f"{_number(row.value)} {row.unit}, wanted {_asked(row, row.limit)}")
    cause = next((why for pattern, why in CAUSES.items() if re.search(pattern, row.name)), "")
    return "; ".join(said) + (f". {cause[0].upper()}{cause[1:]}." if cause else ".")


def _introduction(report: Report) -> str:
    kind = "in brief (fewer and shorter samples)" if report.quick else "at length"
    return (
        f"{summary(report)}. They were taken {kind} in {report.took_s / 60:.0f} minutes by `python benchmarks/report.py`."
        " Figures are medians; a ratio is the median of interleaved pairs, rostra's figure to the peer's."
        f" Measured with rostra {report.about['rostra']}. {report.note}"
    ).rstrip() + "\n"


def _plot(result: Result) -> str:
    points = [row for row in result.rows if row.at is not None]
    if points:
        return str(drawn.curves(points))
    bars = [row for row in result.rows if row.ratio]
    return str(drawn.ratios(result.topic.title, bars)) if len(bars) > 1 else ""


def _headline_rows(report: Report) -> list[tuple[str, Row]]:
    """What README.md calls each row, and the row. After the chosen rows of a topic comes its worst."""
    found = []
    for result in report.results:
        by_name: dict[str, Row] = {}
        for row in result.rows:
            by_name.setdefault(row.name, row)
        found += [(title, by_name[name]) for name, title in result.topic.headlines.items() if name in by_name]
        if result.topic.headlines and (compared := [row for row in result.rows if row.ratio]):
            worst = min(compared, key=drawn.advantage)
            found.append((f"the row that rostra loses most: {worst.name}", worst))
    return found


def _cells(row: Row) -> list[str]:
    name = row.name if row.at is None else f"{row.name}, {row.at:,.0f}"
    peer = "" if row.peer_value is None else f"{_number(row.peer_value)} ({row.peer})"
    ratio = "" if row.ratio is None else f"{row.ratio:.2f}"
    samples = " ".join(map(_number, row.ours[:9])) + (" …" if len(row.ours) > 9 else "")
    beside = " ".join(map(_number, row.peers[:9])) + (" …" if len(row.peers) > 9 else "")
    return [
        name,
        f"{_number(row.value)} {row.unit}".strip(),
        peer,
        ratio,
        _asked(row),
        _verdict(row),
        f"{samples} / {beside}" if beside else samples,
    ]


def _asked(row: Row, limit: float | None = None) -> str:
    sign = "≥" if row.more_is_better else "≤"
    said = [f"{sign} {row.wanted:.3g} times"] if row.wanted is not None and limit is None else []
    return ", ".join(said + ([f"{sign} {_number(row.limit)} {row.unit}".strip()] if row.limit is not None else []))


def _verdict(row: Row) -> str:
    return {True: "yes", False: "**no**", None: ""}[row.is_reached]


def _number(value: float) -> str:
    if abs(value) >= 1000:
        return f"{value:,.0f}"
    return f"{value:.1f}" if abs(value) >= 100 else f"{value:.3g}"


def _table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [heads, ["---"] * len(heads), *rows]
    return "".join(f"| {' | '.join(cell.replace('|', '/') for cell in line)} |\n" for line in lines)


def _html_table(heads: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    head = f"<tr>{''.join(f'<th>{escape(cell)}</th>' for cell in heads)}</tr>" if heads else ""
    return f"<table>{head}{''.join(_html_line(row) for row in rows)}</table>"


def _html_line(cells: Sequence[str]) -> str:
    marks = {"yes": '<td class="yes">yes</td>', "**no**": '<td class="no">no</td>'}
    return f"<tr>{''.join(marks.get(cell, f'<td>{escape(cell)}</td>') for cell in cells)}</tr>"
